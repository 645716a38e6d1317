/**
 * Measures the I/O on the volumes that this brick serves: the current rates, and a history of 15
 * minutes. The caller supplies the time.
 */

/** How often the rates are sampled. */
export const tickMs = 2000;
export const slotMs = 10_000;
export const slotCount = 90;
/** The size of the history's ring buffer, with an extra slot for the interval in progress. */
const ringSlots = slotCount + 1;

/** I/O totals of one time interval. */
export interface Sums {
  readBytes: number;
  writeBytes: number;
  reads: number;
  writes: number;
  /** The sum of the commands' latencies. */
  busyMs: number;
}

const noSums = (): Sums => ({ readBytes: 0, writeBytes: 0, reads: 0, writes: 0, busyMs: 0 });

export function addedSums(a: Sums, b: Sums): Sums {
  return {
    readBytes: a.readBytes + b.readBytes,
    writeBytes: a.writeBytes + b.writeBytes,
    reads: a.reads + b.reads,
    writes: a.writes + b.writes,
    busyMs: a.busyMs + b.busyMs,
  };
}

/** A history of I/O totals in 10 s slots, aligned to the wall clock so that all bricks match. */
export interface SlotSums {
  /** The number of the newest complete slot. */
  readonly slot: number;
  /** Each list has `slotCount` values, oldest first. */
  readonly readBytes: number[];
  readonly writeBytes: number[];
  readonly commands: number[];
  readonly busyMs: number[];
}

class VolumeMeter {
  /** The totals since the last tick. */
  sums = noSums();
  /** The totals of the last complete tick. */
  last = noSums();
  /** The totals of all complete ticks. */
  total = noSums();
  /** A ring buffer with four totals per slot; slot n is at n modulo `ringSlots`. */
  readonly #ring = new Float32Array(4 * ringSlots);
  #slot: number;
  busySlot: number;

  constructor(slot: number) {
    this.#slot = slot;
    this.busySlot = slot;
  }

  tick(slot: number): void {
    const { readBytes, writeBytes, reads, writes, busyMs } = this.sums;
    this.#turnTo(slot);
    if (reads + writes > 0) {
      const at = 4 * (slot % ringSlots);
      const ring = this.#ring;
      ring[at]! += readBytes;
      ring[at + 1]! += writeBytes;
      ring[at + 2]! += reads + writes;
      ring[at + 3]! += busyMs;
      this.busySlot = slot;
    }
    this.last = this.sums;
    this.total = addedSums(this.total, this.sums);
    this.sums = noSums();
  }

  /** Adds the totals of the complete slots to `lists`, oldest slot first. */
  addTo(lists: readonly number[][]): void {
    for (let back = 1; back <= slotCount; back += 1) {
      const at = 4 * ((this.#slot - back + ringSlots) % ringSlots);
      for (const [column, list] of lists.entries()) {
        list[slotCount - back]! += this.#ring[at + column]!;
      }
    }
  }

  /** Advances the ring to `slot`, and clears the slots that it reuses. */
  #turnTo(slot: number): void {
    // If the wall clock was set back, clear the whole ring and continue from the new time.
    const passed = slot < this.#slot ? ringSlots : Math.min(slot - this.#slot, ringSlots);
    for (let back = 0; back < passed; back += 1) {
      const at = 4 * ((slot - back + ringSlots) % ringSlots);
      this.#ring.fill(0, at, at + 4);
    }
    this.#slot = slot;
  }
}

export class TrafficMeter {
  /** The meter of each volume, by uuid. It is evicted after 15 minutes without I/O. */
  readonly #volumes = new Map<string, VolumeMeter>();
  #slot = 0;

  /** Records a completed command. This is on the hot path, so it must be cheap. */
  answered(kind: string, elapsedMs: number, volume: string, doneBytes: number): void {
    const meter = this.#volumes.get(volume) ?? this.#added(volume);
    const { sums } = meter;
    sums.busyMs += elapsedMs;
    if (kind === "read") {
      sums.reads += 1;
      sums.readBytes += doneBytes;
    } else {
      sums.writes += 1;
      // Unmaps add no written bytes, however long their range is.
      if (kind === "write") sums.writeBytes += doneBytes;
    }
  }

  #added(volume: string): VolumeMeter {
    const meter = new VolumeMeter(this.#slot);
    this.#volumes.set(volume, meter);
    return meter;
  }

  /** Must be called every `tickMs`. */
  tick(wallMs: number): void {
    this.#slot = Math.floor(wallMs / slotMs);
    for (const [volume, meter] of this.#volumes) {
      meter.tick(this.#slot);
      if (Math.abs(this.#slot - meter.busySlot) > slotCount) this.#volumes.delete(volume);
    }
  }

  /** Yields the totals of each volume that had I/O in the last tick. */
  *now(): Generator<[volume: string, sums: Sums]> {
    for (const [volume, { last }] of this.#volumes) {
      if (last.reads + last.writes > 0) yield [volume, last];
    }
  }

  /** Returns a volume's totals since its meter was made. They begin anew after an eviction. */
  total(volume: string): Sums {
    return this.#volumes.get(volume)?.total ?? noSums();
  }

  /** Returns the history of one volume, or the sum of all volumes if `volume` is null. */
  history(volume: string | null): SlotSums {
    const lists = Array.from({ length: 4 }, () => new Array<number>(slotCount).fill(0));
    const all = volume === null ? [...this.#volumes.values()] : [this.#volumes.get(volume)];
    for (const meter of all) meter?.addTo(lists);
    const [readBytes, writeBytes, commands, busyMs] = lists;
    return {
      slot: this.#slot - 1,
      readBytes: readBytes!,
      writeBytes: writeBytes!,
      commands: commands!,
      busyMs: busyMs!,
    };
  }
}
