import { assert } from "../../assert.ts";

/**
 * Two chunks never begin in the same slot of this length, since a record is a header and at least a
 * sector. With little memory slots are longer: small chunks then share one, and stay protected as
 * long as the most recently protected of them.
 */
export const slotBytes = 512;
/** Longer slots would keep too much garbage next to live chunks. */
export const slotBytesMax = 4096;
/** A stamp distinguishes the current epoch and the two before it. */
export const epochsKept = 3;
const slotsPerByte = 4;

/** The shortest slots with which stamps for the whole capacity fit into `memoryBytesMax`. */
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

/** The stamps of one segment, two bits a slot: 0 for none, else 1 + (epoch modulo 3). */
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

  /** `ofSlotBytes`: see `slotBytesFor`. */
  constructor(segmentBytes: number, ofSlotBytes = slotBytes) {
    this.#segmentBytes = segmentBytes;
    this.#slotBytes = ofSlotBytes;
  }

  get newestEpoch(): number {
    return this.#clock;
  }

  /** Memory used by the stamps. */
  get memoryBytes(): number {
    return this.#pages.size * this.#pageBytes;
  }

  /** Adopts a newer epoch, learned from a peer or the cluster state, for all new stamps. */
  advanceTo(epoch: number): void {
    this.#clock = Math.max(this.#clock, epoch);
  }

  stamp(location: StampLocation): void {
    this.#setStamp(location, this.#clock);
  }

  /** Carries a chunk's stamp over to the location of its copy. */
  copy(from: StampLocation, to: StampLocation): void {
    const epoch = this.epochOf(from);
    // The slot may also hold a small chunk that was just written, whose stamp must not get older.
    if (epoch !== null && !this.isProtectedSince(epoch, to)) this.#setStamp(to, epoch);
  }

  /** The epoch of the last stamp, or null if it is older than `epochsKept`. */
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

  /** The newest epoch among four slots, of which at least one has a stamp. */
  #newestOf(byte: number): number {
    let back = 0;
    while (keepTables[stampOf(this.#clock - back)]![byte] === byte) back += 1;
    return this.#clock - back;
  }

  /** Drops the stamps of a recycled segment. */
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

  /** Clears stamps that have expired since the page was last used; their bits are used again. */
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

/** After two epochs only stamps from two epochs before the current one remain. */
function onlyKept(clock: number): number {
  return stampOf(clock - 2);
}

/** Tables 1 to 3 clear slots with that value; 4 to 6 clear all others. */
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
