import type { GrainKey } from "../../map/table/map-table-keys.ts";

/** While space is plentiful, the hidden bytes of a changed shard are counted this often. */
const countEveryMs = 600_000;
/** The least time between the beginnings of two walks. */
const walkEveryMsMin = 500;
/** After a split has failed, the next walk begins this much later. */
const retryMs = 2000;
/** A walk begins when hosts have hidden this share of the shard's headroom since the last one. */
const hiddenShare = 1 / 16;
/** It also does when the slack has shrunk by this share, so that more chunks are due. */
const slackStepShare = 1 / 8;

/** What decides whether a walk is due. Sizes are in bytes. */
export interface SplitSight {
  readonly nowMs: number;
  /** The least slack of any brick, and whether chunks are split at that (split-rule.ts). */
  readonly slack: number;
  readonly isShort: boolean;
  /** The newest marked epoch of garbage collection. */
  readonly marked: number;
  /** What hosts have hidden in the shard since the brick's start, in all copies. */
  readonly hiddenByHostsBytes: number;
  /** The shard's part of what hosts may still write before a sweep has to return space. */
  readonly headroomBytes: number;
}

/** Decides when a shard led here is walked for hidden bytes, and keeps their count. */
export class SplitWalk {
  /** The walk goes on behind this key. */
  after: GrainKey | null = null;
  /** Whether any walk has come to its end. */
  isCounted = false;
  /** As it was when the last walk began; null: none has. */
  #begun: SplitSight | null = null;
  #isInFlight = false;
  /** An entry has committed since then. */
  #isChanged = true;
  /** The last walk met chunks with hidden bytes, whether they counted or not. */
  #hasFound = false;
  #hasFailed = false;
  /** Found and not freed by the walk in flight. */
  #foundBytes = 0;
  /** The count as of the last whole walk, less what was freed since and hosts had hidden before. */
  #baseBytes: number;

  /**
   * The last primary may have split most of what hosts have hidden so far. So until the first walk
   * has ended, at most `guessBytesMax` of that counts.
   */
  constructor(hiddenByHostsBytes: number, guessBytesMax: number) {
    this.#baseBytes = Math.min(0, guessBytesMax - hiddenByHostsBytes);
  }

  /**
   * The last count, with what hosts have hidden since. A walk may take long, and a brick that does
   * not know of its garbage would refuse writes that fit.
   */
  hiddenBytes(hiddenByHostsBytes: number): number {
    return Math.max(
      0,
      this.#baseBytes + hiddenByHostsBytes,
      this.#isInFlight ? this.#foundBytes : 0,
    );
  }

  noteChange(): void {
    this.#isChanged = true;
  }

  isDue(now: SplitSight): boolean {
    const begun = this.#begun;
    if (this.#isInFlight || begun === null) return true;
    const passedMs = now.nowMs - begun.nowMs;
    if (passedMs < walkEveryMsMin || (!this.#isChanged && !this.#hasFound)) return false;
    // Marks drop the records of deleted snapshots, and tell which chunks are shared.
    const isMarked = now.marked > begun.marked;
    if (!now.isShort) return passedMs >= countEveryMs && (this.#isChanged || isMarked);
    const hiddenBytes = now.hiddenByHostsBytes - begun.hiddenByHostsBytes;
    return (
      isMarked ||
      (this.#isChanged && hiddenBytes >= hiddenShare * now.headroomBytes) ||
      now.slack < begun.slack - slackStepShare * Math.abs(begun.slack) ||
      passedMs >= (this.#hasFailed ? retryMs : countEveryMs)
    );
  }

  /** Call this before each page. */
  begin(now: SplitSight): void {
    if (this.#isInFlight) return;
    this.#isInFlight = true;
    this.#begun = now;
    this.#isChanged = false;
    this.#hasFound = false;
    this.#hasFailed = false;
    this.#foundBytes = 0;
  }

  /** A grain has chunks with hidden bytes, of which so many can be freed. */
  noteFound(bytes: number): void {
    this.#hasFound = true;
    this.#foundBytes += bytes;
  }

  noteFreed(bytes: number): void {
    this.#foundBytes -= bytes;
    this.#baseBytes -= bytes;
  }

  noteFailure(): void {
    this.#hasFailed = true;
  }

  /** A page is done. The walk goes on behind `next`; null: it has ended. */
  advance(next: GrainKey | null): void {
    this.after = next;
    if (next !== null) return;
    this.#isInFlight = false;
    this.isCounted = true;
    this.#baseBytes = this.#foundBytes - this.#begun!.hiddenByHostsBytes;
  }

  /** A page was left unfinished. */
  restart(): void {
    this.after = null;
    this.#isInFlight = false;
    this.#begun = null;
  }
}
