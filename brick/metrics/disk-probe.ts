import { ChangeWaits } from "../platform/change-waits.ts";
import { type Disk, type DiskFile, isNoSpace, type Platform } from "../platform/platform.ts";
import type { Workers } from "../platform/workers.ts";
import { KiB } from "../sizes.ts";

/**
 * The latency of real writes says little about a disk's health: it follows their size, and a brick
 * that is bypassed has none. So every brick overwrites and flushes one page each second, and the
 * leader compares how long that takes (control/membership/impairments.ts).
 *
 * Time is counted in ticks of a timer. A process that is frozen or starved sees few ticks, and so
 * does not blame its disk.
 */

export const diskProbePath = "disk-probe";
const page = Buffer.alloc(4096, "endisk ");
const probeEveryMs = 1000;
const tickMs = 20;
/** A disk is slow only if so many probes in a row were. */
const bestOfProbes = 8;
const worstOfProbes = 3;
/** Any sound disk writes so fast. A probe that queues behind such writes shows only load. */
const soundBytesPerMs = 64 * KiB;

/** How long a brick's recent probes took, rounded down to ticks. */
export interface DiskLatency {
  /** The fastest of the last eight, less the time that the writes beside it may fairly take. */
  readonly bestMs: number;
  /** The slowest of the last three and the one in flight. */
  readonly worstMs: number;
  /** The age of the one in flight. */
  readonly pendingMs: number;
}

/** Probes the disk of the log, and that of the index if it has its own. */
export class DiskProbe {
  readonly #disks: readonly Disk[];
  readonly #files = new Map<Disk, DiskFile>();
  readonly #ends: ChangeWaits;
  readonly #writtenBytes: () => number;
  #recent = Array.from({ length: bestOfProbes }, () => ({ tookMs: 0, ownMs: 0 }));
  #pendingMs = 0;
  readonly close: () => Promise<void>;

  constructor({ disk, clock }: Platform, workers: Workers, writtenBytes: () => number) {
    this.#writtenBytes = writtenBytes;
    this.#disks = disk.indexDisk ? [disk, disk.indexDisk] : [disk];
    this.#ends = new ChangeWaits(clock);
    const worker = workers.add("disk probe", () => this.#probe(), probeEveryMs);
    this.close = async () => {
      await worker.close();
      for (const file of this.#files.values()) await file.close();
    };
  }

  latency(): DiskLatency {
    const pendingMs = this.#pendingMs;
    const worstMs = Math.max(
      pendingMs,
      ...this.#recent.slice(-worstOfProbes).map((it) => it.tookMs),
    );
    return { bestMs: Math.min(...this.#recent.map((it) => it.ownMs)), worstMs, pendingMs };
  }

  async #probe(): Promise<number> {
    const bytesBefore = this.#writtenBytes();
    const written = Promise.all(this.#disks.map((disk) => this.#write(disk)));
    let isOver = false;
    const end = () => {
      isOver = true;
      this.#ends.changed();
    };
    written.then(end, end);
    await this.#ends.next(tickMs);
    while (!isOver) {
      this.#pendingMs += tickMs;
      await this.#ends.next(tickMs);
    }
    await written;
    const tookMs = this.#pendingMs;
    this.#pendingMs = 0;
    const busyMs = Math.floor((this.#writtenBytes() - bytesBefore) / soundBytesPerMs);
    this.#recent = [...this.#recent.slice(1), { tookMs, ownMs: Math.max(0, tookMs - busyMs) }];
    return Math.max(0, probeEveryMs - tookMs);
  }

  async #write(disk: Disk): Promise<void> {
    try {
      const file = this.#files.get(disk) ?? (await disk.open(diskProbePath, { create: true }));
      this.#files.set(disk, file);
      await file.write(0, [page]);
      await file.sync();
    } catch (error) {
      if (!isNoSpace(error)) throw error;
    }
  }
}
