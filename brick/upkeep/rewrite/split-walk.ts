import type { GrainKey } from "../../map/table/map-table-keys.ts";

/** While space is plentiful, the hidden bytes of a changed shard are counted this often. */
const countEveryMs = 600_000;
/** The minimum interval between the starts of two walks. */
const walkEveryMsMin = 500;
/** After a split has failed, the next walk begins this much later. */
const retryMs = 2000;
/** A walk starts when new hidden bytes reach this fraction of the shard's headroom. */
const hiddenShare = 1 / 16;
/** A walk also starts when the slack shrinks by this fraction, which makes more splits due. */
const slackStepShare = 1 / 8;

/** The inputs that decide whether a walk is due. Sizes are in bytes. */
export interface SplitInputs {
  readonly nowMs: number;
  /** The lowest slack of any brick, and whether it is low enough to split (split-rule.ts). */
  readonly slack: number;
  readonly isShort: boolean;
  /** The newest marked epoch of garbage collection. */
  readonly marked: number;
  /** Bytes hidden by host overwrites in the shard since the brick started, over all copies. */
  readonly hiddenByHostsBytes: number;
  /** The shard's share of the bytes that hosts can write before a sweep must free space. */
  readonly headroomBytes: number;
}

/** Decides when a shard led here is walked for hidden bytes, and keeps their count. */
export class SplitWalk {
  /** The key after which the walk continues. */
  after: GrainKey | null = null;
  /** Whether at least one walk has completed. */
  isCounted = false;
  /** The inputs when the last walk began, or null before the first. */
  #begun: SplitInputs | null = null;
  #isInFlight = false;
  /** An entry has committed since the last walk began. */
  #isChanged = true;
  /** The last walk found chunks with hidden bytes, even if it could not free them. */
  #hasFound = false;
  #hasFailed = false;
  /** Hidden bytes that the walk in progress has found and not freed. */
  #foundBytes = 0;
  /** The last full count, less bytes freed since and `hiddenByHostsBytes` at that walk's start. */
  #baseBytes: number;

  /**
   * The previous primary may already have split most of `hiddenByHostsBytes`, so at most
   * `guessBytesMax` of it counts until the first walk has completed.
   */
  constructor(hiddenByHostsBytes: number, guessBytesMax: number) {
    this.#baseBytes = Math.min(0, guessBytesMax - hiddenByHostsBytes);
  }

  /**
   * The last count plus the bytes hidden since. A walk can take long, and a brick that
   * underestimates its garbage would refuse writes that fit.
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

  isDue(now: SplitInputs): boolean {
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
  begin(now: SplitInputs): void {
    if (this.#isInFlight) return;
    this.#isInFlight = true;
    this.#begun = now;
    this.#isChanged = false;
    this.#hasFound = false;
    this.#hasFailed = false;
    this.#foundBytes = 0;
  }

  /** Records a grain with hidden bytes, of which `bytes` can be freed. */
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

  /** Finishes a page. The walk continues after `next`, or is complete if `next` is null. */
  advance(next: GrainKey | null): void {
    this.after = next;
    if (next !== null) return;
    this.#isInFlight = false;
    this.isCounted = true;
    this.#baseBytes = this.#foundBytes - this.#begun!.hiddenByHostsBytes;
  }

  /** Abandons the walk after an unfinished page. The next walk starts from the beginning. */
  restart(): void {
    this.after = null;
    this.#isInFlight = false;
    this.#begun = null;
  }
}
