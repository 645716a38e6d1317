import { ShardWalk } from "../walk/shard-walk.ts";

/** While space is plentiful, a changed shard is scanned for partly dead chunks this often. */
const countEveryMs = 600_000;
/** The minimum interval between the starts of two walks. */
const walkEveryMsMin = 500;
/** The delay before the next scan after a chunk could not be split. */
const retryMs = 2000;
/** A scan starts when newly overwritten bytes reach this fraction of `headroomBytes`. */
const hiddenShare = 1 / 16;
/** A scan also starts when free space shrinks by this fraction, as more splits then pay off. */
const slackStepShare = 1 / 8;

/** The inputs that decide whether a walk is due. Sizes are in bytes. */
export interface SplitInputs {
  /** The fullest brick's free fraction after GC, and whether it is low enough to split chunks. */
  readonly slack: number;
  readonly isShort: boolean;
  /** The newest GC epoch whose mark phase has completed. */
  readonly marked: number;
  /** Bytes of live chunks that hosts have overwritten since the brick started, over all copies. */
  readonly hiddenByHostsBytes: number;
  /** The shard's share of the bytes that hosts can write before a sweep must free space. */
  readonly headroomBytes: number;
}

/** Counts a shard's hidden bytes (overwritten parts of live chunks), and decides when to rescan. */
export class SplitWalk extends ShardWalk {
  /** Whether at least one walk has completed. */
  isCounted = false;
  /** The inputs when the last walk began, or null before the first. */
  #begun: (SplitInputs & { readonly nowMs: number }) | null = null;
  readonly #inputs: () => SplitInputs;
  /** True if the shard has changed since the last scan began. */
  #isChanged = true;
  /** True if the last scan found partly overwritten chunks, even if it could not split them. */
  #hasFound = false;
  #hasFailed = false;
  /** The dead bytes in live chunks that the running scan has found and not yet freed. */
  #foundBytes = 0;
  /** An offset: adding the current `hiddenByHostsBytes` to it estimates the reclaimable bytes. */
  #baseBytes: number;

  /**
   * The previous primary may already have reclaimed most of `hiddenByHostsBytes`, so the estimate
   * is capped at `guessBytesMax` until the first scan has completed.
   */
  constructor(inputs: () => SplitInputs, hiddenByHostsBytes: number, guessBytesMax: number) {
    super();
    this.#inputs = inputs;
    this.#baseBytes = Math.min(0, guessBytesMax - hiddenByHostsBytes);
  }

  /**
   * Estimates the bytes that splits could free: the last count plus overwrites since. A scan can
   * take long, and a brick that underestimates its garbage would refuse writes that fit.
   */
  hiddenBytes(hiddenByHostsBytes: number): number {
    return Math.max(0, this.#baseBytes + hiddenByHostsBytes, this.isRunning ? this.#foundBytes : 0);
  }

  noteChange(): void {
    this.#isChanged = true;
  }

  override isDue(nowMs: number): boolean {
    const begun = this.#begun;
    if (this.isRunning || begun === null) return true;
    const passedMs = nowMs - begun.nowMs;
    if (passedMs < walkEveryMsMin || (!this.#isChanged && !this.#hasFound)) return false;
    const now = this.#inputs();
    // A GC mark phase drops deleted snapshots' records and shows which chunks are shared.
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

  override begin(nowMs: number): void {
    super.begin(nowMs);
    this.#begun = { ...this.#inputs(), nowMs };
    this.#isChanged = false;
    this.#hasFound = false;
    this.#hasFailed = false;
    this.#foundBytes = 0;
  }

  /** Records a grain with partly overwritten chunks, from which splits could free `bytes`. */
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

  override finish(nowMs: number): void {
    super.finish(nowMs);
    this.isCounted = true;
    // The other shards go first, even if this one is due again.
    this.rank = nowMs;
    this.#baseBytes = this.#foundBytes - this.#begun!.hiddenByHostsBytes;
  }

  override restart(): void {
    super.restart();
    this.#begun = null;
  }
}
