/** The most reads in a row that skip the page cache. */
const skippedMax = 31;

/**
 * Decides whether to try a file's read from the page cache first. A hit saves a round of the event
 * loop. But a miss starts the disk's read by a system call of its own, which took a third of a
 * brick's time in random reads. So each miss doubles the number of reads that skip the attempt.
 */
export class CacheProbes {
  #skipped = 0;
  #skipsLeft = 0;

  /** Call once for each read. If it returns true, report the outcome to `record`. */
  isWorthTrying(): boolean {
    if (this.#skipsLeft === 0) return true;
    this.#skipsLeft -= 1;
    return false;
  }

  record(isHit: boolean): void {
    if (isHit) this.#skipped >>= 1;
    else {
      this.#skipsLeft = this.#skipped;
      this.#skipped = Math.min(skippedMax, 2 * this.#skipped + 1);
    }
  }
}
