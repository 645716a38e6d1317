import { assert } from "../../assert.ts";

/**
 * The log bytes covered by one stamp (GC mark). Two chunks never begin in the same slot, since a
 * record is a header and at least a sector. With little memory, slots are longer: small chunks then
 * share one, and stay protected as long as the most recently protected of them.
 */
export const slotBytes = 512;
/** The most log bytes that share one GC mark. More would keep too much garbage alive. */
export const slotBytesMax = 4096;
/** A stamp (a two-bit GC mark) distinguishes the current GC epoch and the two before it. */
export const epochsKept = 3;
const slotsPerByte = 4;

/** The fewest log bytes per GC mark with which all the brick's marks fit `memoryBytesMax`. */
export function slotBytesFor(capacityBytes: number, memoryBytesMax: number): number {
  let bytes = slotBytes;
  while (bytes < slotBytesMax && capacityBytes / bytes / slotsPerByte > memoryBytesMax) bytes *= 2;
  return bytes;
}

/** A chunk's location. The segment's epoch distinguishes reuses of the same offset. */
export interface StampLocation {
  readonly segment: number;
  readonly epoch: number;
  readonly offsetBytes: number;
}

/** The GC marks of one segment, two bits each: 0 for none, else 1 + (GC epoch modulo 3). */
interface Page {
  readonly segmentEpoch: number;
  /** The garbage-collection epoch that the bits refer to. */
  atEpoch: number;
  readonly bits: Uint8Array;
}

/**
 * Remembers in which garbage-collection epoch each chunk was last protected: by a write, by a put
 * of the same bytes, or by a shard's mark. The stamps exist only in memory and take at most 1/2048
 * of the log's size. After a restart there are none, so the brick may not sweep
 * (docs/internals/garbage.md).
 *
 * New stamps get the newest epoch that this brick has heard of, from the cluster state or from a
 * peer that knew it earlier. So a brick whose state lags never stamps a chunk too old.
 */
export class Stamps {
  readonly #segmentBytes: number;
  readonly #slotBytes: number;
  readonly #pages = new Map<number, Page>();
  #clock = 0;

  /** `ofSlotBytes` is how many log bytes share one GC mark; see `slotBytesFor`. */
  constructor(segmentBytes: number, ofSlotBytes = slotBytes) {
    this.#segmentBytes = segmentBytes;
    this.#slotBytes = ofSlotBytes;
  }

  get newestEpoch(): number {
    return this.#clock;
  }

  get memoryBytes(): number {
    return this.#pages.size * this.#pageBytes;
  }

  /** Adopts a newer GC epoch, learned from a peer or the cluster state, for all new marks. */
  advanceTo(epoch: number): void {
    this.#clock = Math.max(this.#clock, epoch);
  }

  stamp(location: StampLocation): void {
    this.#setStamp(location, this.#clock);
  }

  /** Carries a chunk's GC mark over to the location of its copy. */
  copy(from: StampLocation, to: StampLocation): void {
    const epoch = this.epochOf(from);
    // The target may share its GC mark with a newly written chunk, so never make the mark older.
    if (epoch !== null && !this.isProtectedSince(epoch, to)) this.#setStamp(to, epoch);
  }

