/** After this long without data the rate is reported as 0; the average never quite gets there. */
const idleMsMax = 30_000;

/** Bytes a second, averaged over about the last `spanMs`. */
export class Throughput {
  readonly #spanMs: number;
  #sinceMs: number | null = null;
  #asOfMs = 0;
  #addedMs = 0;
  /** The sum of recent bytes, with exponential decay. */
  #bytes = 0;

  constructor(spanMs = 10_000) {
    this.#spanMs = spanMs;
  }

  add(nowMs: number, bytes: number): void {
    this.#fade(nowMs);
    this.#sinceMs ??= nowMs;
    this.#bytes += bytes;
    if (bytes > 0) this.#addedMs = nowMs;
  }

  /** 0 if nothing was added lately. */
  bytesPerSecond(nowMs: number): number {
    this.#fade(nowMs);
    if (this.#sinceMs === null) return 0;
    // Corrects the average at the start, when less time has passed than the span.
    const passedMs = Math.max(1, nowMs - this.#sinceMs);
    const measuredMs = this.#spanMs * (1 - Math.exp(-passedMs / this.#spanMs));
    return (this.#bytes / measuredMs) * 1000;
  }

  /** The bytes of about the last `spanMs`. */
  recentBytes(nowMs: number): number {
    this.#fade(nowMs);
    return Math.floor(this.#bytes);
  }

  #fade(nowMs: number): void {
    const passedMs = Math.max(0, nowMs - this.#asOfMs);
    this.#asOfMs = nowMs;
    this.#bytes *= Math.exp(-passedMs / this.#spanMs);
    if (nowMs - this.#addedMs > idleMsMax) this.#bytes = 0;
    if (this.#bytes < 1) this.#sinceMs = null;
  }
}
