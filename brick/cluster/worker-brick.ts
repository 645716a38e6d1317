import type { BrickNumber } from "../sizes.ts";
import { brickOf, type ClusterState, isReachable } from "./cluster-state.ts";
import { hasSickDisk } from "./placement/bypass.ts";
import { chooseBrick } from "./placement/placement.ts";
import type { RepositoryRecord } from "./records/backups.ts";

/**
 * The brick that runs a repository's jobs: the configured one, or else a stable choice among those
 * that are up. Null if none is available. Bricks may briefly disagree, so that two of them work on
 * the repository, which is harmless.
 */
export function workerBrickOf(
  state: ClusterState,
  { id, brick }: Pick<RepositoryRecord, "id" | "brick">,
): BrickNumber | null {
  if (brick !== 0) return isReachable(brickOf(state, brick)) ? brick : null;
  const up = Object.values(state.bricks).filter(
    (record) => record.status === "up" && record.reachable,
  );
  return chooseBrick(up, Buffer.from(id, "hex"), (record) => !hasSickDisk(record));
}
