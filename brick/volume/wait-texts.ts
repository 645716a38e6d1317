import {
  brickOf,
  type ClusterState,
  isLed,
  isReachable,
  replicasOf,
} from "../cluster/cluster-state.ts";
import { isOutOfSpace, paceOf } from "../cluster/space/brick-space.ts";
import type { BrickNumber } from "../sizes.ts";

/** The words for what a slow command waits for (slow-commands.ts). */

export const waitTexts = {
  lease: "this brick's lease, which the Raft leader has not renewed",
  lock: "the range lock, which an earlier command holds",
  nothing: "a step that has just ended",
  snapshot: "a snapshot that is being taken",
  space: "space: too few bricks take new data",
} as const;

/** Names the bricks, each with the trouble that the cluster state knows of it. */
export function awaitedBricksText(state: ClusterState, bricks: readonly BrickNumber[]): string {
  return [...new Set(bricks)].map((brick) => `brick ${brick}${troubleOf(state, brick)}`).join(", ");
}

function troubleOf(state: ClusterState, number: BrickNumber): string {
  const brick = brickOf(state, number);
  if (brick === undefined || !isReachable(brick)) return " (down)";
  if (isOutOfSpace(brick)) return " (its file system is full)";
  if (paceOf(brick) === "throttled") return " (throttling writes for lack of space)";
  if (brick.full) return " (full)";
  return paceOf(brick) === "short" ? " (short of space)" : "";
}

/** `late` are the replicas that hold up the shard's commits. Only its primary knows them. */
export function awaitedShardText(
  state: ClusterState,
  shard: number,
  late: readonly BrickNumber[],
): string {
  const view = state.shards[shard]!;
  const named = (bricks: readonly BrickNumber[]) => awaitedBricksText(state, bricks);
  if (!isLed(state, view)) return `a new primary of shard ${shard}, after ${named([view.primary])}`;
  if (late.length > 0) return `${named(late)} to log an entry of shard ${shard}`;
  const backups = replicasOf(view).filter((brick) => brick !== view.primary);
  const others = backups.length === 0 ? "" : `, or a backup replica on ${named(backups)}`;
  return `shard ${shard}: its primary on ${named([view.primary])}${others}`;
}
