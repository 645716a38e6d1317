import type { ClusterState } from "../../cluster/cluster-state.ts";
import { epochsToWait } from "./epoch-demand.ts";

/** The least time that a round takes, with the leader's steps between its parts. */
const roundMsMin = 1500;

/** What a brick has done since its start, in bytes. Both only grow. */
export interface GarbageTotals {
  /** Overwritten or unmapped in its map replicas. */
  readonly releasedBytes: number;
  readonly sweptBytes: number;
}

/**
 * Estimates how much garbage waits for a brick's sweep, and how long it has to wait. Released bytes
 * may turn out to be needed by a snapshot or by another volume. So each sweep also writes off what
 * it would have found by then.
 */
export class GarbageLedger {
  /** What the last sweep has freed. */
  lastSweptBytes = 0;
  /** Released bytes that were swept or written off up to the last sweep. */
  #settledBytes = 0;
  #sweptBytes = 0;
  /** The bytes released before an epoch began, for epochs that may still be asked about. */
  readonly #releasedBefore = new Map<number, number>();
  #epoch = 0;
  /** When the present epoch began; null: it is marked. */
  #markingSinceMs: number | null = null;
  #markMs = 0;
  #sweepMs = 0;

  onState({ gcEpoch, gc }: ClusterState, totals: GarbageTotals, nowMs: number): void {
    if (gcEpoch > this.#epoch) {
      this.#epoch = gcEpoch;
      this.#markingSinceMs = nowMs;
      this.#releasedBefore.set(gcEpoch, totals.releasedBytes);
      for (const epoch of this.#releasedBefore.keys()) {
        if (epoch < gcEpoch - 4 * epochsToWait) this.#releasedBefore.delete(epoch);
      }
    }
    if (gc.marked < gcEpoch || this.#markingSinceMs === null) return;
    this.#markMs = nowMs - this.#markingSinceMs;
    this.#markingSinceMs = null;
  }

  /** A sweep by the marks of this epoch has ended, and took `sweepMs`. */
  noteSwept(marked: number, totals: GarbageTotals, sweepMs: number): void {
    const foundBytes = totals.releasedBytes - this.unsweptBytes(totals);
    const dueBytes = this.#releasedBefore.get(marked - epochsToWait + 1) ?? 0;
    this.#settledBytes = Math.max(foundBytes, dueBytes);
    this.lastSweptBytes = totals.sweptBytes - this.#sweptBytes;
    this.#sweptBytes = totals.sweptBytes;
    this.#sweepMs = sweepMs;
  }

  unsweptBytes({ releasedBytes, sweptBytes }: GarbageTotals): number {
    return Math.max(0, releasedBytes - this.#settledBytes - (sweptBytes - this.#sweptBytes));
  }

  /** Marking and sweeping overlap, so the longer one counts. It grows while marking is stuck. */
  roundMs(nowMs: number): number {
    const markingMs = nowMs - (this.#markingSinceMs ?? nowMs);
    return Math.max(roundMsMin, markingMs, this.#markMs, this.#sweepMs);
  }
}
