import { ShardWalk } from "../walk/shard-walk.ts";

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
export class PinWalk extends ShardWalk {
  /** True during the fetch pass, false during the scan. */
  isFetching = false;
  #isScanned = false;
  /** Each volume's present and missing bytes at the last scan, updated as chunks are fetched. */
  #shares = new Map<string, PinShare>();
  /** Each volume's present and missing bytes, as counted so far by the running scan. */
  #found = new Map<string, PinShare>();
  /** Volumes with writes that committed without their pinned brick since the scan began. */
  #missed = new Set<string>();
  /** Volumes with such writes that no finished scan has counted. */
  #uncounted = new Set<string>();
  /** The scan found chunks missing on a pinned brick that can accept data. */
  #canFetch = false;
  /** True if a chunk could not be copied during the current fetch pass. */
  #failed = false;

  override restart(): void {
    super.restart();
    this.isFetching = false;
    this.#isScanned = false;
  }

  /** The volume's progress in this shard, or null if no scan has finished yet. */
  shareOf(volume: string): PinShare | null {
    if (!this.#isScanned) return null;
    return this.#shares.get(volume) ?? { doneBytes: 0, leftBytes: 0 };
  }

  /** Whether the pinned brick has all of the volume's chunks that this shard references. */
  isComplete(volume: string): boolean {
    return this.shareOf(volume)?.leftBytes === 0 && !this.#uncounted.has(volume);
  }

  override begin(nowMs: number): void {
    super.begin(nowMs);
    if (this.isFetching) return;
    this.#found = new Map();
    this.#missed = new Set();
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
    this.#uncounted.add(volume);
    this.repeatBy(nowMs + (isPinOpen ? retryMs : downScanMs));
  }

  override finish(nowMs: number): void {
    super.finish(nowMs);
    if (this.isFetching) {
      this.repeatBy(this.#failed ? nowMs + retryMs : nowMs);
      this.isFetching = false;
      return;
    }
    this.#shares = this.#found;
    this.#uncounted = new Set(this.#missed);
    this.#isScanned = true;
    this.isFetching = this.#canFetch;
    this.#failed = false;
    const isShort = [...this.#shares.values()].some(({ leftBytes }) => leftBytes > 0);
    if (isShort) this.repeatBy(this.isFetching ? nowMs : nowMs + downScanMs);
  }
}

function add(shares: Map<string, PinShare>, volume: string, done: number, left: number): void {
  const { doneBytes, leftBytes } = shares.get(volume) ?? { doneBytes: 0, leftBytes: 0 };
  shares.set(volume, { doneBytes: doneBytes + done, leftBytes: Math.max(0, leftBytes + left) });
}
