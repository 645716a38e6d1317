import { assert } from "../../assert.ts";
import {
  codecOf,
  type Extent,
  formOf,
  holdersMax,
  withForm,
  withKeyDomain,
} from "../../map/table/grain.ts";
import { readUint64, writeUint64 } from "../../memory/uint64.ts";
import { type BrickNumber, sectorsPerGrain } from "../../sizes.ts";
import { EmptyRanges } from "./empty-ranges.ts";

/** Map records being fetched. A commit in their range makes the answer for that grain stale. */
export interface MapFill {
  readonly firstGrain: number;
  readonly grainCount: number;
  voided: Set<number> | null;
  /** True if the cache was cleared after this fetch began, so that its reply must be ignored. */
  ended: boolean;
}

const cellBytes = 72;
const cellsPerPage = 4096;
const slotsMin = 1024;
const noGrain = -1;
const noExtents: readonly Extent[] = [];

/**
 * What one attached volume's gateway knows of its map: grain -> extents, in typed arrays that the
 * garbage collector does not walk. Grains live in an open-addressed table; each has a chain of
 * cells, in order of sectors:
 *
 *     next[4] firstSector[1] sectorCount[1] chunkSector[1] holderCount[1] holders[8 x 2]
 *     chunkSectors[1] k[1] keyDomain[2] codec[1] zero[3] key[32] owner[8]
 *
 * `next` is the index of the next cell plus one. A known grain without cells reads as zeros. A full
 * cache evicts grains by the clock algorithm.
 *
 * Without it, small reads take 60 % more CPU time.
 */
export class MapCache {
  readonly #grainsMax: number;
  readonly #cellsMax: number;
  #slotBits = Math.log2(slotsMin);
  #grains = new Float64Array(slotsMin).fill(noGrain);
  #heads = new Uint32Array(slotsMin);
  #used = new Uint8Array(slotsMin);
  #grainCount = 0;
  #hand = 0;
  #pages: Buffer[] = [];
  #cellsMade = 0;
  #cellsFree = 0;
  #freeHead = 0;
  #fills: MapFill[] = [];
  readonly #empty = new EmptyRanges();

  constructor(options: { grainsMax: number; cellsMax: number }) {
    assert(options.grainsMax >= 1 && options.cellsMax >= 2 * sectorsPerGrain);
    this.#grainsMax = options.grainsMax;
    this.#cellsMax = options.cellsMax;
  }

  get grainCount(): number {
    return this.#grainCount;
  }

  get cellCount(): number {
    return this.#cellsMade - this.#cellsFree;
  }

  has(grain: number): boolean {
    return this.#slotOf(grain) >= 0;
  }

  /** The cached extents that overlap [firstSector, endSector), unclipped. Undefined on a miss. */
  lookup(grain: number, firstSector: number, endSector: number): readonly Extent[] | undefined {
    const slot = this.#slotOf(grain);
    if (slot < 0) return this.#empty.endOf(grain) > grain ? noExtents : undefined;
    this.#used[slot] = 1;
    let extents: Extent[] | null = null;
    for (let cell = this.#heads[slot]!; cell !== 0; cell = this.#next(cell)) {
      const page = this.#page(cell);
      const at = offsetOf(cell);
      const first = page[at + 4]!;
      if (first >= endSector) break;
      if (first + page[at + 5]! <= firstSector) continue;
      const extent = readCell(page, at);
      // Usually there is one extent. Pushing onto an empty array would allocate 17 slots.
      if (extents === null) extents = [extent];
      else extents.push(extent);
    }
    return extents ?? noExtents;
  }

  /** The end of the known-empty range that starts at this grain, or the grain itself. */
  emptyUntil(grain: number): number {
    return this.#empty.endOf(grain);
  }

  beginFill(firstGrain: number, grainCount: number): MapFill {
    const fill: MapFill = { firstGrain, grainCount, voided: null, ended: false };
    this.#fills.push(fill);
    return fill;
  }

