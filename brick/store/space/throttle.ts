import { assert } from "../../assert.ts";
import type { Clock } from "../../platform/platform.ts";

/**
 * Back-pressure: delays chunks while they arrive faster than space is reclaimed. Hosts and upkeep
 * each have a queue with a token bucket, so that all chunks wait about equally long.
 */

/** Chunks are admitted in batches at this interval, so that they share one log flush. */
const tickMs = 10;
/** Unused tokens are kept for this long. */
const burstMs = 100;
/** A chunk that has waited this long is rejected, before its sender's call times out. */
export const waitMsMax = 2000;
/** After a chunk had to wait, its queue counts as throttled for this long. */
const throttledForMs = 3000;
/**
 * The share of the background write rate that hosts get while background work is active. To free
 * one dead block of a chunk, that work may have to rewrite fifteen live ones.
 */
const hostShareBesideUpkeep = 1 / 16;
/** Background work counts as active for this long after its last chunk. */
const upkeepLastsMs = 300;

interface Waiting {
  readonly lengthBytes: number;
  readonly sinceMs: number;
  readonly done: (isAdmitted: boolean) => void;
}

interface Queue {
  readonly isUpkeep: boolean;
  readonly waiting: Waiting[];
  /** Goes negative when a chunk is larger than the available tokens. */
  tokenBytes: number;
  filledMs: number;
  /** When a chunk last had to wait. */
  heldMs: number;
}

interface ThrottleDeps {
  readonly clock: Clock;
  /** Chunks are rejected while more than this many bytes are queued. */
  readonly waitingBytesMax: number;
  bytesPerSecond(isUpkeep: boolean): number;
}

export class Throttle {
  /** The total time that hosts' chunks have waited. */
  waitedMs = 0;
  readonly #deps: ThrottleDeps;
  readonly #hosts = newQueue(false);
  readonly #upkeep = newQueue(true);
  #waitingBytes = 0;
  #upkeepUntilMs = Number.NEGATIVE_INFINITY;
  #isTicking = false;
  #isClosed = false;

  constructor(deps: ThrottleDeps) {
    this.#deps = deps;
  }

  /** Whether chunks had to wait in the last seconds. */
  get isThrottling(): boolean {
    return this.#wasHeld(this.#hosts) || this.#wasHeld(this.#upkeep);
  }

  /** Lets a chunk through if it need not wait. */
  admitNow(lengthBytes: number, isUpkeep: boolean): boolean {
    const queue = isUpkeep ? this.#upkeep : this.#hosts;
    if (queue.waiting.length > 0) return false;
    this.#fill(queue);
    return this.#take(queue, lengthBytes);
  }

  /** Calls `done` when it is the chunk's turn, or with false if that takes too long. */
  wait(lengthBytes: number, isUpkeep: boolean, done: Waiting["done"]): void {
    if (this.#isClosed || this.#waitingBytes > this.#deps.waitingBytesMax) {
      done(false);
      return;
    }
    const queue = isUpkeep ? this.#upkeep : this.#hosts;
    queue.heldMs = this.#deps.clock.nowMs();
    queue.waiting.push({ lengthBytes, sinceMs: queue.heldMs, done });
    this.#waitingBytes += lengthBytes;
    this.#tickSoon();
  }

  /** Rejects all queued chunks. */
  close(): void {
    this.#isClosed = true;
    for (const { waiting } of [this.#hosts, this.#upkeep]) {
      for (const { done } of waiting.splice(0)) done(false);
    }
  }

  #tickSoon(): void {
    if (this.#isTicking) return;
    this.#isTicking = true;
    this.#deps.clock.after(tickMs, () => {
      this.#isTicking = false;
      this.#release(this.#upkeep);
      this.#release(this.#hosts);
      if (this.#upkeep.waiting.length + this.#hosts.waiting.length > 0) this.#tickSoon();
    });
  }

  #release(queue: Queue): void {
    const nowMs = this.#deps.clock.nowMs();
    for (let next = queue.waiting[0]; next !== undefined; next = queue.waiting[0]) {
      this.#fill(queue);
      const isAdmitted = this.#take(queue, next.lengthBytes);
      if (!isAdmitted && nowMs - next.sinceMs < waitMsMax) return;
      queue.waiting.shift();
      this.#waitingBytes -= next.lengthBytes;
      assert(this.#waitingBytes >= 0, "every queued chunk is counted");
      if (!queue.isUpkeep) this.waitedMs += nowMs - next.sinceMs;
      next.done(isAdmitted);
    }
  }

  #fill(queue: Queue): void {
    const nowMs = this.#deps.clock.nowMs();
    let bytesPerMs = this.#deps.bytesPerSecond(queue.isUpkeep) / 1000;
    if (queue.isUpkeep) this.#upkeepUntilMs = nowMs + upkeepLastsMs;
    else if (nowMs < this.#upkeepUntilMs) {
      const upkeepBytesPerMs = this.#deps.bytesPerSecond(true) / 1000;
      bytesPerMs = Math.min(bytesPerMs, hostShareBesideUpkeep * upkeepBytesPerMs);
    }
    if (bytesPerMs === Number.POSITIVE_INFINITY) {
      queue.tokenBytes = bytesPerMs;
      return;
    }
    const tokenBytes = queue.tokenBytes + bytesPerMs * (nowMs - queue.filledMs);
    queue.tokenBytes = Math.min(tokenBytes, bytesPerMs * burstMs);
    queue.filledMs = nowMs;
  }

  #take(queue: Queue, lengthBytes: number): boolean {
    if (queue.tokenBytes <= 0) return false;
    queue.tokenBytes -= lengthBytes;
    return true;
  }

  #wasHeld({ heldMs }: Queue): boolean {
    return this.#deps.clock.nowMs() - heldMs < throttledForMs;
  }
}

function newQueue(isUpkeep: boolean): Queue {
  return { isUpkeep, waiting: [], tokenBytes: 0, filledMs: 0, heldMs: Number.NEGATIVE_INFINITY };
}
