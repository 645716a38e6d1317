import { assert } from "../assert.ts";
import { chunkBytesMax } from "../chunk/key.ts";
import type { Segment } from "./segment.ts";

/**
 * The log gets space back only by copying the live chunks around it. Chunks of one size need no
 * such copying, because each fits the hole of any other. So those of 64 KiB lie in slots, in
 * segments of their own (docs/internals/log.md). This table knows the state of each slot:
 *
 *     free ──take──▶ held ──name──▶ named by the index ──drop──▶ held ──checkpoint──▶ free
 */

export const slotBytes = chunkBytesMax;
/** A run is an aligned MiB of slots, and one word of a segment's bitmap. */
export const runSlots = 16;
export const runBytes = runSlots * slotBytes;
/** Segments are sorted into this many classes by their free slots, so that no put scans them. */
const classCount = 64;

export interface Slot {
  readonly segment: number;
  readonly offsetBytes: number;
}

/** The run from which a writer takes its next slots. */
export interface SlotCursor {
  segment: number;
  run: number;
}

interface SlotSegment {
  readonly segment: Segment;
  /** For each run that has any, the bits of its held slots. */
  readonly held: Map<number, number>;
  freeCount: number;
  freeRunCount: number;
}

export class SlotTable {
  /** The bytes of all free slots. */
  freeBytes = 0;
  /** The bytes of the slots of one segment. */
  readonly segmentBytes: number;
  readonly #slotCount: number;
  readonly #segments = new Map<number, SlotSegment>();
  /** Class 0 has the full segments, and the last class the empty ones. */
  readonly #classes = Array.from({ length: classCount + 2 }, () => new Set<SlotSegment>());
  readonly #withFreeRun = new Set<SlotSegment>();
  /** The segment whose chunks are moving out. Its slots are not taken. */
  #leaving: SlotSegment | undefined;
  readonly #dropped: Slot[] = [];
  /** The dropped slots that a running or failed checkpoint has taken. */
  #collecting: Slot[] = [];

  constructor(segmentBytes: number) {
    this.#slotCount = Math.floor(segmentBytes / slotBytes);
    this.segmentBytes = this.#slotCount * slotBytes;
  }

  /** The bytes of the slots that were dropped since the last checkpoint began. */
  get droppedBytes(): number {
    return this.#dropped.length * slotBytes;
  }

  /** The bytes of the slots that are free, or wait for a checkpoint. */
  get spareBytes(): number {
    return this.freeBytes + this.droppedBytes + this.#collecting.length * slotBytes;
  }

  /** Whether at most half a segment is left in free runs. */
  get isLowOnRuns(): boolean {
    const [first, second] = this.#withFreeRun;
    return second === undefined && 2 * (first?.freeRunCount ?? 0) * runSlots <= this.#slotCount;
  }

