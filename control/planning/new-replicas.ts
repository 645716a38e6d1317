import { brickOf, type ClusterState, isReachable } from "../../brick/cluster/cluster-state.ts";
import { inOtherDomains } from "../../brick/cluster/placement/failure-domain.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { replicasMax } from "../state/shards/shard-commands.ts";
import { isDraining, isStopping, takesReplicas } from "./view-roles.ts";

/** Which bricks may get a new replica of a shard. */

/** The part of a planning round (view-planner.ts) that decides this. */
interface Planning {
  readonly state: ClusterState;
  readonly input: { readonly heard: ReadonlySet<BrickNumber> };
  readonly leaving: ReadonlySet<BrickNumber>;
  wantedOf(number: number): number;
}

/**
 * The further replicas that a new view needs, so that its writes survive a failure domain's loss.
 * As a last resort they wait for a brick without a recent keepalive, until it is marked down.
 */
export function replicasApart(
  planning: Planning,
  number: number,
  replicas: readonly BrickNumber[],
  order: readonly BrickNumber[],
): BrickNumber[] {
  const { state, wantedOf } = planning;
  const unheard = order.filter((brick) => !mayJoin(planning, brick));
  const able = [...spaciousBricks(planning, order), ...unheard];
  const all = [...replicas];
  for (;;) {
    const open = able.filter((it) => mayAdd(planning, all, it) && takesReplicas(state, it));
    const [apart] = inOtherDomains(state, all, wantedOf(number), open);
    if (apart === undefined) return all.slice(replicas.length);
    all.push(apart);
  }
}

/** The bricks that can take a replica at once, in this order. Those that are stopping come last. */
export function spaciousBricks(planning: Planning, order: readonly BrickNumber[]): BrickNumber[] {
  const stops = (brick: BrickNumber) => Number(isStopping(planning.state, brick));
  return order.filter((brick) => mayGrow(planning, brick)).sort((a, b) => stops(a) - stops(b));
}

/** Whether the cluster state allows a replica on this brick, besides these. */
export function mayAdd(
  { state, leaving }: Planning,
  replicas: readonly BrickNumber[],
  brick: BrickNumber,
): boolean {
  return (
    !replicas.includes(brick) &&
    !leaving.has(brick) &&
    isReachable(brickOf(state, brick)) &&
    !isDraining(state, brick) &&
    replicas.length < replicasMax - 1
  );
}

/** Whether the brick may join a view: it is reachable and has sent this leader a keepalive. */
export function mayJoin({ state, input }: Planning, number: BrickNumber): boolean {
  return isReachable(brickOf(state, number)) && input.heard.has(number);
}

export function mayGrow(planning: Planning, number: BrickNumber): boolean {
  return mayJoin(planning, number) && takesReplicas(planning.state, number);
}
