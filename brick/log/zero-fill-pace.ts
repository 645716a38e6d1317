/** The best time for a zeroing write is raised by this share each time, as disks can slow down. */
const forgottenShare = 1 / 100;
/** The lower bound for the duration of a zeroing write. Shorter times are not measured reliably. */
const sliceMsMin = 0.1;
const restMsMax = 250;
/** On an idle disk, the pause after a zeroing write lasts this many times as long as the write. */
const restsPerSlice = 8;
/** The minimum pause while the log is being read, since each zeroing write can delay a read. */
const readersRestMsMin = 10;

/**
 * Computes the pause between background writes of zeros ("slices"), each of which can delay other
 * I/O. Zeroing gets only a small share of the disk's time, and less still when a slice was slower
 * than the fastest so far, which suggests a busy disk. Reads of the log impose a minimum pause.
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
