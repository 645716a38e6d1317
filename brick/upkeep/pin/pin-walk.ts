import type { GrainKey } from "../../map/table/map-table-keys.ts";

/** The delay before the next scan if a fetch failed, or a write missed the pinned brick. */
export const retryMs = 2000;
/** The scan interval while the pinned brick is down or full. Missing chunks are only counted. */
export const downScanMs = 300_000;

/** How much of a volume's data its pinned brick has and lacks, in one shard. */
export interface PinShare {
  readonly doneBytes: number;
  readonly leftBytes: number;
}

/**
 * The state of catching up one shard's pinned copies. As in repair, two passes alternate: a scan
 * counts the chunks that the pinned bricks lack, and a fetch pass copies them there. This repeats
 * until a scan finds nothing.
 */
export class PinWalk {
  /** Identifies the view, volumes and pinned bricks that the current walk applies to. */
  purpose = "";
  /** The last map key that was processed. The pass over the shard resumes after it. */
  after: GrainKey | null = null;
  /** True during the fetch pass, false during the scan. */
  isFetching = false;
  #scannedPurpose = "";
  #resumeAtMs = 0;
  /** Each volume's present and missing bytes at the last scan, updated as chunks are fetched. */
  #shares = new Map<string, PinShare>();
  /** Each volume's present and missing bytes, as counted so far by the running scan. */
  #found = new Map<string, PinShare>();
  /** Volumes with writes that committed without their pinned brick since the scan began. */
  #missed = new Set<string>();
  /** When to rescan for chunks of writes that skipped their pinned brick. */
  #missedDueMs = Number.POSITIVE_INFINITY;
  /** The scan found chunks missing on a pinned brick that can accept data. */
  #canFetch = false;
  /** True if a chunk could not be copied during the current fetch pass. */
  #failed = false;

  /** Starts a new scan if its inputs (view, volumes, pinned bricks) have changed. */
  setPurpose(purpose: string): void {
    if (this.purpose === purpose) return;
    this.purpose = purpose;
    this.#resumeAtMs = 0;
    this.#beginScan();
  }

  isDue(nowMs: number): boolean {
    return this.#resumeAtMs <= nowMs;
  }

  /** The volume's progress in this shard, or null if no scan has finished yet. */
  shareOf(volume: string): PinShare | null {
    if (this.#scannedPurpose !== this.purpose) return null;
    return this.#shares.get(volume) ?? { doneBytes: 0, leftBytes: 0 };
  }

  /** Whether the pinned brick has all of the volume's chunks that this shard references. */
  isComplete(volume: string): boolean {
    return this.shareOf(volume)?.leftBytes === 0 && !this.#missed.has(volume);
  }

  /** Starts a pass over the shard. Call it before processing the first page of map records. */
  begin(): void {
    if (this.isFetching) return;
    this.#found = new Map();
    this.#missed = new Set();
    this.#missedDueMs = Number.POSITIVE_INFINITY;
    this.#canFetch = false;
  }

  /** Counts a chunk that the scan found on the pinned brick, or missing from it. */
  note(volume: string, bytes: number, isThere: boolean, isPinOpen: boolean): void {
    add(this.#found, volume, isThere ? bytes : 0, isThere ? 0 : bytes);
    if (!isThere && isPinOpen) this.#canFetch = true;
  }

  noteFetched(volumes: readonly string[], bytes: number, done: boolean): void {
    if (!done) this.#failed = true;
    else for (const volume of volumes) add(this.#shares, volume, bytes, -bytes);
  }

  /** Records that a write committed without a copy on the volume's pinned brick. */
  noteMissed(volume: string, isPinOpen: boolean, nowMs: number): void {
    this.#missed.add(volume);
    const dueMs = nowMs + (isPinOpen ? retryMs : downScanMs);
    this.#missedDueMs = Math.min(this.#missedDueMs, dueMs);
    this.#resumeAtMs = Math.min(this.#resumeAtMs, this.#missedDueMs);
  }

  /** Call this when the walk has reached the end of the shard. */
  finish(nowMs: number): void {
    if (this.isFetching) {
      this.#resumeAtMs = this.#failed ? nowMs + retryMs : nowMs;
      this.#beginScan();
      return;
    }
    this.#shares = this.#found;
    this.#scannedPurpose = this.purpose;
    this.after = null;
    if (this.#canFetch) {
      this.isFetching = true;
      this.#failed = false;
      return;
    }
    const isShort = [...this.#shares.values()].some(({ leftBytes }) => leftBytes > 0);
    const againMs = isShort ? nowMs + downScanMs : Number.POSITIVE_INFINITY;
    // Also rescan for writes that skipped the pinned brick: this scan may have missed them.
    this.#resumeAtMs = Math.min(againMs, this.#missedDueMs);
  }

  #beginScan(): void {
    this.after = null;
    this.isFetching = false;
  }
}

function add(shares: Map<string, PinShare>, volume: string, done: number, left: number): void {
  const { doneBytes, leftBytes } = shares.get(volume) ?? { doneBytes: 0, leftBytes: 0 };
  shares.set(volume, { doneBytes: doneBytes + done, leftBytes: Math.max(0, leftBytes + left) });
}
