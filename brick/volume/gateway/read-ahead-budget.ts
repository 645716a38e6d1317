import { assert } from "../../assert.ts";
import { LinkedSet, type ListNode } from "../../memory/linked-set.ts";

/**
 * A stream asks for chunks that were fetched ahead within milliseconds. Chunks older than this make
 * space for others. Newer ones do not: too many streams would only push out each other's chunks.
 */
export const aheadStaleMs = 1000;

/** Bytes that count towards the budget until they are used, or given up for others. */
export interface AheadGuest {
  readonly lengthBytes: number;
  readonly sinceMs: number;
  /** Frees the bytes at once. */
  giveUp(): void;
}

/** Bounds the bytes that one brick fetches ahead, over all its volumes. */
export class ReadAheadBudget {
  readonly #bytesMax: number;
  /** The oldest first. */
  readonly #guests = new LinkedSet<AheadGuest>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Whether there is space for so many bytes, when those are given up whose time is over. */
  hasSpace(lengthBytes: number, nowMs: number): boolean {
    while (this.#bytes + lengthBytes > this.#bytesMax) {
      const oldest = this.#guests.first;
      if (oldest === null || nowMs - oldest.sinceMs < aheadStaleMs) return false;
      oldest.giveUp();
      assert(this.#guests.first !== oldest, "what was given up stays in the space");
    }
    return true;
  }

  enter(guest: AheadGuest): ListNode<AheadGuest> {
    this.#bytes += guest.lengthBytes;
    assert(this.#bytes <= this.#bytesMax, "more is fetched ahead than there is space for");
    return this.#guests.enter(guest);
  }

  leave(listNode: ListNode<AheadGuest>): void {
    const wasIn = this.#guests.leave(listNode);
    assert(wasIn, "it has left the space before");
    this.#bytes -= listNode.value.lengthBytes;
  }
}
