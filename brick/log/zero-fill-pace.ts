/** The fastest slice time grows by this share with each slice, because disks slow over time. */
const forgottenShare = 1 / 100;
/** Shorter times are not measured reliably. */
const sliceMsMin = 0.1;
const restMsMax = 250;
/** On an idle disk the rest lasts this many times as long as the slice. */
const restsPerSlice = 8;
/** The minimum pause while the log is being read, since a read may wait for a whole slice. */
const readersRestMsMin = 10;

/**
 * Computes the pause between slices of background zeroing. Other I/O needs the disk, and a small
 * write may wait for a whole slice. So zeroing takes only a small share of the time, and less still
 * when a slice was slower than the fastest so far. Reads of the log impose a minimum pause.
 */
export class ZeroFillPace {
  #quickestMs = Number.POSITIVE_INFINITY;

  restMsAfter(tookMs: number, { isRead }: { isRead: boolean }): number {
    const sliceMs = Math.max(sliceMsMin, tookMs);
    this.#quickestMs = Math.min(sliceMs, this.#quickestMs * (1 + forgottenShare));
    const restMs = (restsPerSlice * sliceMs * sliceMs) / this.#quickestMs;
    return Math.min(restMsMax, isRead ? Math.max(restMs, readersRestMsMin) : restMs);
  }
}