  /** Makes this a segment of slots. It keeps its bitmap, if it has one. */
  add(segment: Segment): void {
    segment.state = "slots";
    segment.namedSlots ??= Buffer.alloc(2 * Math.ceil(this.#slotCount / runSlots));
    segment.flushedBytes = this.segmentBytes;
    const added: SlotSegment = { segment, held: new Map(), freeCount: 0, freeRunCount: 0 };
    for (let run = 0; run * runSlots < this.#slotCount; run += 1) this.#countRun(added, run, 1);
    this.#segments.set(segment.number, added);
    this.#list(added);
  }

  /** Closes all but `keptCount` of the segments whose slots are all free, for recycling. */
  closeEmpty(keptCount: number): void {
    for (const empty of [...this.#classes.at(-1)!].slice(keptCount)) {
      const { segment } = empty;
      assert(segment.liveBytes === 0 && empty.held.size === 0, "a closed segment has no slots");
      this.#unlist(empty);
      this.#segments.delete(segment.number);
      this.freeBytes -= this.segmentBytes;
      Object.assign(segment, { state: "closed", namedSlots: null, flushedBytes: 0 });
    }
  }

  /** About the segment with the most free slots among the `wanted`; null if those have none. */
  emptiest(wanted: (segment: Segment) => boolean = () => true): Segment | null {
    for (let rank = this.#classes.length - 1; rank > 0; rank -= 1) {
      for (const { segment } of this.#classes[rank]!) if (wanted(segment)) return segment;
    }
    return null;
  }

  /** Keeps writers out of this segment, and lets them into the previous one again. */
  setLeaving(segment: Segment | null): void {
    const before = this.#leaving;
    this.#leaving = segment === null ? undefined : this.#segments.get(segment.number);
    if (before !== undefined) this.#list(before);
    if (this.#leaving !== undefined) this.#unlist(this.#leaving);
  }

  /** Call when `lostFromBytes` changes. No slot is taken in a file that is too short. */
  updateListing({ number }: Segment): void {
    const found = this.#segments.get(number)!;
    this.#unlist(found);
    this.#list(found);
  }

  /** Whether a slot of this segment has been taken, and is neither named nor dropped yet. */
  isBeingWritten({ number }: Segment): boolean {
    const held = new Map(this.#segments.get(number)?.held);
    for (const { segment, offsetBytes } of [...this.#dropped, ...this.#collecting]) {
      const run = runOf(offsetBytes);
      if (segment === number) held.set(run, (held.get(run) ?? 0) & ~bitOf(offsetBytes));
    }
    return [...held.values()].some((bits) => bits !== 0);
  }

  /** Takes the next slot of the cursor's run, or else the first of a free run. */
  takeInRun(cursor: SlotCursor): Slot | null {
    const slot = this.#takeAt(cursor);
    const [found] = this.#withFreeRun;
    if (slot !== null || found === undefined) return slot;
    cursor.segment = found.segment.number;
    cursor.run = 0;
    while (this.#freeBits(found, cursor.run) !== this.#allBits(cursor.run)) cursor.run += 1;
    return this.#takeAt(cursor);
  }

  /** Takes the next free slot of the cursor's segment, or else the first of the emptiest one. */
  takeAny(cursor: SlotCursor): Slot | null {
    for (; cursor.run * runSlots < this.#slotCount; cursor.run += 1) {
      const slot = this.#takeAt(cursor);
      if (slot !== null) return slot;
    }
    const segment = this.emptiest();
    return segment && this.takeAny(Object.assign(cursor, { segment: segment.number, run: 0 }));
  }

  isNamed({ segment, offsetBytes }: Slot): boolean {
    const found = this.#segments.get(segment);
    return found !== undefined && (namedBits(found, runOf(offsetBytes)) & bitOf(offsetBytes)) !== 0;
  }

  isFree({ segment, offsetBytes }: Slot): boolean {
    const found = this.#segments.get(segment)!;
    return (this.#freeBits(found, runOf(offsetBytes)) & bitOf(offsetBytes)) !== 0;
  }

  /** Call when the index begins to point to the slot. */
  name(slot: Slot): void {
    assert(!this.isNamed(slot), "a slot holds one chunk");
    this.#set(slot, "named");
  }

  /** Call when the index stops pointing to the slot, or will not point to one that was taken. */
  drop(slot: Slot): void {
    assert(!this.isFree(slot), "a free slot cannot be dropped");
    this.#set(slot, "held");
    this.#dropped.push(slot);
  }

  /** Call when a checkpoint begins. Returns whether it will free any slots. */
  collect(): boolean {
    this.#collecting = this.#collecting.concat(this.#dropped.splice(0));
    return this.#collecting.length > 0;
  }

  /** Call once no start would believe an index from before the last `collect`. */
  freeCollected(): void {
    for (const slot of this.#collecting.splice(0)) {
      assert(!this.isNamed(slot), "a slot that is freed holds no chunk");
      this.#set(slot, "free");
    }
  }

  #takeAt({ segment, run }: SlotCursor): Slot | null {
    const found = this.#segments.get(segment);
    if (found === undefined || !this.#isOpen(found)) return null;
    const bits = run * runSlots < this.#slotCount ? this.#freeBits(found, run) : 0;
    if (bits === 0) return null;
    const slot = { segment, offsetBytes: run * runBytes + Math.clz32(bits << 16) * slotBytes };
    this.#set(slot, "held");
    return slot;
  }

  #set({ segment, offsetBytes }: Slot, state: "free" | "held" | "named"): void {
    const found = this.#segments.get(segment)!;
    const [run, bit] = [runOf(offsetBytes), bitOf(offsetBytes)];
    const classBefore = this.#classOf(found);
    this.#countRun(found, run, -1);
    const named = (namedBits(found, run) & ~bit) | (state === "named" ? bit : 0);
    const held = ((found.held.get(run) ?? 0) & ~bit) | (state === "held" ? bit : 0);
    found.segment.namedSlots!.writeUInt16BE(named, 2 * run);
    if (held === 0) found.held.delete(run);
    else found.held.set(run, held);
    this.#countRun(found, run, 1);
    if (classBefore !== this.#classOf(found)) classBefore.delete(found);
    this.#list(found);
  }

  #isOpen(found: SlotSegment): boolean {
    return found !== this.#leaving && !Number.isFinite(found.segment.lostFromBytes);
  }

  #countRun(found: SlotSegment, run: number, sign: 1 | -1): void {
    const free = this.#freeBits(found, run);
    if (free === this.#allBits(run)) found.freeRunCount += sign;
    for (let bits = free; bits !== 0; bits &= bits - 1) {
      found.freeCount += sign;
      this.freeBytes += sign * slotBytes;
    }
  }

  #list(found: SlotSegment): void {
    if (!this.#isOpen(found)) return;
    this.#classOf(found).add(found);
    if (found.freeRunCount > 0) this.#withFreeRun.add(found);
    else this.#withFreeRun.delete(found);
  }

  #unlist(found: SlotSegment): void {
    this.#classOf(found).delete(found);
    this.#withFreeRun.delete(found);
  }

  #classOf({ freeCount }: SlotSegment): Set<SlotSegment> {
    if (freeCount === this.#slotCount) return this.#classes.at(-1)!;
    return this.#classes[Math.ceil((classCount * freeCount) / this.#slotCount)]!;
  }

  #freeBits(found: SlotSegment, run: number): number {
    return this.#allBits(run) & ~namedBits(found, run) & ~(found.held.get(run) ?? 0);
  }

  /** The last run of a segment may be short. */
  #allBits(run: number): number {
    return 0xffff & ~(0xffff >> Math.min(runSlots, this.#slotCount - run * runSlots));
  }
}

function namedBits({ segment }: SlotSegment, run: number): number {
  return segment.namedSlots!.readUInt16BE(2 * run);
}

function runOf(offsetBytes: number): number {
  return Math.floor(offsetBytes / runBytes);
}

function bitOf(offsetBytes: number): number {
  return 0x8000 >> ((offsetBytes / slotBytes) % runSlots);
}
