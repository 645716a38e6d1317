import { MiB } from "../sizes.ts";

/** The choice between page cache and direct I/O is reconsidered after this many logged bytes. */
export const judgedBytesMin = 4 * MiB;
/** Log writes use the page cache if at least this share of them is likely to be read here. */
const readShareMin = 1 / 8;

/** A log that takes longer than this to grow by `judgedBytesMin` is nearly idle, and is cached. */
const judgedWithinMs = 5000;

/**
 * Decides whether the log's writes should stay in the page cache. A volume's gateway reads its
 * small writes from its own log; a backup replica's log is read only after a failure. Large chunks
 * are read with direct I/O, so caching them would only evict the index.
 */
export class PageCachePolicy {
  #readBytes = 0;
  #allBytes = 0;
  #isRead = true;
  #judgedMs = 0;

  add(bytes: number, isRead: boolean): void {
    this.#allBytes += bytes;
    if (isRead) this.#readBytes += bytes;
  }

  /** Whether to use the page cache. Repeats the last answer until enough new data is logged. */
  shouldCache(nowMs: number): boolean {
    const isLittle = this.#allBytes < judgedBytesMin;
    const sinceMs = nowMs - this.#judgedMs;
    if (isLittle && sinceMs < judgedWithinMs) return this.#isRead;
    this.#isRead = isLittle || this.#readBytes >= readShareMin * this.#allBytes;
    this.#allBytes = 0;
    this.#readBytes = 0;
    this.#judgedMs = nowMs;
    return this.#isRead;
  }
}
