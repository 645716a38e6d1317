import { MiB } from "../sizes.ts";

/** The policy decides again after this many bytes. */
export const judgedBytesMin = 4 * MiB;
/** Writes are cached if at least this share of recent bytes will be read on this brick. */
const readShareMin = 1 / 8;

/** A log that takes longer than this to grow by `judgedBytesMin` is nearly idle, and is cached. */
const judgedWithinMs = 5000;

/** A burst of large chunks is cached up to this size. */
export const burstBytesMax = 288 * MiB;
/** Longer bursts above this rate are streams, which the cache would evict before any read. */
const burstBytesPerMs = MiB / 1000;

/**
 * Decides whether the log's writes should stay in the page cache. A volume's gateway reads its
 * small writes from its own log; a backup replica's log is read only after a failure. Large chunks
 * may be read on any brick, unless they arrive in long streams.
 */
export class PageCachePolicy {
  #readBytes = 0;
  #allBytes = 0;
  /** Recent large data; decreases over time. */
  #burstBytes = 0;
  #isRead = true;
  #judgedMs = 0;

  add(bytes: number, isRead: boolean): void {
    this.#allBytes += bytes;
    if (isRead) this.#readBytes += bytes;
  }

  addLarge(bytes: number): void {
    const isBurst = this.#burstBytes < burstBytesMax;
    if (isBurst) this.#burstBytes += bytes;
    this.add(bytes, isBurst);
  }

  /** Decides from the data added since the last decision, or repeats it if there is too little. */
  shouldCache(nowMs: number): boolean {
    const isLittle = this.#allBytes < judgedBytesMin;
    const sinceMs = nowMs - this.#judgedMs;
    if (isLittle && sinceMs < judgedWithinMs) return this.#isRead;
    this.#isRead = isLittle || this.#readBytes >= readShareMin * this.#allBytes;
    this.#burstBytes = Math.max(0, this.#burstBytes - sinceMs * burstBytesPerMs);
    this.#allBytes = 0;
    this.#readBytes = 0;
    this.#judgedMs = nowMs;
    return this.#isRead;
  }
}
