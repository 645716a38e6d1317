/**
 * What hosts do with the volumes that this brick serves: rates of the last seconds, and a history
 * of 15 minutes. Plain: the caller says what time it is.
 */

/** How often the rates are taken. */
export const tickMs = 2000;
export const slotMs = 10_000;
export const slotCount = 90;
/** One more than is shown, because the newest one is not over yet. */
const ringSlots = slotCount + 1;

/** Sums over some time. */
export interface Sums {
  readBytes: number;
  writeBytes: number;
  reads: number;
  writes: number;
  /** Time that the commands took together. */
  busyMs: number;
}

const noSums = (): Sums => ({ readBytes: 0, writeBytes: 0, reads: 0, writes: 0, busyMs: 0 });

/** Sums of slots of 10 s, which bricks number alike by their wall clocks. */
export interface SlotSums {
  /** The newest slot that is over. */
  readonly slot: number;
  /** Oldest first, `slotCount` each. */
  readonly readBytes: readonly number[];
  readonly writeBytes: readonly number[];
  readonly commands: readonly number[];
  readonly busyMs: readonly number[];
}

class VolumeMeter {
  /** Since the last tick. */
  sums = noSums();
  /** The sums of the last whole tick. */
  last = noSums();
  /** Four sums for each slot; slot n is at n modulo `ringSlots`. */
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
    this.sums = noSums();
  }

  /** Adds the slots that are over to the lists, whose last place is the newest of them. */
  addTo(lists: readonly number[][]): void {
    for (let back = 1; back <= slotCount; back += 1) {
      const at = 4 * ((this.#slot - back + ringSlots) % ringSlots);
      for (const [column, list] of lists.entries()) {
        list[slotCount - back]! += this.#ring[at + column]!;
      }
    }
  }

  /** Empties the slots that have passed without a tick. */
  #turnTo(slot: number): void {
    // The wall clock may have been set back; the slots then go on from there.
    const passed = slot < this.#slot ? ringSlots : Math.min(slot - this.#slot, ringSlots);
    for (let back = 0; back < passed; back += 1) {
      const at = 4 * ((slot - back + ringSlots) % ringSlots);
      this.#ring.fill(0, at, at + 4);
    }
    this.#slot = slot;
  }
}

export class TrafficMeter {
  /** By the volume's uuid; without entry: nothing for 15 minutes. */
  readonly #volumes = new Map<string, VolumeMeter>();
  #slot = 0;

  /** A command has ended. Called for each one, so it must be cheap. */
  answered(kind: string, elapsedMs: number, volume: string, doneBytes: number): void {
    const meter = this.#volumes.get(volume) ?? this.#added(volume);
    const { sums } = meter;
    sums.busyMs += elapsedMs;
    if (kind === "read") {
      sums.reads += 1;
      sums.readBytes += doneBytes;
    } else {
      sums.writes += 1;
      // An unmap writes nothing, however long its range is.
      if (kind === "write") sums.writeBytes += doneBytes;
    }
  }

  #added(volume: string): VolumeMeter {
    const meter = new VolumeMeter(this.#slot);
    this.#volumes.set(volume, meter);
    return meter;
  }

  /** Call it every `tickMs`. */
  tick(wallMs: number): void {
    this.#slot = Math.floor(wallMs / slotMs);
    for (const [volume, meter] of this.#volumes) {
      meter.tick(this.#slot);
      if (Math.abs(this.#slot - meter.busySlot) > slotCount) this.#volumes.delete(volume);
    }
  }

  /** The sums of the last tick, of volumes that were used in it. */
  *now(): Generator<[volume: string, sums: Sums]> {
    for (const [volume, { last }] of this.#volumes) {
      if (last.reads + last.writes > 0) yield [volume, last];
    }
  }

  /** null: all volumes together. */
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
