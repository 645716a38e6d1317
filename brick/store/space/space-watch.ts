import type { Segments } from "../../log/segments.ts";
import type { Kv, Platform } from "../../platform/platform.ts";
import { Worker } from "../../platform/workers.ts";
import { MiB } from "../../sizes.ts";
import type { IndexSpace } from "./index-space.ts";
import type { SpaceGauge } from "./space-gauge.ts";
import type { StartupReserve } from "./startup-reserve.ts";

/** How often the free space is checked. */
const checkEveryMs = 500;
/** How often quotas and inodes are checked. That creates a file, so it costs more. */
const limitsEveryMs = 30_000;
/** Growth by this share of the capacity is reported at once, so gateways do not overfill it. */
const grownShare = 1 / 64;
/** The pause between steps of refilling the file that reserves space for the next startup. */
const pieceRestMs = 20;

interface WatchDeps {
  readonly platform: Platform;
  readonly segments: Segments;
  readonly indexSpace: IndexSpace;
  readonly startupReserve: StartupReserve;
  readonly kv: Kv;
  readonly gauge: SpaceGauge;
  /** Called when the brick starts or stops being full or low on space, or its data has grown. */
  changed(): void;
}

/** Watches the file system's free space, which other programs also consume. */
export class SpaceWatch {
  readonly #deps: WatchDeps;
  #wasFull = false;
  #wasShort = false;
  #reportedBytes = 0;
  #limitsDueMs = Number.NEGATIVE_INFINITY;
  readonly worker: Worker;

  constructor(deps: WatchDeps) {
    this.#deps = deps;
    this.worker = new Worker(deps.platform, "free space", () => this.#check());
    this.worker.start(checkEveryMs);
  }

  /** Resolves when the last check has ended. */
  close(): Promise<void> {
    return this.worker.close();
  }

  /** Calls `changed` if other bricks need an update on this brick's space. */
  checkGauge(): void {
    const { gauge, changed } = this.#deps;
    const isFull = gauge.isFull();
    const isShort = gauge.isShort();
    const storedBytes = gauge.storedBytes();
    const hasGrown = storedBytes - this.#reportedBytes >= grownShare * gauge.limits().newBytes;
    if (hasGrown || storedBytes < this.#reportedBytes) this.#reportedBytes = storedBytes;
    if (hasGrown || isFull !== this.#wasFull || isShort !== this.#wasShort) changed();
    if (isFull !== this.#wasFull || isShort !== this.#wasShort) {
      const isFileSystemFull = gauge.isFileSystemFull();
      this.#deps.platform.trace("space.changed", {
        isFull,
        isShort,
        isFileSystemFull,
        storedBytes,
      });
    }
    this.#wasFull = isFull;
    this.#wasShort = isShort;
  }

  async #check(): Promise<number | null> {
    const { platform, segments, indexSpace, startupReserve } = this.#deps;
    const freeBytes = await platform.disk.freeBytes();
    const { indexDisk } = platform.disk;
    const indexFreeBytes = indexDisk === undefined ? freeBytes : await indexDisk.freeBytes();
    if (platform.clock.nowMs() >= this.#limitsDueMs) {
      this.#limitsDueMs = platform.clock.nowMs() + limitsEveryMs;
      await segments.watchLimits();
    }
    if (this.worker.isStopped) return null;
    segments.noteFreeSpace(freeBytes);
    indexSpace.noteFreeSpace(indexFreeBytes);
    const { kv, gauge } = this.#deps;
    gauge.capacity.noteSpareSpace(freeBytes - segments.floorBytes);
    this.checkGauge();
    // Raft and the keys wait for space too, and the way out of a full cluster needs them.
    if (platform.disk.reservesNothing && freeBytes < MiB) await startupReserve.lend();
    const unflushedBytes = indexDisk === undefined ? kv.unflushedBytes() : 0;
    // Under a quota, the free bytes are not the brick's to take.
    const floorBytes = segments.isDiskFull ? Number.POSITIVE_INFINITY : segments.floorBytes;
    const goesOn = await startupReserve.refill(freeBytes, unflushedBytes, floorBytes);
    return goesOn ? pieceRestMs : checkEveryMs;
  }
}
