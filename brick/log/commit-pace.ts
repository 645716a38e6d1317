import { type BrickNumber, KiB } from "../sizes.ts";
import { ExpectedRounds } from "./expected-rounds.ts";
import { SlotTransfer } from "./slot-transfer.ts";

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
/** Hosts' writes change their ways only once flushes have been slow for so many commits. */
const steadyCommits = 16;
/** Hosts' writes wait by flush times, but no sound disk's flush takes longer than this. */
const soundFlushMsMax = 20;
/** A commit waits while so much is being read, but only for so many flush times. */
const busyReadBytes = 64 * KiB;
const readWaitFlushes = 2;

export interface Urgency {
  /** True if no host waits for the record, as with a copy made by repair. */
  readonly isBackground?: boolean;
  /** True if the record is part of work that frees space. */
  readonly isUpkeep?: boolean;
}

/**
 * On consumer flash and spinning disks, a flush takes milliseconds and holds up the whole disk. A
 * host's write that arrives meanwhile waits for it, and then for its own. So the log measures its
 * flushes. Where they are slow, records that no host waits for ride on a host's commit, and
 * a commit waits for the rounds that gateways announce.
 */
export class CommitPace {
  /** About the time of a short commit on an idle disk. It falls at once, and rises slowly. */
  flushMs = 0;
  /** The bytes of chunks that the disk has yet to read. */
  readingBytes = 0;
  readonly transfer = new SlotTransfer();
  #slowCommitCount = 0;
  #readWaitSinceMs: number | null = null;
  readonly #rounds = new ExpectedRounds();
  /** The queued records that hosts wait for. */
  #urgentCount = 0;
  #urgentCommitMs = Number.NEGATIVE_INFINITY;

  get isFlushSlow(): boolean {
    return this.flushMs >= slowFlushMs;
  }

  /** The unit in which rounds of writes are timed. It is 0 unless flushes are steadily slow. */
  get slowFlushMs(): number {
    return this.#slowCommitCount >= steadyCommits ? Math.min(this.flushMs, soundFlushMsMax) : 0;
  }

  /** Call when a record enters (1) or leaves (-1) the log's queue. */
  countQueued(record: Urgency, sign: 1 | -1): void {
    if (isUrgent(record)) this.#urgentCount += sign;
  }

  /** Call with the time that a batch took to be written and flushed. */
  noteFlush(tookMs: number, batchBytes: number): void {
    const raisedMs = this.flushMs * (1 + riseShare) + riseMs;
    this.flushMs = Math.min(tookMs, batchBytes > timedBytesMax ? this.flushMs : raisedMs);
    this.#slowCommitCount = this.isFlushSlow ? this.#slowCommitCount + 1 : 0;
  }

  /** Call when all entries of a gateway's round have been appended to the log. */
  endRound(gateway: BrickNumber, isLast: boolean): void {
    this.#rounds.end(gateway, isLast);
    if (this.#urgentCount === 0) this.#rounds.expectNext();
  }

  /** Call when a commit has taken its records. If it has left some, their round needs another. */
  noteBegun(): void {
    this.#readWaitSinceMs = null;
    if (this.#urgentCount === 0) this.#rounds.expectNext();
  }

  noteCommitted(records: readonly Urgency[], nowMs: number): void {
    if (records.some(isUrgent)) this.#urgentCommitMs = nowMs;
  }

  /** How long the next commit should wait for more records. It begins at 0 or less. */
  waitMs(nowMs: number): number {
    if (this.#urgentCount > 0) {
      return Math.max(this.#rounds.waitMs(nowMs, this.slowFlushMs), this.#readWaitMs(nowMs));
    }
    if (!this.isFlushSlow) return 0;
    const waitMs = Math.min(backgroundWaitMsMax, backgroundWaitFlushes * this.flushMs);
    return this.#urgentCommitMs + waitMs - nowMs;
  }

  /**
   * A flush begins only when the disk has finished its reads. A batch that is formed after them
   * ends no later, and also has the writes that arrived meanwhile. That gains a tenth on used
   * bricks. A lone write has no others to expect, and neither has a round that has ended.
   */
  #readWaitMs(nowMs: number): number {
    if (this.readingBytes < busyReadBytes || this.#urgentCount < 2) return 0;
    if (this.#rounds.areAnnounced) return 0;
    this.#readWaitSinceMs ??= nowMs;
    return this.#readWaitSinceMs + readWaitFlushes * this.slowFlushMs - nowMs;
  }
}

export function isUrgent({ isBackground, isUpkeep }: Urgency): boolean {
  return isBackground !== true && isUpkeep !== true;
}
