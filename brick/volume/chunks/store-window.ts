import type { ClusterState } from "../../cluster/cluster-state.ts";
import { paceOf, reserveBytesOf } from "../../cluster/space/brick-space.ts";

/**
 * A brick takes a chunk for live data from the moment it is stored, but the data that it replaces
 * are garbage only once all its copies are stored and the map names it. Throttled bricks that each
 * took some copies of many chunks would look full, and refuse the other copies. So while a brick is
 * short of space, a gateway stores only a few chunks at a time, and the others wait in order.
 */

/** The window's share of a brick's reserve. Overwrites may use about a fifth of the reserve. */
const reserveShare = 1 / 16;

/** Cached by the state's immutable `bricks` table, because every stored chunk needs it. */
const sizes = new WeakMap<ClusterState["bricks"], number>();

function windowBytesOf({ bricks }: ClusterState): number {
  let bytes = sizes.get(bricks);
  if (bytes === undefined) {
    const short = Object.values(bricks).filter((it) => paceOf(it) !== "free");
    bytes = reserveShare * Math.min(...short.map(reserveBytesOf));
    sizes.set(bricks, bytes);
  }
  return bytes;
}

export class StoreWindow<Chunk extends { readonly lengthBytes: number }> {
  readonly #waiting = new Set<Chunk>();
  #storingBytes = 0;

  /** Adds a chunk. It has to wait unless there is room, or it `isExempt`. */
  enter(state: ClusterState, chunk: Chunk, isExempt: boolean): void {
    const hasRoom = this.#waiting.size === 0 && this.#storingBytes <= windowBytesOf(state);
    if (hasRoom || isExempt) this.#storingBytes += chunk.lengthBytes;
    else this.#waiting.add(chunk);
  }

  leave(chunk: Chunk): void {
    if (!this.#waiting.delete(chunk)) this.#storingBytes -= chunk.lengthBytes;
  }

  isWaiting(chunk: Chunk): boolean {
    return this.#waiting.has(chunk);
  }

  /** Yields the waiting chunks that may be stored now, oldest first. */
  *admit(state: ClusterState): Generator<Chunk> {
    for (const chunk of this.#waiting) {
      if (this.#storingBytes > windowBytesOf(state)) return;
      this.#waiting.delete(chunk);
      this.#storingBytes += chunk.lengthBytes;
      yield chunk;
    }
  }
}
