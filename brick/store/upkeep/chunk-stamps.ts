import { KiB, sectorBytes } from "../../sizes.ts";
import { type StampLocation, Stamps } from "./stamps.ts";

/**
 * Detects chunks that several grains reference, as after a copy between volumes or a write of equal
 * data. Splitting such a chunk frees nothing, and even costs space. No map record shows the
 * sharing, but a brick that stores the chunk gets two GC marks for it in one GC epoch. So the brick
 * also records when each chunk was last found shared. This is only a heuristic.
 *
 * A chunk is also marked twice in the epoch in which it is written, or in which its shard changes
 * primary. So it counts as shared only after two marks in each of two consecutive epochs.
 */

/** Sharing is tracked per 16 KiB of log (32 MiB per TiB), so neighbours may look shared too. */
const sharedSlotBytes = 16 * KiB;
/** Sharing is not tracked for chunks up to this length, which are hardly ever split. */
const untrackedBytesMax = 4 * KiB;

export function mayBeShared(chunkSectors: number): boolean {
  return chunkSectors * sectorBytes > untrackedBytesMax;
}

type StampedChunk = StampLocation & { readonly lengthBytes: number };

export class ChunkStamps extends Stamps {
  /** The last GC epoch in which each chunk was marked twice. */
  readonly #twice: Stamps;
  readonly #shared: Stamps;

  constructor(segmentBytes: number, slotBytes: number) {
    super(segmentBytes, slotBytes);
    this.#twice = new Stamps(segmentBytes, sharedSlotBytes);
    this.#shared = new Stamps(segmentBytes, sharedSlotBytes);
  }

  /** Notes that a current (not snapshot) map record references the chunk. Call before `stamp`. */
  noteNamed(chunk: StampedChunk): void {
    if (chunk.lengthBytes <= untrackedBytesMax || this.epochOf(chunk) !== this.newestEpoch) return;
    if (this.#twice.epochOf(chunk) === this.newestEpoch - 1) this.#shared.stamp(chunk);
    this.#twice.stamp(chunk);
  }

  noteShared(chunk: StampedChunk): void {
    if (chunk.lengthBytes > untrackedBytesMax) this.#shared.stamp(chunk);
  }

  isShared(chunk: StampedChunk): boolean {
    return chunk.lengthBytes > untrackedBytesMax && this.#shared.epochOf(chunk) !== null;
  }

  override get memoryBytes(): number {
    return super.memoryBytes + this.#twice.memoryBytes + this.#shared.memoryBytes;
  }

  override advanceTo(epoch: number): void {
    super.advanceTo(epoch);
    this.#twice.advanceTo(epoch);
    this.#shared.advanceTo(epoch);
  }

  override copy(from: StampedChunk, to: StampLocation): void {
    super.copy(from, to);
    if (from.lengthBytes <= untrackedBytesMax) return;
    this.#twice.copy(from, to);
    this.#shared.copy(from, to);
  }

  override forget(segment: number): void {
    super.forget(segment);
    this.#twice.forget(segment);
    this.#shared.forget(segment);
  }
}