  /**
   * Caches the fetched extents of the fill's first `coveredCount` grains, except for grains that a
   * commit has made stale. `extentsOf` gives extents in sector order, and is null if the fetch
   * failed.
   */
  endFill(
    fill: MapFill,
    extentsOf: ((grain: number) => readonly Extent[]) | null,
    coveredCount: number = fill.grainCount,
  ): void {
    const at = this.#fills.indexOf(fill);
    if (at >= 0) this.#fills.splice(at, 1);
    if (extentsOf === null || fill.ended) return;
    for (let index = 0; index < coveredCount; index += 1) {
      const grain = fill.firstGrain + index;
      if (fill.voided?.has(grain)) continue;
      this.#replace(grain, extentsOf(grain));
    }
  }

  /** Caches the first `coveredCount` grains as empty, unless a commit has made the fill stale. */
  endEmptyFill(fill: MapFill, coveredCount: number): void {
    const { firstGrain, ended, voided } = fill;
    if (!ended && voided === null) this.#empty.add(firstGrain, firstGrain + coveredCount);
    this.endFill(fill, null);
  }

  /** Applies a committed write within one grain to the cache. A null `extent` is an unmap. */
  commit(grain: number, firstSector: number, sectorCount: number, extent: Extent | null): void {
    this.#voidFills(grain, 1);
    if (extent !== null) this.#empty.delete(grain);
    const whole = firstSector === 0 && sectorCount === sectorsPerGrain;
    if (whole) {
      this.#replace(grain, extent === null ? noExtents : [extent]);
      return;
    }
    const slot = this.#slotOf(grain);
    if (slot < 0) return;
    // Reserve two extent slots: one for the new extent, and one in case it splits an existing one.
    if (!this.#reserveCells(2, grain)) {
      this.#remove(this.#slotOf(grain));
      return;
    }
    this.#carve(this.#slotOf(grain), firstSector, firstSector + sectorCount, extent);
  }

  /** Applies a committed unmap of whole grains to the cache. */
  commitUnmapRun(firstGrain: number, grainCount: number): void {
    this.#voidFills(firstGrain, grainCount);
    this.#empty.add(firstGrain, firstGrain + grainCount);
    for (let index = 0; index < grainCount; index += 1) {
      const slot = this.#slotOf(firstGrain + index);
      if (slot >= 0) this.#freeChain(slot);
    }
  }

  /** Forgets one grain, so that the next look-up fetches its record anew. */
  forget(grain: number): void {
    this.#empty.delete(grain);
    const slot = this.#slotOf(grain);
    if (slot >= 0) this.#remove(slot);
  }

  /** Invalidates a grain whose record has changed, in the cache and in look-ups still in flight. */
  outdate(grain: number): void {
    this.#voidFills(grain, 1);
    this.forget(grain);
  }

  clear(): void {
    for (const fill of this.#fills) fill.ended = true;
    this.#fills = [];
    this.#empty.clear();
    this.#slotBits = Math.log2(slotsMin);
    this.#grains = new Float64Array(slotsMin).fill(noGrain);
    this.#heads = new Uint32Array(slotsMin);
    this.#used = new Uint8Array(slotsMin);
    this.#pages = [];
    this.#grainCount = this.#cellsMade = this.#cellsFree = this.#freeHead = this.#hand = 0;
  }

  #voidFills(firstGrain: number, grainCount: number): void {
    for (const fill of this.#fills) {
      const from = Math.max(firstGrain, fill.firstGrain);
      const to = Math.min(firstGrain + grainCount, fill.firstGrain + fill.grainCount);
      for (let grain = from; grain < to; grain += 1) (fill.voided ??= new Set()).add(grain);
    }
  }

