import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { isSkipped, isSteady } from "../../brick/cluster/epochs.ts";
import { isShardLost } from "../../brick/cluster/losses.ts";
import { hasFeature } from "../../brick/rpc/feature-level.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { CommandOf } from "../state/commands.ts";
import { isSkipOver } from "../state/shards/gc-commands.ts";
import { liveMembers } from "../state/shards/shard-commands.ts";

/** A brick's report on garbage that waits for collection. */
export interface GarbageReport {
  /** The brick requests garbage collection up to this epoch. */
  readonly wantedEpoch: number;
  readonly urgent: boolean;
}

/**
 * The next garbage collection step, if one is due. An epoch ends when every shard has marked all
 * chunks that it references, or is skipped because it is lost or stays unavailable. The next epoch
 * begins only when a brick has garbage, so an idle cluster does no work.
 */
export function planGc(
  state: ClusterState,
  seen: {
    readonly nowMs: number;
    readonly timing: Record<"gcEveryMs" | "gcUrgentEveryMs" | "transferAfterMs", number>;
    /** Shards that have finished marking in the current pass. */
    readonly marked: ReadonlySet<number>;
    /** For the bricks that have checked the marks of this epoch, whether the check passed. */
    readonly checks: ReadonlyMap<BrickNumber, boolean>;
    readonly garbage: readonly GarbageReport[];
  },
): CommandOf<"beginGc" | "skipShards" | "checkGc" | "recheckGc" | "finishGc"> | null {
  if (state.version === 0) return null;
  const { marked, begunMs } = state.gc;
  const { gcEpoch: epoch } = state;
  if (state.gc.isChecking) {
    const doubted = Object.keys(state.gc.steady)
      .map(Number)
      .filter((brick) => seen.checks.get(brick) !== true);
    // A shard that was appended since has taken only chunks that were protected lately.
    if (doubted.length === 0) return { type: "finishGc", epoch, shards: state.shards.length };
    // A wrong or lost mark may hide the only copy of a chunk, so nothing is swept yet.
    const isOver = doubted.every((brick) => seen.checks.has(brick) || !isSteady(state, brick));
    return isOver ? { type: "recheckGc", epoch, doubted } : null;
  }
  const all = [...state.shards.keys()];
  const counted = all.filter((shard) => !isSkipped(state, shard));
  const left = marked < epoch ? counted.filter((shard) => !seen.marked.has(shard)) : [];
  const isUnavailable = (shard: number) => liveMembers(state, state.shards[shard]!).length === 0;
  const isLate = (shard: number) =>
    isUnavailable(shard) &&
    seen.nowMs - Math.max(begunMs, state.shards[shard]!.shortSinceMs) >=
      seen.timing.transferAfterMs;
  // Garbage from before the skip is spared too, so a lost shard is skipped at once.
  const isSkipDue =
    counted.some((shard) => isShardLost(state, state.shards[shard]!)) ||
    (left.length > 0 && left.every(isLate));
  if (isSkipDue && hasFeature(state, "skippedShards")) {
    return { type: "skipShards", expect: epoch, shards: all.filter(isUnavailable) };
  }
  if (marked < epoch) {
    const type = state.gc.doubted === undefined ? "checkGc" : "finishGc";
    return left.length === 0 ? { type, epoch, shards: all.length } : null;
  }
  if (isSkipOver(state)) return { type: "beginGc", expect: epoch };
  const wanted = seen.garbage.filter(({ wantedEpoch }) => wantedEpoch > epoch);
  if (wanted.length === 0) return null;
  const { gcEveryMs, gcUrgentEveryMs } = seen.timing;
  const everyMs = wanted.some(({ urgent }) => urgent) ? gcUrgentEveryMs : gcEveryMs;
  // The first epoch starts without delay.
  const due = epoch === 0 || seen.nowMs - begunMs >= everyMs;
  return due ? { type: "beginGc", expect: epoch } : null;
}
