import { assert } from "../../assert.ts";
import { LinkedSet, type ListNode } from "../../memory/linked-set.ts";

/**
 * Streams consume prefetched chunks within milliseconds, so chunks older than this may be evicted.
 * Newer ones may not, or too many streams would just evict each other's chunks.
 */
export const aheadStaleMs = 1000;

/** Prefetched bytes that count against the budget until they are used or evicted. */
export interface PrefetchedChunk {
  readonly lengthBytes: number;
  readonly sinceMs: number;
  /** Evicts the chunk and frees its memory at once. */
  giveUp(): void;
}

/** Bounds the bytes that one brick fetches ahead, over all its volumes. */
export class ReadAheadBudget {
  readonly #bytesMax: number;
  /** The prefetched chunks that count against the budget, the oldest first. */
  readonly #guests = new LinkedSet<PrefetchedChunk>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Whether this many bytes fit, after evicting stale chunks as needed. */
  hasSpace(lengthBytes: number, nowMs: number): boolean {
    while (this.#bytes + lengthBytes > this.#bytesMax) {
      const oldest = this.#guests.first;
      if (oldest === null || nowMs - oldest.sinceMs < aheadStaleMs) return false;
      oldest.giveUp();
      assert(this.#guests.first !== oldest, "what was given up stays in the space");
    }
    return true;
  }

  enter(guest: PrefetchedChunk): ListNode<PrefetchedChunk> {
    this.#bytes += guest.lengthBytes;
    assert(this.#bytes <= this.#bytesMax, "more is fetched ahead than there is space for");
    return this.#guests.enter(guest);
  }

  leave(listNode: ListNode<PrefetchedChunk>): void {
    const wasIn = this.#guests.leave(listNode);
    assert(wasIn, "it has left the space before");
    this.#bytes -= listNode.value.lengthBytes;
  }
}
