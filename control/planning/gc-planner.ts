import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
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
    /** Shards that have finished marking in the current epoch. */
    readonly marked: ReadonlySet<number>;
    readonly garbage: readonly GarbageReport[];
  },
): CommandOf<"beginGc"> | CommandOf<"finishGc"> | null {
  if (state.version === 0) return null;
  const { marked, begunMs } = state.gc;
  const { gcEpoch: epoch } = state;
  if (marked < epoch) {
    const shards = seen.marked.size;
    return shards === state.shards.length ? { type: "finishGc", epoch, shards } : null;
  }
  const wanted = seen.garbage.filter(({ wantedEpoch }) => wantedEpoch > epoch);
  if (wanted.length === 0) return null;
  const { gcEveryMs, gcUrgentEveryMs } = seen.timing;
  const everyMs = wanted.some(({ urgent }) => urgent) ? gcUrgentEveryMs : gcEveryMs;
  // The first epoch starts without delay.
  const due = epoch === 0 || seen.nowMs - begunMs >= everyMs;
  return due ? { type: "beginGc", expect: epoch } : null;
}