  /** The GC epoch in which the chunk was last marked, or null if not in the last `epochsKept`. */
  epochOf({ segment, epoch, offsetBytes }: StampLocation): number | null {
    const page = this.#pages.get(segment);
    if (page === undefined || page.segmentEpoch !== epoch) return null;
    this.#expireOld(page);
    const slot = Math.floor(offsetBytes / this.#slotBytes);
    const value = (page.bits[slot >> 2]! >> (2 * (slot & 3))) & 3;
    if (value === 0) return null;
    for (let back = 0; back < epochsKept; back += 1) {
      if (stampOf(this.#clock - back) === value) return this.#clock - back;
    }
    return null;
  }

  /** Whether the chunk was protected in this epoch or later. */
  isProtectedSince(epoch: number, location: StampLocation): boolean {
    const last = this.epochOf(location);
    return last !== null && last >= epoch;
  }

  /** Whether any chunk that begins in this part of the segment was protected since the epoch. */
  hasProtectedSince(epoch: number, from: StampLocation, lengthBytes: number): boolean {
    const page = this.#pages.get(from.segment);
    if (page === undefined || page.segmentEpoch !== from.epoch) return false;
    this.#expireOld(page);
    const firstByte = Math.floor(from.offsetBytes / this.#slotBytes) >> 2;
    const lastByte = Math.floor((from.offsetBytes + lengthBytes - 1) / this.#slotBytes) >> 2;
    for (let at = firstByte; at <= lastByte; at += 1) {
      if (page.bits[at] !== 0 && this.#newestOf(page.bits[at]!) >= epoch) return true;
    }
    return false;
  }

  /** The newest GC epoch among the four marks in this byte. At least one must be set. */
  #newestOf(byte: number): number {
    let back = 0;
    while (keepTables[stampOf(this.#clock - back)]![byte] === byte) back += 1;
    return this.#clock - back;
  }

  /** Drops the GC marks of a recycled segment. */
  forget(segment: number): void {
    this.#pages.delete(segment);
  }

  get #pageBytes(): number {
    return Math.ceil(this.#segmentBytes / this.#slotBytes / slotsPerByte);
  }

  #setStamp({ segment, epoch, offsetBytes }: StampLocation, gcEpoch: number): void {
    assert(gcEpoch <= this.#clock, "a stamp is never from a future epoch");
    assert(gcEpoch >= this.#clock - (epochsKept - 1), "an expired stamp would read as a new one");
    let page = this.#pages.get(segment);
    if (page === undefined || page.segmentEpoch !== epoch) {
      const bits = new Uint8Array(this.#pageBytes);
      page = { segmentEpoch: epoch, atEpoch: this.#clock, bits };
      this.#pages.set(segment, page);
    }
    this.#expireOld(page);
    const slot = Math.floor(offsetBytes / this.#slotBytes);
    assert(slot >> 2 < page.bits.length, "a chunk beyond the end of its segment");
    const shift = 2 * (slot & 3);
    page.bits[slot >> 2] = (page.bits[slot >> 2]! & ~(3 << shift)) | (stampOf(gcEpoch) << shift);
  }

  /** Clears a segment's GC marks that have expired, because new epochs reuse their bit values. */
  #expireOld(page: Page): void {
    const passed = this.#clock - page.atEpoch;
    if (passed === 0) return;
    assert(passed > 0, "the epoch never moves backwards");
    if (passed >= epochsKept) page.bits.fill(0);
    else {
      const keep = keepTables[passed === 1 ? stampOf(this.#clock) : 3 + onlyKept(this.#clock)]!;
      for (let at = 0; at < page.bits.length; at += 1) page.bits[at] = keep[page.bits[at]!]!;
    }
    page.atEpoch = this.#clock;
  }
}

function stampOf(epoch: number): number {
  return 1 + (((epoch % epochsKept) + epochsKept) % epochsKept);
}

/** The only mark value still valid in a segment whose marks were last updated two epochs ago. */
function onlyKept(clock: number): number {
  return stampOf(clock - 2);
}

/** Byte tables that expire four marks at once: 1-3 clear that value, 4-6 keep only value 1-3. */
const keepTables: readonly (Uint8Array | null)[] = [
  null,
  ...[1, 2, 3].map((value) => tableKeeping((stamp) => stamp !== value)),
  ...[1, 2, 3].map((value) => tableKeeping((stamp) => stamp === value)),
];

function tableKeeping(keeps: (value: number) => boolean): Uint8Array {
  const table = new Uint8Array(256);
  for (let byte = 0; byte < 256; byte += 1) {
    for (let slot = 0; slot < slotsPerByte; slot += 1) {
      const value = (byte >> (2 * slot)) & 3;
      if (keeps(value)) table[byte]! |= value << (2 * slot);
    }
  }
  return table;
}
