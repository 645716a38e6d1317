import { type BrickRecord, type ClusterState, isReachable } from "../cluster-state.ts";
import { areTooFew, isLasting } from "../placement/failure-domain.ts";
import { isAllMoved, strandedBricks } from "../placement/fair-share.ts";
import { leavingForSpace } from "../placement/full-bricks.ts";
import { writePlacement } from "../placement/placement.ts";
import { canTakeWrite } from "../placement/redundancy.ts";
import { isSpaceComing, yieldingBases, yieldingVolumes } from "../space-freed.ts";
import { fillOf } from "./brick-space.ts";

/**
 * Hosts take "no space" for a write error, and do not retry. So a write that does not fit waits for
 * as long as space may come, and is refused only then. Gateways act by this verdict, and status and
 * `brick can-stop` report it (docs/internals/space.md).
 */

export type Verdict =
  | { readonly is: "write" | "refuse" }
  | {
      readonly is: "wait";
      readonly reason: "garbage" | "absent brick" | "deleted volumes" | "rebalancing";
    };

type Writer = { readonly copies: number; readonly degradedWrites: boolean };

/** On a full cluster a verdict reads all volumes and snapshots, and status asks once a volume. */
const verdicts = new WeakMap<ClusterState, Verdict[]>();

/** What happens to a write of new data to this volume, as far as space decides it. */
export function verdict(state: ClusterState, volume: Writer): Verdict {
  if (!verdicts.has(state)) verdicts.set(state, []);
  const [known, at] = [verdicts.get(state)!, 2 * volume.copies + (volume.degradedWrites ? 1 : 0)];
  known[at] ??= newVerdict(state, volume);
  return known[at];
}

function newVerdict(state: ClusterState, volume: Writer): Verdict {
  const fills = Object.values(state.bricks).filter(isLasting).map(fillOf);
  const fits =
    fills.every((fill) => fill === "open") ||
    canTakeWrite(state, volume, writePlacement(state, volume).bricks);
  if (fits) return { is: "write" };
  if (!areBricksFull(state, volume.copies)) {
    return { is: "wait", reason: fills.includes("reclaiming") ? "garbage" : "absent brick" };
  }
  const isDestroying =
    yieldingVolumes(state).length + yieldingBases(state).length > 0 ||
    isSpaceComing(state.spaceFreed, state.clusterTimeMs, true);
  if (isDestroying) return { is: "wait", reason: "deleted volumes" };
  return mayRebalanceFreeSpace(state) ? { is: "wait", reason: "rebalancing" } : { is: "refuse" };
}

/** Pins and failure domains can keep a stranded brick below its share. Hosts do not wait then. */
function mayRebalanceFreeSpace(state: ClusterState): boolean {
  const stranded = strandedBricks(state);
  if (isAllMoved(state)) return stranded.some(({ rebalancing }) => !rebalancing);
  const isRunning = (brick: BrickRecord) => brick.rebalancing && isReachable(brick);
  const isBalancing = state.rebalance !== "off" && Object.values(state.bricks).some(isRunning);
  return isBalancing || stranded.length > 0;
}

/**
 * Whether too few bricks or failure domains have space for this many copies. A brick that is down
 * counts with its free space, and so does a full brick that is still reclaiming garbage.
 */
export function areBricksFull(state: ClusterState, copies: number): boolean {
  const lasting = Object.values(state.bricks).filter(isLasting);
  // Count down bricks as able to replace those with a full file system, since they will return.
  const leaving = leavingForSpace(state, [], () => true);
  const counted = lasting.filter(({ number }) => !leaving.has(number));
  const hopeful = counted.filter((brick) => fillOf(brick) !== "full");
  return areTooFew(state, hopeful, copies, counted);
}
