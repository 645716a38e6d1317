import type { ClusterState } from "../../cluster/cluster-state.ts";
import { paceOf, reserveBytesOf } from "../../cluster/space/brick-space.ts";
import { MiB } from "../../sizes.ts";

/**
 * The volumes of a gateway share one window of chunks that are being stored. Further chunks wait
 * here, and the volume that has the least in the window goes first. The window has two limits.
 *
 * Time: puts that queue for a full link or disk would time out, and be repeated on other bricks. A
 * chunk that waits here has no timer yet. So the window holds what was stored in a short time.
 *
 * Space: a brick takes a chunk for live data from the moment it is stored, but the data that it
 * replaces are garbage only once all its copies are stored and the map names it. Throttled bricks
 * that each took some copies of many chunks would look full, and refuse the other copies. So while
 * a brick is short of space, a gateway stores only a few chunks at a time.
 */

/** Several commits of a spinning disk, and a small part of a put's timeout. */
const windowMs = 300;
const windowBytesMin = 8 * MiB;
const windowBytesMax = 64 * MiB;
/** The window's share of a brick's reserve. Overwrites may use about a fifth of the reserve. */
const reserveShare = 1 / 16;

/** Cached by the state's immutable `bricks` table, because every stored chunk needs it. */
const sizes = new WeakMap<ClusterState["bricks"], number>();

function spaceBytesOf({ bricks }: ClusterState): number {
  let bytes = sizes.get(bricks);
  if (bytes === undefined) {
    const short = Object.values(bricks).filter((it) => paceOf(it) !== "free");
    bytes = reserveShare * Math.min(...short.map(reserveBytesOf));
    sizes.set(bricks, bytes);
  }
  return bytes;
}

interface WindowChunk {
  readonly lengthBytes: number;
  readonly origin: { readonly branch: number };
  readonly runKey: Buffer | null;
}

/** One volume's part of the window. */
interface Share<Chunk> {
  readonly waiting: Set<Chunk>;
  /** Waiting or being stored. Bytes would not tell, since a chunk from a recipe sends none. */
  chunkCount: number;
  storingBytes: number;
  /** The run of the chunk that entered last. */
  runKey: Buffer | null;
}

export class StoreWindow<Chunk extends WindowChunk> {
  /** By branch, for the volumes that have chunks here. */
  readonly #shares = new Map<number, Share<Chunk>>();
  #storingBytes = 0;
  #waitingCount = 0;
  /** The bytes that have left the window. They fade, so the sum is their rate times `windowMs`. */
  #recentBytes = 0;
  #fadedMs = 0;

  /** Adds a chunk. It has to wait unless there is room, or it `isExempt`. */
  enter(state: ClusterState, nowMs: number, chunk: Chunk, isExempt: boolean): void {
    this.#fade(nowMs);
    const share = this.#shares.getOrInsertComputed(chunk.origin.branch, () => ({
      waiting: new Set(),
      chunkCount: 0,
      storingBytes: 0,
      runKey: null,
    }));
    share.chunkCount += 1;
    const hasRoom = share.waiting.size === 0 && this.#hasRoom(state, share, chunk);
    if (hasRoom || isExempt) this.#begin(share, chunk);
    else {
      share.waiting.add(chunk);
      this.#waitingCount += 1;
    }
  }

  leave(chunk: Chunk): void {
    const share = this.#shares.get(chunk.origin.branch)!;
    if (share.waiting.delete(chunk)) this.#waitingCount -= 1;
    else {
      share.storingBytes -= chunk.lengthBytes;
      this.#storingBytes -= chunk.lengthBytes;
      this.#recentBytes += chunk.lengthBytes;
    }
    share.chunkCount -= 1;
    if (share.chunkCount === 0) this.#shares.delete(chunk.origin.branch);
  }

  isWaiting(chunk: Chunk): boolean {
    return this.#shares.get(chunk.origin.branch)?.waiting.has(chunk) === true;
  }

  /** Yields the waiting chunks that may be stored now. Those of one volume keep their order. */
  *admit(state: ClusterState, nowMs: number): Generator<Chunk> {
    this.#fade(nowMs);
    while (this.#waitingCount > 0) {
      const [branch, share] = this.#nextShare();
      const [first] = share.waiting;
      if (!this.#hasRoom(state, share, first!)) return;
      // Among equal shares, this one is the last next time.
      this.#shares.delete(branch);
      this.#shares.set(branch, share);
      for (const chunk of share.waiting) {
        const goesOn = isSameRun(share, chunk) && this.#hasRoom(state, share, chunk);
        if (chunk !== first && !goesOn) break;
        share.waiting.delete(chunk);
        this.#waitingCount -= 1;
        this.#begin(share, chunk);
        yield chunk;
      }
    }
  }

  #nextShare(): [branch: number, Share<Chunk>] {
    return this.#shares
      .entries()
      .filter(([, { waiting }]) => waiting.size > 0)
      .reduce((best, other) => (other[1].storingBytes < best[1].storingBytes ? other : best));
  }

  #hasRoom(state: ClusterState, share: Share<Chunk>, chunk: Chunk): boolean {
    if (this.#storingBytes > spaceBytesOf(state)) return false;
    // Other volumes' chunks may be stuck at a frozen brick, so each volume is sure of a part.
    const assuredBytes = windowBytesMin / this.#shares.size;
    if (share.storingBytes < assuredBytes || isSameRun(share, chunk)) return true;
    const timeBytes = Math.min(windowBytesMax, Math.max(windowBytesMin, this.#recentBytes));
    return this.#storingBytes < timeBytes;
  }

  #begin(share: Share<Chunk>, { lengthBytes, runKey }: Chunk): void {
    share.runKey = runKey;
    share.storingBytes += lengthBytes;
    this.#storingBytes += lengthBytes;
  }

  #fade(nowMs: number): void {
    this.#recentBytes *= Math.exp(Math.min(0, this.#fadedMs - nowMs) / windowMs);
    this.#fadedMs = nowMs;
  }
}

/** A run is not split, so that it shares one message, and one write to the disk. */
function isSameRun(share: Share<unknown>, { runKey }: WindowChunk): boolean {
  return runKey !== null && runKey === share.runKey;
}
