import { KiB } from "../sizes.ts";

/** From this flush time on, waiting for a shared flush costs less than a flush of one's own. */
const slowFlushMs = 1;
/** A longer batch takes longer for its bytes, so it can only lower the flush time. */
const timedBytesMax = 256 * KiB;
/** How far one commit may raise the flush time. */
const riseShare = 1 / 20;
const riseMs = 0.05;
/** After a host's commit, background records wait so many flush times for the next one. */
const backgroundWaitFlushes = 5;
const backgroundWaitMsMax = 100;

export interface Urgency {
  /** True if no host waits for the record, as with a copy made by repair. */
  readonly isBackground?: boolean;
  /** True if the record is part of work that frees space. */
  readonly isUpkeep?: boolean;
}

/**
 * On consumer flash and spinning disks, a flush takes milliseconds and holds up the whole disk. A
 * host's write that arrives meanwhile waits for it, and then for its own. So the log measures its
 * flushes. Where they are slow, records that no host waits for ride on a host's commit.
 */
export class CommitPace {
  /** About the time of a short commit on an idle disk. It falls at once, and rises slowly. */
  flushMs = 0;
  /** The queued records that hosts wait for. */
  #urgentCount = 0;
  #urgentCommitMs = Number.NEGATIVE_INFINITY;

  get isFlushSlow(): boolean {
    return this.flushMs >= slowFlushMs;
  }

  /** Call when a record enters (1) or leaves (-1) the log's queue. */
  countQueued(record: Urgency, sign: 1 | -1): void {
    if (isUrgent(record)) this.#urgentCount += sign;
  }

  /** Call with the time that a batch took to be written and flushed. */
  noteFlush(tookMs: number, batchBytes: number): void {
    const raisedMs = this.flushMs * (1 + riseShare) + riseMs;
    this.flushMs = Math.min(tookMs, batchBytes > timedBytesMax ? this.flushMs : raisedMs);
  }

  noteCommitted(records: readonly Urgency[], nowMs: number): void {
    if (records.some(isUrgent)) this.#urgentCommitMs = nowMs;
  }

  /** How long the next commit should wait for more records. It begins at 0 or less. */
  waitMs(nowMs: number): number {
    if (this.#urgentCount > 0 || !this.isFlushSlow) return 0;
    const waitMs = Math.min(backgroundWaitMsMax, backgroundWaitFlushes * this.flushMs);
    return this.#urgentCommitMs + waitMs - nowMs;
  }
}

export function isUrgent({ isBackground, isUpkeep }: Urgency): boolean {
  return isBackground !== true && isUpkeep !== true;
}
