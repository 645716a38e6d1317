/** Without rounds a write takes two flush times, and three on a used disk. Longer rounds lose. */
const longRoundFlushes = 4;
/** Rounds pause when the long ones outnumber the others by so many. A stall makes only a few. */
const longRoundsMax = 4;
/** A pause lasts so many flush times. It grows each time, and good rounds shrink it. */
const pauseFlushesMin = 4;
const pauseFlushesMax = 512;
const growthFactor = 4;
const shrinkFactor = 7 / 8;

/**
 * While all logs flush, links and processors idle. Where those are the limit, rounds lose. So
 * they pause when they do not pay, and are tried again ever more rarely.
 */
export class RoundsPause {
  untilMs = Number.NEGATIVE_INFINITY;
  #nextFlushes = pauseFlushesMin;
  #longCount = 0;

  /** Call with the time from the end of one round to the end of the next. */
  noteRound(tookMs: number, nowMs: number, flushMs: number): void {
    if (tookMs > longRoundFlushes * flushMs) this.#longCount += 1;
    else if (this.#longCount > 0) this.#longCount -= 1;
    else this.#nextFlushes = Math.max(pauseFlushesMin, this.#nextFlushes * shrinkFactor);
    if (this.#longCount >= longRoundsMax) this.noteInVain(nowMs, flushMs);
  }

  noteInVain(nowMs: number, flushMs: number): void {
    this.untilMs = nowMs + this.#nextFlushes * flushMs;
    this.#nextFlushes = Math.min(pauseFlushesMax, this.#nextFlushes * growthFactor);
    this.#longCount = 0;
  }

  /** Call while there is too much load. A deep queue drains for a moment after each flush. */
  noteLarge(nowMs: number, flushMs: number): void {
    this.untilMs = Math.max(this.untilMs, nowMs + pauseFlushesMin * flushMs);
  }
}
