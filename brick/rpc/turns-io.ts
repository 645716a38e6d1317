import { addressGroups } from "./eviction.ts";

/**
 * One thread serves the volumes and all ports, so work for callers that have proven nothing must
 * not run as it arrives. It waits here in small pieces. The pieces get a short slice of each turn
 * of the event loop, and a bounded share of the thread's time. The caller that has recently used
 * the least goes first, so a flood delays only itself. The use of a caller's network counts too, or
 * a flood would go first with every new address.
 */

/** The share of the thread's time that the pieces may use, once `burstMs` is used up. */
const threadShare = 1 / 4;
const burstMs = 1000;
/** No further piece starts in a turn of the event loop after this much CPU time, or this many. */
const sliceMs = 2;
const slicePiecesMax = 16;
/** What each caller has used is halved this often. */
const halfLifeMs = 10_000;
/**
 * The most addresses and networks whose use is remembered. The one that was served longest ago is
 * forgotten.
 */
const callersMax = 4096;

interface Piece {
  readonly groups: readonly string[];
  readonly work: () => void;
}

export class Turns {
  /** Each connection has at most one piece of a kind here, and withdraws it when it closes. */
  readonly #waiting = new Set<Piece>();
  readonly #usedMs = new Map<string, number>();
  readonly #cpuMs: () => number;
  #halvedMs = performance.now();
  /** When the time used so far will have been earned, at `threadShare`. */
  #paidMs = 0;
  #isScheduled = false;

  constructor(cpuMs = threadCpuMs) {
    this.#cpuMs = cpuMs;
  }

  /** Runs `work` in the turn of the IP address. Returns a function that withdraws it. */
  take(address: string, work: () => void): () => void {
    const groups = addressGroups(address).map((group, level) => `${level} ${group}`);
    const piece = { groups, work };
    this.#waiting.add(piece);
    if (!this.#isScheduled) this.#schedule();
    return () => void this.#waiting.delete(piece);
  }

  #schedule(): void {
    this.#isScheduled = this.#waiting.size > 0;
    if (!this.#isScheduled) return;
    const restMs = this.#paidMs - burstMs - performance.now();
    if (restMs > 0) setTimeout(() => this.#runSlice(), restMs);
    else this.#runSlice();
  }

  /** Node runs a piece's promises before the next immediate, so they count towards its cost. */
  #runSlice(): void {
    let leftMs = sliceMs;
    for (let left = Math.min(this.#waiting.size, slicePiecesMax); left > 0; left -= 1) {
      let piece: Piece | undefined;
      let startMs = 0;
      setImmediate(() => {
        piece = leftMs > 0 ? this.#takeNext() : undefined;
        startMs = this.#cpuMs();
        piece?.work();
      });
      setImmediate(() => {
        if (piece === undefined) return;
        const costMs = this.#cpuMs() - startMs;
        leftMs -= costMs;
        this.#charge(piece, costMs);
      });
    }
    setImmediate(() => this.#schedule());
  }

  #takeNext(): Piece | undefined {
    let next: Piece | undefined;
    let leastMs = Number.POSITIVE_INFINITY;
    for (const piece of this.#waiting) {
      const usedMs = piece.groups.reduce((sum, group) => sum + (this.#usedMs.get(group) ?? 0), 0);
      if (usedMs < leastMs) [next, leastMs] = [piece, usedMs];
    }
    if (next !== undefined) this.#waiting.delete(next);
    return next;
  }

  #charge({ groups }: Piece, costMs: number): void {
    const nowMs = performance.now();
    this.#paidMs = Math.max(this.#paidMs, nowMs) + costMs / threadShare;
    const used = this.#usedMs;
    const halvings = Math.floor((nowMs - this.#halvedMs) / halfLifeMs);
    if (halvings > 0) {
      this.#halvedMs = nowMs;
      for (const [known, usedMs] of used) used.set(known, usedMs / 2 ** halvings);
    }
    for (const group of groups) {
      const usedMs = (used.get(group) ?? 0) + costMs;
      used.delete(group);
      used.set(group, usedMs);
      if (used.size > callersMax) used.delete(used.keys().next().value!);
    }
  }
}

/** The CPU time of this thread. Unlike the clock, it does not count waits for a busy machine. */
export function threadCpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}
