import type { Segments } from "../../log/segments.ts";
import type { Kv, Platform } from "../../platform/platform.ts";
import type { IndexSpace } from "./index-space.ts";
import type { SpaceGauge } from "./space-gauge.ts";
import type { StartupReserve } from "./startup-reserve.ts";

/** How often the free space is checked. */
const checkEveryMs = 500;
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
  readonly diskFloorBytes: number;
  readonly gauge: SpaceGauge;
  isClosed(): boolean;
  /** Called when the brick starts or stops being full or low on space, or its data has grown. */
  changed(): void;
}

/** Watches the file system's free space, which other programs also consume. */
export class SpaceWatch {
  readonly #deps: WatchDeps;
  #wasFull = false;
  #wasShort = false;
  #reportedBytes = 0;
  #checking: Promise<void> = Promise.resolve();

  constructor(deps: WatchDeps) {
    this.#deps = deps;
  }

  start(afterMs = checkEveryMs): void {
    const { platform, isClosed } = this.#deps;
    platform.clock.after(afterMs, () => {
      if (isClosed()) return;
      this.#checking = this.#check().catch((error: unknown) => platform.crash(error));
    });
  }

  /** Call after closing the store. Resolves when the last check has ended. */
  idle(): Promise<void> {
    return this.#checking;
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
    this.#wasFull = isFull;
    this.#wasShort = isShort;
  }

  async #check(): Promise<void> {
    const { platform, segments, indexSpace, startupReserve, isClosed } = this.#deps;
    const freeBytes = await platform.disk.freeBytes();
    const { indexDisk } = platform.disk;
    const indexFreeBytes = indexDisk === undefined ? freeBytes : await indexDisk.freeBytes();
    if (isClosed()) return;
    segments.noteFreeSpace(freeBytes);
    indexSpace.noteFreeSpace(indexFreeBytes);
    this.checkGauge();
    const { kv, diskFloorBytes } = this.#deps;
    const unflushedBytes = indexDisk === undefined ? kv.unflushedBytes() : 0;
    const goesOn = await startupReserve.refill(freeBytes, unflushedBytes, diskFloorBytes);
    if (!isClosed()) this.start(goesOn ? pieceRestMs : checkEveryMs);
  }
}
