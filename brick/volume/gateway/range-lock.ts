import { assert } from "../../assert.ts";
import { LinkedSet, type ListNode } from "../../memory/linked-set.ts";

/** The most commands that may hold or wait for range locks of one volume. More are refused. */
const rangesMax = 8192;

export interface HeldRange {
  readonly lock: RangeLock;
  readonly start: number;
  readonly end: number;
  /** The range's index in the list of writes, for removal without a search. It is -1 for reads. */
  slot: number;
  /** True for an atomic write, which also waits for earlier reads of several grains. */
  readonly whole: boolean;
  /** The arrival number. Only ranges with a lower number can block this one. */
  readonly arrival: number;
  /** The number of earlier overlapping ranges that still block this one. */
  blockers: number;
  granted: (() => void) | null;
  /** The range's node in the list of multi-grain reads, until it is released. Otherwise null. */
  reading: ListNode<HeldRange> | null;
  /** The range's node in the waiting list, while it is blocked. */
  waiting: ListNode<HeldRange> | null;
}

/**
 * Orders the overlapping commands of one volume. Reads and writes wait for every earlier write that
 * overlaps them, granted or not. An ordinary write never waits for reads: chunks are immutable, so
 * an overlapping read sees old or new data, sector by sector. An atomic ("whole") write does wait
 * for earlier reads of several grains, which could otherwise see only a part of it.
 */
export class RangeLock {
  readonly #writes: HeldRange[] = [];
  readonly #reads = new LinkedSet<HeldRange>();
  readonly #waiting = new LinkedSet<HeldRange>();
  /** The ranges that the running `release` grants, in order. */
  readonly #granting: HeldRange[] = [];
  #arrivals = 0;

  get heldCount(): number {
    return this.#writes.length;
  }

  get waitingCount(): number {
    return this.#waiting.size;
  }

  /** Whether a write holds or waits for a part of the range. */
  isBeingWritten(start: number, end: number): boolean {
    return this.#writes.some((held) => overlaps(held, start, end));
  }

  /**
   * Locks the range for a write. Without a conflict, `blockers` is 0 and `granted` is never called.
   * Otherwise `granted` is called when the last blocker is released. Returns null at `rangesMax`.
   */
  write(start: number, end: number, granted: () => void, whole = false): HeldRange | null {
    assert(start < end);
    if (this.#writes.length >= rangesMax) return null;
    const range = this.#arrive(start, end, granted, whole);
    range.slot = this.#writes.length;
    this.#writes.push(range);
    return range;
  }

  /**
   * Waits for earlier overlapping writes. Returns true if there are none, false if `granted` will
   * be called later, and null at `rangesMax`.
   */
  read(start: number, end: number, granted: () => void): boolean | null {
    if (this.#writes.length === 0) return true;
    if (this.#waiting.size >= rangesMax) return null;
    return this.#arrive(start, end, granted).blockers === 0;
  }

  /** Like `write`, for a read of several grains. It blocks later overlapping atomic writes. */
  readWhole(start: number, end: number, granted: () => void): HeldRange | null {
    if (this.#reads.size >= rangesMax) return null;
    const range = this.#arrive(start, end, granted);
    range.reading = this.#reads.enter(range);
    return range;
  }

  /** Releases a granted or waiting range, and grants the ranges that only it was blocking. */
  release(range: HeldRange): void {
    if (range.reading !== null && this.#reads.leave(range.reading)) {
      this.#waitNoMore(range);
      this.#unblock(range, (other) => other.whole);
      return;
    }
    assert(range.slot >= 0 && this.#writes[range.slot] === range);
    const last = this.#writes.pop()!;
    if (last !== range) {
      this.#writes[range.slot] = last;
      last.slot = range.slot;
    }
    range.slot = -1;
    this.#waitNoMore(range);
    this.#unblock(range, () => true);
  }

  #unblock(range: HeldRange, waitedForIt: (other: HeldRange) => boolean): void {
    if (this.#waiting.size === 0) return;
    const ready: HeldRange[] = [];
    for (const other of this.#waiting) {
      if (other.arrival < range.arrival || !overlaps(other, range.start, range.end)) continue;
      if (!waitedForIt(other)) continue;
      other.blockers -= 1;
      assert(other.blockers >= 0);
      if (other.blockers === 0) ready.push(other);
    }
    for (const other of ready) this.#waitNoMore(other);
    // A command that is refused releases at once, so nested grants could overflow the stack.
    const isNested = this.#granting.length > 0;
    for (const other of ready) this.#granting.push(other);
    if (isNested) return;
    for (const other of this.#granting) {
      const { granted } = other;
      other.granted = null;
      granted?.();
    }
    this.#granting.length = 0;
  }

  #waitNoMore(range: HeldRange): void {
    if (range.waiting !== null) this.#waiting.leave(range.waiting);
    range.waiting = null;
  }

  #arrive(start: number, end: number, granted: () => void, whole = false): HeldRange {
    let blockers = 0;
    if (whole) for (const held of this.#reads) if (overlaps(held, start, end)) blockers += 1;
    for (const held of this.#writes) if (overlaps(held, start, end)) blockers += 1;
    this.#arrivals += 1;
    const range: HeldRange = {
      lock: this,
      start,
      end,
      slot: -1,
      whole,
      arrival: this.#arrivals,
      blockers,
      granted: blockers > 0 ? granted : null,
      reading: null,
      waiting: null,
    };
    if (blockers > 0) range.waiting = this.#waiting.enter(range);
    return range;
  }
}

function overlaps(range: HeldRange, start: number, end: number): boolean {
  return range.start < end && start < range.end;
}
