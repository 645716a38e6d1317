import type { GrainKey } from "../../map/table/map-table-keys.ts";

/** The next survey after something could not be fetched, or an entry was missed. */
export const retryMs = 2000;
/** The same while the pinned brick is away or full: it only counts what the pinned brick lacks. */
export const awayLookMs = 300_000;

/** How much of a volume's data its pinned brick has and lacks, in one shard. */
export interface PinShare {
  readonly doneBytes: number;
  readonly leftBytes: number;
}

/**
 * Brings the pinned bricks of volumes up to date in one shard. As for repair, two kinds of walk
 * alternate: a survey counts what the pinned bricks lack, and the next walk has them fetch it. This
 * goes on until a survey finds nothing.
 */
export class PinWalk {
  /** The view, the volumes and the pinned bricks for which the present walk is made. */
  purpose = "";
  /** The walk goes on behind this key. */
  after: GrainKey | null = null;
  /** false: it is a survey. */
  isFetching = false;
  #surveyedPurpose = "";
  #resumeAtMs = 0;
  /** What the last survey found, by volume, and what was fetched since. */
  #shares = new Map<string, PinShare>();
  /** What the present survey has found so far. */
  #found = new Map<string, PinShare>();
  /** Volumes of which data were committed without their pinned bricks since the survey began. */
  #missed = new Set<string>();
  /** When these are to be looked for. */
  #missedDueMs = Number.POSITIVE_INFINITY;
  /** Pinned bricks that take data lack some. */
  #canFetch = false;
  /** Not everything could be fetched. */
  #failed = false;

  /** Begins a new survey if the purpose has changed. */
  setPurpose(purpose: string): void {
    if (this.purpose === purpose) return;
    this.purpose = purpose;
    this.#resumeAtMs = 0;
    this.#beginSurvey();
  }

  isDue(nowMs: number): boolean {
    return this.#resumeAtMs <= nowMs;
  }

  /** null: it is not known yet. */
  shareOf(volume: string): PinShare | null {
    if (this.#surveyedPurpose !== this.purpose) return null;
    return this.#shares.get(volume) ?? { doneBytes: 0, leftBytes: 0 };
  }

  /** Whether the pinned brick has everything of the volume that this shard maps. */
  isComplete(volume: string): boolean {
    return this.shareOf(volume)?.leftBytes === 0 && !this.#missed.has(volume);
  }

  /** Call this before the first page. */
  begin(): void {
    if (this.isFetching) return;
    this.#found = new Map();
    this.#missed = new Set();
    this.#missedDueMs = Number.POSITIVE_INFINITY;
    this.#canFetch = false;
  }

  /** Counts what a survey has found. */
  note(volume: string, bytes: number, isThere: boolean, isPinOpen: boolean): void {
    add(this.#found, volume, isThere ? bytes : 0, isThere ? 0 : bytes);
    if (!isThere && isPinOpen) this.#canFetch = true;
  }

  noteFetched(volumes: readonly string[], bytes: number, done: boolean): void {
    if (!done) this.#failed = true;
    else for (const volume of volumes) add(this.#shares, volume, bytes, -bytes);
  }

  /** An entry has committed whose data are not at the volume's pinned brick. */
  noteMissed(volume: string, isPinOpen: boolean, nowMs: number): void {
    this.#missed.add(volume);
    const dueMs = nowMs + (isPinOpen ? retryMs : awayLookMs);
    this.#missedDueMs = Math.min(this.#missedDueMs, dueMs);
    this.#resumeAtMs = Math.min(this.#resumeAtMs, this.#missedDueMs);
  }

  /** Call this when the walk has reached the end of the shard. */
  finish(nowMs: number): void {
    if (this.isFetching) {
      this.#resumeAtMs = this.#failed ? nowMs + retryMs : nowMs;
      this.#beginSurvey();
      return;
    }
    this.#shares = this.#found;
    this.#surveyedPurpose = this.purpose;
    this.after = null;
    if (this.#canFetch) {
      this.isFetching = true;
      this.#failed = false;
      return;
    }
    const isShort = [...this.#shares.values()].some(({ leftBytes }) => leftBytes > 0);
    const againMs = isShort ? nowMs + awayLookMs : Number.POSITIVE_INFINITY;
    // The survey may have passed the grains of entries that it missed.
    this.#resumeAtMs = Math.min(againMs, this.#missedDueMs);
  }

  #beginSurvey(): void {
    this.after = null;
    this.isFetching = false;
  }
}

function add(shares: Map<string, PinShare>, volume: string, done: number, left: number): void {
  const { doneBytes, leftBytes } = shares.get(volume) ?? { doneBytes: 0, leftBytes: 0 };
  shares.set(volume, { doneBytes: doneBytes + done, leftBytes: Math.max(0, leftBytes + left) });
}
