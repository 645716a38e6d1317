import { type BrickNumber, KiB } from "../../sizes.ts";

/**
 * A gateway's own disk is the cheapest source, until reads queue up for it. How many may queue
 * depends on the disks, the link, the size of the reads and the load from other gateways. So the
 * gateway measures how long each holder takes, and scales that by what it has in flight there.
 */

/** A request takes about as much of a flash disk's time as this many further bytes. */
const requestBytes = 8 * KiB;
/** An idle queue's measurement expires after this time, so that one read tries it again. */
const measuredForMs = 250;
/** The means are moving averages over about this many requests. */
const averagedRequests = 8;

class ReadQueue {
  queuedBytes = 0;
  #meanWaitMs = 0;
  /** The mean of the bytes that were queued once a request had been added. */
  #meanQueuedBytes = 0;
  #measuredMs = Number.NEGATIVE_INFINITY;

  /** Only half of the wait is taken to follow the queue: the rest is latency, and others' load. */
  waitMs(addedBytes: number, nowMs: number): number {
    if (this.queuedBytes === 0 && this.#isExpired(nowMs)) return 0;
    if (this.#meanQueuedBytes === 0) return Number.POSITIVE_INFINITY;
    return (this.#meanWaitMs * (1 + (this.queuedBytes + addedBytes) / this.#meanQueuedBytes)) / 2;
  }

  /** Adds a request, and returns what to call when it has ended. */
  add(bytes: number, sinceMs: number): (nowMs: number) => void {
    if (this.queuedBytes === 0 && this.#isExpired(sinceMs)) this.#meanQueuedBytes = 0;
    this.queuedBytes += bytes;
    const { queuedBytes } = this;
    return (nowMs) => {
      const weight = this.#meanQueuedBytes === 0 ? 1 : 1 / averagedRequests;
      this.#meanWaitMs += weight * (nowMs - sinceMs - this.#meanWaitMs);
      this.#meanQueuedBytes += weight * (queuedBytes - this.#meanQueuedBytes);
      this.#measuredMs = nowMs;
      this.queuedBytes -= bytes;
    };
  }

  #isExpired(nowMs: number): boolean {
    return nowMs - this.#measuredMs > measuredForMs;
  }
}

/** A brick that is read from. `isFar` says that its answers cross this machine's link. */
export interface ReadSource {
  readonly brick: BrickNumber;
  readonly isFar: boolean;
}

/** The reads that this brick has in flight: a queue for each holder, and one for the link. */
export class ReadQueues {
  readonly #bricks = new Map<BrickNumber, ReadQueue>();
  readonly #link = new ReadQueue();

  /** Records a request. Call the result once, when it is answered or has timed out. */
  begin({ brick, isFar }: ReadSource, bytes: number, nowMs: number): (nowMs: number) => void {
    const leaveBrick = this.#queueOf(brick).add(bytes + requestBytes, nowMs);
    if (!isFar) return leaveBrick;
    const leaveLink = this.#link.add(bytes + requestBytes, nowMs);
    return (endMs) => {
      leaveBrick(endMs);
      leaveLink(endMs);
    };
  }

  /** Whether a read would queue behind others at this brick, and their pace is known. */
  isBusy(brick: BrickNumber, nowMs: number): boolean {
    const queue = this.#queueOf(brick);
    return queue.queuedBytes > 0 && Number.isFinite(queue.waitMs(0, nowMs));
  }

  /** The expected wait: 0 if the source is due for a trial, and infinite during the trial. */
  waitMs({ brick, isFar }: ReadSource, bytes: number, nowMs: number): number {
    const waitMs = this.#queueOf(brick).waitMs(bytes + requestBytes, nowMs);
    return isFar ? Math.max(waitMs, this.#link.waitMs(bytes + requestBytes, nowMs)) : waitMs;
  }

  #queueOf(brick: BrickNumber): ReadQueue {
    if (!this.#bricks.has(brick)) this.#bricks.set(brick, new ReadQueue());
    return this.#bricks.get(brick)!;
  }
}
