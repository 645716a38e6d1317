import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { isSteady } from "../../brick/cluster/epochs.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { CommandOf } from "../state/commands.ts";

/** A brick's report on garbage that waits for collection. */
export interface GarbageReport {
  /** The brick requests garbage collection up to this epoch. */
  readonly wantedEpoch: number;
  readonly urgent: boolean;
}

/**
 * The next garbage collection step, if one is due. An epoch ends when every shard has marked all
 * chunks that it references, so nothing is collected while a shard is unavailable. The next epoch
 * begins only when a brick has garbage, so an idle cluster does no work.
 */
export function planGc(
  state: ClusterState,
  seen: {
    readonly nowMs: number;
    readonly timing: { readonly gcEveryMs: number; readonly gcUrgentEveryMs: number };
    /** Shards that have finished marking in the current pass. */
    readonly marked: ReadonlySet<number>;
    /** For the bricks that have checked the marks of this epoch, whether the check passed. */
    readonly checks: ReadonlyMap<BrickNumber, boolean>;
    readonly garbage: readonly GarbageReport[];
  },
): CommandOf<"beginGc" | "checkGc" | "recheckGc" | "finishGc"> | null {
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
  if (marked < epoch) {
    const shards = seen.marked.size;
    const type = state.gc.doubted === undefined ? "checkGc" : "finishGc";
    return shards === state.shards.length ? { type, epoch, shards } : null;
  }
  const wanted = seen.garbage.filter(({ wantedEpoch }) => wantedEpoch > epoch);
  if (wanted.length === 0) return null;
  const { gcEveryMs, gcUrgentEveryMs } = seen.timing;
  const everyMs = wanted.some(({ urgent }) => urgent) ? gcUrgentEveryMs : gcEveryMs;
  // The first epoch starts without delay.
  const due = epoch === 0 || seen.nowMs - begunMs >= everyMs;
  return due ? { type: "beginGc", expect: epoch } : null;
}
