import type { BrickNumber } from "../sizes.ts";
import type { RepositoryRecord } from "./backups.ts";
import { brickOf, type ClusterState, isReachable } from "./cluster-state.ts";
import { Placement } from "./placement.ts";

/**
 * The brick that does all work on a repository: the one that the repository names, else any that is
 * up, and the same one for as long as it is; null: there is none now. Bricks may disagree for a
 * moment, and then two of them work on it, which does no harm.
 */
export function workerBrickOf(
  state: ClusterState,
  { id, brick }: Pick<RepositoryRecord, "id" | "brick">,
): BrickNumber | null {
  if (brick !== 0) return isReachable(brickOf(state, brick)) ? brick : null;
  const up = Object.values(state.bricks).filter((one) => one.status === "up" && one.reachable);
  const equal = up.map(({ number }) => ({ number, weight: 1, domain: "" }));
  return new Placement(equal).order(Buffer.from(id, "hex"))[0] ?? null;
}