  #replace(grain: number, extents: readonly Extent[]): void {
    const known = this.#slotOf(grain);
    if (known >= 0) this.#freeChain(known);
    if (!this.#reserveCells(extents.length, grain)) {
      this.forget(grain);
      return;
    }
    const slot = this.#slotOf(grain) >= 0 ? this.#slotOf(grain) : this.#insert(grain);
    this.#used[slot] = 1;
    for (let index = extents.length - 1; index >= 0; index -= 1) {
      this.#heads[slot] = this.#makeCell(extents[index]!, this.#heads[slot]!);
    }
  }

  /** Removes sectors [first, end) from the grain's cached extents, and inserts `extent` there. */
  #carve(slot: number, first: number, end: number, extent: Extent | null): void {
    let before = 0;
    let cell = this.#heads[slot]!;
    while (cell !== 0) {
      const page = this.#page(cell);
      const at = offsetOf(cell);
      const cellFirst = page[at + 4]!;
      const cellEnd = cellFirst + page[at + 5]!;
      const next = this.#next(cell);
      if (cellFirst >= end) break;
      if (cellEnd > first && cellFirst >= first && cellEnd <= end) {
        this.#link(slot, before, next);
        this.#freeCell(cell);
        cell = next;
        continue;
      }
      if (cellEnd > end) {
        // Keep the part of this extent after `end`. If a part before `first` remains too, split it.
        if (cellFirst >= first) {
          this.#cutFront(page, at, end);
          break;
        }
        const behind = this.#copyCell(cell);
        this.#cutFront(this.#page(behind), offsetOf(behind), end);
        this.#setNext(cell, behind);
      }
      if (cellEnd > first) page[at + 5] = first - cellFirst;
      before = cell;
      cell = this.#next(cell);
      if (cellEnd > end) break;
    }
    if (extent === null) return;
    const following = before === 0 ? this.#heads[slot]! : this.#next(before);
    this.#link(slot, before, this.#makeCell(extent, following));
  }

  #cutFront(page: Buffer, at: number, end: number): void {
    const cut = end - page[at + 4]!;
    page[at + 4] = end;
    page[at + 5] = page[at + 5]! - cut;
    page[at + 6] = page[at + 6]! + cut;
  }

  #link(slot: number, before: number, cell: number): void {
    if (before === 0) this.#heads[slot] = cell;
    else this.#setNext(before, cell);
  }

  // Storage for cells, each of which holds one extent.

  #page(cell: number): Buffer {
    return this.#pages[Math.floor((cell - 1) / cellsPerPage)]!;
  }

  #next(cell: number): number {
    return this.#page(cell).readUInt32BE(offsetOf(cell));
  }

  #setNext(cell: number, next: number): void {
    this.#page(cell).writeUInt32BE(next, offsetOf(cell));
  }

  #takeCell(): number {
    if (this.#freeHead !== 0) {
      const cell = this.#freeHead;
      this.#freeHead = this.#next(cell);
      this.#cellsFree -= 1;
      return cell;
    }
    assert(this.#cellsMade < this.#cellsMax, "cells were not reserved");
    if (this.#cellsMade % cellsPerPage === 0) {
      this.#pages.push(Buffer.allocUnsafeSlow(cellsPerPage * cellBytes));
    }
    this.#cellsMade += 1;
    return this.#cellsMade;
  }

  #makeCell(extent: Extent, next: number): number {
    const { firstSector, sectorCount, chunkSector, holders } = extent;
    assert(sectorCount > 0 && firstSector + sectorCount <= sectorsPerGrain);
    const cell = this.#takeCell();
    const page = this.#page(cell);
    const at = offsetOf(cell);
    page.fill(0, at, at + 32);
    page.writeUInt32BE(next, at);
    page[at + 4] = firstSector;
    page[at + 5] = sectorCount;
    page[at + 6] = chunkSector;
    const holderCount = Math.min(holders.length, holdersMax);
    page[at + 7] = holderCount;
    for (let index = 0; index < holderCount; index += 1) {
      page.writeUInt16BE(holders[index]!, at + 8 + 2 * index);
    }
    page[at + 24] = extent.chunkSectors;
    page[at + 25] = extent.dataFragments ?? 0;
    page[at + 28] = codecOf(extent);
    if (extent.keyDomain !== undefined) page.writeUInt16BE(extent.keyDomain, at + 26);
    extent.key.copy(page, at + 32);
    writeUint64(page, extent.owner, at + 64);
    return cell;
  }

  #copyCell(cell: number): number {
    const copy = this.#takeCell();
    const from = this.#page(cell);
    const at = offsetOf(cell);
    from.copy(this.#page(copy), offsetOf(copy), at, at + cellBytes);
    return copy;
  }

  #freeCell(cell: number): void {
    this.#setNext(cell, this.#freeHead);
    this.#freeHead = cell;
    this.#cellsFree += 1;
  }

  #freeChain(slot: number): void {
    let cell = this.#heads[slot]!;
    while (cell !== 0) {
      const next = this.#next(cell);
      this.#freeCell(cell);
      cell = next;
    }
    this.#heads[slot] = 0;
  }

  /** Evicts other grains until `count` more extents fit. Returns false if that is impossible. */
  #reserveCells(count: number, keptGrain: number): boolean {
    while (this.#cellsFree + this.#cellsMax - this.#cellsMade < count) {
      if (!this.#evict(keptGrain)) return false;
    }
    return true;
  }

  // The hash table that maps each grain to its extents.

  #idealSlot(grain: number): number {
    const high = Math.floor(grain / 2 ** 32);
    const mixed = Math.imul((grain >>> 0) ^ Math.imul(high, 0x85ebca6b), 0x9e3779b1);
    return mixed >>> (32 - this.#slotBits);
  }

  #slotOf(grain: number): number {
    const mask = this.#grains.length - 1;
    let slot = this.#idealSlot(grain);
    for (;;) {
      const there = this.#grains[slot]!;
      if (there === grain) return slot;
      if (there === noGrain) return -1;
      slot = (slot + 1) & mask;
    }
  }

  #insert(grain: number): number {
    while (this.#grainCount >= this.#grainsMax) this.#evict(grain);
    if (this.#grainCount * 2 >= this.#grains.length) this.#grow();
    this.#grainCount += 1;
    return this.#place(grain, 0, 1);
  }

  #place(grain: number, head: number, used: number): number {
    const mask = this.#grains.length - 1;
    let slot = this.#idealSlot(grain);
    while (this.#grains[slot] !== noGrain) slot = (slot + 1) & mask;
    this.#grains[slot] = grain;
    this.#heads[slot] = head;
    this.#used[slot] = used;
    return slot;
  }

  #grow(): void {
    const grains = this.#grains;
    const heads = this.#heads;
    const used = this.#used;
    this.#slotBits += 1;
    this.#grains = new Float64Array(grains.length * 2).fill(noGrain);
    this.#heads = new Uint32Array(grains.length * 2);
    this.#used = new Uint8Array(grains.length * 2);
    this.#hand = 0;
    for (let slot = 0; slot < grains.length; slot += 1) {
      if (grains[slot] !== noGrain) this.#place(grains[slot]!, heads[slot]!, used[slot]!);
    }
  }

  /** Evicts the next grain that was not used since the clock hand last passed. False if none. */
  #evict(keptGrain: number): boolean {
    const slots = this.#grains.length;
    for (let steps = 0; steps < 2 * slots + 1; steps += 1) {
      const slot = this.#hand;
      const grain = this.#grains[slot]!;
      if (grain === noGrain || grain === keptGrain || this.#used[slot] === 1) {
        this.#used[slot] = 0;
        this.#hand = (slot + 1) & (slots - 1);
        continue;
      }
      this.#remove(slot);
      return true;
    }
    return false;
  }

  #remove(slot: number): void {
    this.#freeChain(slot);
    this.#grainCount -= 1;
    // Linear probing without tombstones: shift later entries back into the gap.
    const mask = this.#grains.length - 1;
    let gap = slot;
    let at = slot;
    for (;;) {
      at = (at + 1) & mask;
      const grain = this.#grains[at]!;
      if (grain === noGrain) break;
      const probeDistance = (at - this.#idealSlot(grain)) & mask;
      if (probeDistance < ((at - gap) & mask)) continue;
      this.#grains[gap] = grain;
      this.#heads[gap] = this.#heads[at]!;
      this.#used[gap] = this.#used[at]!;
      gap = at;
    }
    this.#grains[gap] = noGrain;
    this.#heads[gap] = 0;
    this.#used[gap] = 0;
  }
}

function offsetOf(cell: number): number {
  return ((cell - 1) % cellsPerPage) * cellBytes;
}

function readCell(page: Buffer, at: number): Extent {
  const holders = new Array<BrickNumber>(page[at + 7]!);
  for (let index = 0; index < holders.length; index += 1) {
    holders[index] = page.readUInt16BE(at + 8 + 2 * index);
  }
  const key = Buffer.allocUnsafe(32);
  page.copy(key, 0, at + 32, at + 64);
  const extent = {
    firstSector: page[at + 4]!,
    sectorCount: page[at + 5]!,
    key,
    owner: readUint64(page, at + 64),
    chunkSector: page[at + 6]!,
    chunkSectors: page[at + 24]!,
    holders,
  };
  const stored = withForm(extent, formOf(page[at + 25]!, page[at + 28]!));
  return withKeyDomain(stored, page.readUInt16BE(at + 26));
}
