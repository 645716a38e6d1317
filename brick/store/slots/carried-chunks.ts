import { isIntact } from "../../chunk/fragment.ts";
import { type RecordChunk, recordType } from "../../log/batch-format.ts";
import type { RecordLocation } from "../../log/log.ts";
import { runSlots, slotBytes } from "../../log/slot-table.ts";
import type { Clock, TimerHandle } from "../../platform/platform.ts";
import { type ChunkIndex, keyName } from "../index/chunk-index.ts";
import { type ChunkEntry, chunkEntry, entryAt, isSameLocation } from "../index/store-keys.ts";
import type { SliceReads } from "../reads/slice-reads.ts";
import type { SlotWriter } from "./slot-writer.ts";

/** Chunks wait in memory until they fill a run of slots, or for this long. */
const waitMsMax = 1000;
/** While so many chunks are on their way to slots, further ones are left to the cleaner. */
const movingChunksMax = 2 * runSlots;

interface CarriedChunksDeps {
  readonly clock: Clock;
  readonly index: ChunkIndex;
  readonly writer: SlotWriter;
  readonly slices: SliceReads;
}

interface Carried {
  readonly chunk: RecordChunk;
  readonly bytes: Buffer;
  /** Where the log has the chunk. */
  readonly location: RecordLocation;
}

/**
 * A large chunk that a map entry carries is durable in the log, together with its entry. But it
 * lacks what a put gives it: an outboard, and a slot if it has 64 KiB. It gets both soon after its
 * commit, from the bytes in memory. No host waits for that, and if it never happens, the first
 * small read makes the outboard, and the cleaner moves the chunk.
 */
export class CarriedChunks {
  readonly #deps: CarriedChunksDeps;
  #waiting: Carried[] = [];
  #movingCount = 0;
  #timer: TimerHandle | null = null;
  #isClosed = false;

  constructor(deps: CarriedChunksDeps) {
    this.#deps = deps;
  }

  /** Call when the record is durable and indexed. The chunk's bytes are copied. */
  add(chunk: RecordChunk, parts: readonly Buffer[], record: RecordLocation): void {
    if (this.#isClosed || this.#waiting.length + this.#movingCount >= movingChunksMax) return;
    const { offsetBytes, lengthBytes } = chunk;
    const bytes = Buffer.concat(parts).subarray(offsetBytes, offsetBytes + lengthBytes);
    const count = this.#waiting.push({ chunk, bytes, location: chunkEntry(chunk, record) });
    if (count !== 1 && count !== runSlots) return;
    this.#timer?.cancel();
    this.#timer = this.#deps.clock.after(count === runSlots ? 0 : waitMsMax, () => this.#settle());
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  #settle(): void {
    const { slices } = this.#deps;
    this.#timer = null;
    for (const carried of this.#waiting.splice(0)) {
      const { chunk, bytes, location } = carried;
      // Block checks vouch for bytes, so those must match the key. The scrub finds any that do not.
      if (this.#entryNow(carried) === null || !isIntact(chunk.key, bytes, slices)) continue;
      if (chunk.lengthBytes === slotBytes) this.#move(carried);
      else slices.noteStored(chunk.key, location);
    }
  }

  /** As with the cleaner's copies, the index points to the slot only once that is durable. */
  #move(carried: Carried): void {
    const { index, writer, slices } = this.#deps;
    const { key } = carried.chunk;
    this.#movingCount += 1;
    writer.append({
      type: recordType.chunk,
      parts: [carried.bytes],
      bodyBytes: slotBytes,
      chunk: { ...carried.chunk, offsetBytes: 0 },
      claim: "ordinary",
      stream: 0,
      isBackground: true,
      needsSlot: true,
      done: (slot) => {
        this.#movingCount -= 1;
        const now = this.#entryNow(carried);
        if (now === null) return;
        const { owner, gcEpoch } = now;
        if (slot !== null) index.set(keyName(key), { ...entryAt(slot), owner, gcEpoch }, now);
        slices.noteStored(key, slot ?? now);
      },
    });
  }

  /** Null if the chunk was a duplicate, or has since been dropped, moved or found damaged. */
  #entryNow({ chunk, location }: Carried): ChunkEntry | null {
    const now = this.#deps.index.find(chunk.key);
    return isSameLocation(now, location) && !now!.damaged ? now : null;
  }
}
