import { assert } from "../assert.ts";
import { newSegment, type Segment } from "./segment.ts";
import { SlotTable } from "./slot-table.ts";

/** A log needs at least three segments: the current one, one in reserve, and one more. */
const segmentCountMin = 3;

/** The segments of one brick's log and what each is used for. Plain state, without any I/O. */
export class SegmentTable {
  readonly byNumber = new Map<number, Segment>();
  readonly segmentBytes: number;
  readonly countMax: number;
  readonly slots: SlotTable;
  /** The preallocated segments, in the order in which the log will use them. */
  readonly ready: Segment[] = [];
  /** The free segments. `pop` takes the lowest number, and empty files after all others. */
  readonly #free: Segment[] = [];
  #current: Segment | null = null;
  #numberNext = 1;
  #usedCount = 0;
  #closedBytes = 0;
  #preparedFreeBytes = 0;

  constructor(segmentBytes: number, capacityBytes: number) {
    this.segmentBytes = segmentBytes;
    this.slots = new SlotTable(segmentBytes);
    this.countMax = Math.max(segmentCountMin, Math.floor(capacityBytes / segmentBytes));
  }

  /** The segment that the log is writing. */
  get current(): Segment {
    assert(this.#current !== null, "the log has no current segment yet");
    return this.#current;
  }

  /** How many more segments fit within the brick's capacity. Negative if it is exceeded. */
  get leftCount(): number {
    return this.countMax - this.#usedCount;
  }

  usedBytes(): number {
    return this.#closedBytes + (this.#current?.writtenBytes ?? 0);
  }

  /** The preallocated bytes that the log has not written yet. */
  preparedAheadBytes(): number {
    const inCurrent = this.current.preparedBytes - this.current.writtenBytes;
    return this.ready.reduce((sum, segment) => sum + segment.preparedBytes, inCurrent);
  }

  /** The bytes in recycled segments that are still allocated from their earlier use. */
  get preparedFreeBytes(): number {
    return this.#preparedFreeBytes;
  }

  /** Adds a segment that exists on disk. */
  add(segment: Segment): void {
    assert(!this.byNumber.has(segment.number));
    this.byNumber.set(segment.number, segment);
    this.#numberNext = Math.max(this.#numberNext, segment.number + 1);
  }

  /** Starts the log in `current`, or in another segment if null. */
  start(current: Segment | null): void {
    for (const segment of this.byNumber.values()) {
      if (segment === current) continue;
      if (segment.state === "closed" || segment.state === "slots") {
        this.#usedCount += 1;
        this.#closedBytes += this.segmentBytes;
      } else this.#addFree(segment);
    }
    this.#sortFree();
    this.#current = current ?? this.takePrepared() ?? this.takeFree();
    this.#current.state = "current";
    this.#usedCount += 1;
  }

  /** Takes a recycled segment whose space is still allocated, so it works even on a full disk. */
  takePrepared(): Segment | null {
    const at = this.#free.findLastIndex(({ preparedBytes, wipe }) => preparedBytes > 0 && !wipe);
    if (at < 0) return null;
    const segment = this.#free.splice(at, 1)[0]!;
    this.#preparedFreeBytes -= segment.preparedBytes;
    segment.state = "ready";
    return segment;
  }

  /** Any free segment, or a new one. */
  takeFree(): Segment {
    let segment = this.#free.pop();
    if (segment === undefined) {
      segment = newSegment(this.#numberNext);
      this.add(segment);
    }
    segment.state = "ready";
    if (segment.wipe) segment.preparedBytes = 0;
    this.#preparedFreeBytes -= segment.preparedBytes;
    return segment;
  }

  /** Takes a segment out of the log's space, to be prepared for slots. */
  takeForSlots(): Segment {
    // If the ready segments fill the capacity, a further file would exceed it.
    const segment = this.ready.length >= this.leftCount ? this.ready.pop()! : this.takeFree();
    this.#usedCount += 1;
    this.#closedBytes += this.segmentBytes;
    return segment;
  }

  /** Closes the current segment and continues in the next ready one. Returns the closed one. */
  switchToNext(): Segment {
    const closed = this.current;
    const next = this.ready.shift();
    assert(next !== undefined && next.writtenBytes === 0 && !next.wipe);
    closed.state = "closed";
    closed.dirty = true;
    this.#closedBytes += this.segmentBytes;
    next.state = "current";
    next.dirty = true;
    this.#current = next;
    this.#usedCount += 1;
    return closed;
  }

  /** Counts the chunk at an offset in or out, unless the segment was recycled since `epoch`. */
  addLive(number: number, epoch: number, offsetBytes: number, bytes: number): void {
    const segment = this.byNumber.get(number);
    if (segment === undefined || segment.epoch !== epoch) return;
    segment.liveBytes += bytes;
    segment.dirty = true;
    assert(segment.liveBytes >= 0, "live bytes cannot be negative");
    if (segment.state !== "slots") return;
    if (bytes > 0) this.slots.name({ segment: number, offsetBytes });
    else this.slots.drop({ segment: number, offsetBytes });
  }

  /**
   * The closed segments that have no live chunks and that a durable checkpoint covers. Their own
   * metadata must be checkpointed too, so that the checkpoint no longer points into them.
   */
  recyclable(coveredPosition: number): Segment[] {
    const found: Segment[] = [];
    for (const segment of this.byNumber.values()) {
      if (segment.state !== "closed" || segment.liveBytes > 0 || segment.dirty) continue;
      if (segment.lastPosition < coveredPosition) found.push(segment);
    }
    return found;
  }

  /** Frees a recycled segment. Its new epoch (reuse counter) must already be durable. */
  release(segment: Segment): void {
    assert(segment.state === "closed" && segment.liveBytes === 0);
    assert(segment.writtenBytes === 0, "a recycled segment must be empty");
    segment.state = "free";
    this.#usedCount -= 1;
    this.#closedBytes -= this.segmentBytes;
    this.#addFree(segment);
    this.#sortFree();
  }

  #addFree(segment: Segment): void {
    this.#free.push(segment);
    if (!segment.wipe) this.#preparedFreeBytes += segment.preparedBytes;
  }

  #sortFree(): void {
    const hasSpace = ({ preparedBytes, wipe }: Segment) => Number(preparedBytes > 0 || wipe);
    this.#free.sort((a, b) => hasSpace(a) - hasSpace(b) || b.number - a.number);
  }
}
