import type { ClusterState } from "../../cluster/cluster-state.ts";
import { epochsToWait } from "./epoch-demand.ts";

/** The shortest GC round that the throttle assumes. With the leader's steps, one takes 500 ms. */
export const roundMsMin = 750;

/** A brick's cumulative garbage counters since it started, in bytes. */
export interface GarbageTotals {
  /** Bytes that may have become garbage on the brick, and that no release has freed. */
  readonly unreleasedBytes: number;
  readonly sweptBytes: number;
}

/**
 * Estimates how much garbage awaits a brick's sweep, and how long a GC round takes. Overwritten
 * data may still be used by a snapshot or another volume. So after each sweep, bytes that were old
 * enough to be swept but survived stop counting as garbage.
 */
export class GarbageLedger {
  /** What the last sweep has freed. */
  lastSweptBytes = 0;
  /** Overwritten bytes that, as of the last sweep, were freed or found to be still in use. */
  #settledBytes = 0;
  #sweptBytes = 0;
  /** The part of the unswept bytes that snapshots or clones may still read. */
  #historyBytes = 0;
  /** For each recent GC epoch, the total of overwritten and unmapped bytes when it began. */
  readonly #unreleasedBefore = new Map<number, number>();
  #epoch = 0;
  /** When the current epoch began, or null once its marking has finished. */
  #markingSinceMs: number | null = null;
  #markMs = 0;
  #sweepMs = 0;

  onState({ gcEpoch, gc }: ClusterState, totals: GarbageTotals, nowMs: number): void {
    if (gcEpoch > this.#epoch) {
      this.#epoch = gcEpoch;
      this.#markingSinceMs = nowMs;
      this.#unreleasedBefore.set(gcEpoch, totals.unreleasedBytes);
      for (const epoch of this.#unreleasedBefore.keys()) {
        if (epoch < gcEpoch - 4 * epochsToWait) this.#unreleasedBefore.delete(epoch);
      }
    }
    if (gc.marked < gcEpoch || this.#markingSinceMs === null) return;
    this.#markMs = nowMs - this.#markingSinceMs;
    this.#markingSinceMs = null;
  }

  /** Records a completed sweep that used the marks of epoch `marked`. */
  noteSwept(marked: number, totals: GarbageTotals, sweepMs: number): void {
    const foundBytes = totals.unreleasedBytes - this.unsweptBytes(totals);
    const dueBytes = this.#unreleasedBefore.get(marked - epochsToWait + 1) ?? 0;
    this.#settledBytes = Math.max(foundBytes, dueBytes);
    this.lastSweptBytes = totals.sweptBytes - this.#sweptBytes;
    this.#sweptBytes = totals.sweptBytes;
    this.#sweepMs = sweepMs;
    this.#historyBytes = Math.min(this.#historyBytes, this.unsweptBytes(totals));
  }

  /** See `ChunkReleases.historyBytes`. History that is dropped needs no sweep any more. */
  noteHistory(bytes: number): void {
    const moreBytes = Math.max(bytes, -this.#historyBytes);
    this.#historyBytes += moreBytes;
    if (moreBytes < 0) this.#settledBytes -= moreBytes;
  }

  unsweptBytes({ unreleasedBytes, sweptBytes }: GarbageTotals): number {
    return Math.max(0, unreleasedBytes - this.#settledBytes - (sweptBytes - this.#sweptBytes));
  }

  /** The duration of a GC round: the longer of marking and sweeping, which overlap. */
  roundMs(nowMs: number): number {
    const markingMs = nowMs - (this.#markingSinceMs ?? nowMs);
    return Math.max(roundMsMin, markingMs, this.#markMs, this.#sweepMs);
  }
}
