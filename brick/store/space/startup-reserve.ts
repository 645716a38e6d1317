import { zeroBlockBytes, zeros } from "../../memory/zero-block.ts";
import { sizeText } from "../../metrics/size-text.ts";
import { pauseFor } from "../../platform/pause.ts";
import {
  DiskError,
  type DiskFile,
  indexDiskOf,
  isNoSpace,
  type Platform,
} from "../../platform/platform.ts";
import { type Shortage, shortages } from "../../platform/shortages.ts";
import { MiB } from "../../sizes.ts";

/** A file of zeros that holds disk space for the next startup. It is never read. */
export const startupReservePath = "startup-reserve";
const indexFolder = "index";
/** Matches RocksDB's write-ahead log files, which it rewrites as a table at startup. */
const indexLogPattern = /\.log$/;
/** Opening the index also writes new manifests and options; 2 MiB were measured. */
const indexStartBytes = 3 * MiB;
/** Other files that a start creates: Raft's log, and the first zeros of the brick's log. */
const otherStartBytes = 5 * MiB;
/** The files that opening the index creates before it deletes any. */
const indexStartFiles = 6;
/** The largest size of the reserve file. It exceeds what an index may have to flush at startup. */
const startupReserveBytesMax = 128 * MiB;
/** Space left free when refilling the reserve soon after startup, while other files still grow. */
const leftBytes = 2 * MiB;
/** After this many free-space checks, startup is considered over and other files stop growing. */
const settledChecks = 5;
/** The blocks of zeros written per step. The pause between steps lets the brick do other work. */
const pieceSlicesMax = 8;
/** How often a full file system is checked again during a start. */
export const startRetryMs = 2000;

/**
 * Keeps space for the next start, which has to write even if others have filled the file system.
 * The reserve is a file: a start truncates it by as much as it needs and refills it later. The
 * contents do not matter, so a power cut can do no harm. An index on another disk has no reserve:
 * a start waits until that disk has space.
 */
export class StartupReserve {
  readonly #platform: Platform;
  #sizeBytes = 0;
  /** Bytes that startups have taken from the reserve file and that are not refilled yet. */
  #releasedBytes = 0;
  #checkCount = 0;
  /** True if the last refill stopped early and should continue soon. */
  #hasMoreToRefill = false;

  private constructor(platform: Platform) {
    this.#platform = platform;
  }

  static async open(platform: Platform): Promise<StartupReserve> {
    const reserve = new StartupReserve(platform);
    await reserve.#withFile(false, async (file) => {
      reserve.#sizeBytes = await file.sizeBytes();
      // An earlier startup may have used the reserve, and the process ended before refilling it.
      reserve.#releasedBytes = Math.max(0, indexStartBytes + otherStartBytes - reserve.#sizeBytes);
    });
    return reserve;
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** Resolves when there is enough disk space to start, shrinking the reserve file if necessary. */
  async waitForSpace(): Promise<void> {
    const { disk } = this.#platform;
    for (let isFirst = true; ; isFirst = false) {
      const logBytes = disk.indexDisk === undefined ? await this.#indexLogBytes() : 0;
      const indexBytes = indexStartBytes + logBytes;
      const freeBytes = await disk.freeBytes();
      if (freeBytes + this.#sizeBytes >= indexBytes) {
        await this.#release(indexBytes + otherStartBytes - freeBytes);
        if (!isFirst) this.#platform.log("store: there is enough space now, starting", "info");
        return;
      }
      await this.#logAndWait(isFirst, freeBytes, indexBytes);
    }
  }

  /** Opens the index, and retries while there is no space for that. */
  async openIndex<T>(open: () => Promise<T>): Promise<T> {
    for (let isFirst = true; ; isFirst = false) {
      try {
        return await open();
      } catch (error) {
        if (!isNoSpace(error)) throw error;
      }
      const { disk } = this.#platform;
      const isApart = disk.indexDisk !== undefined;
      const freeBytes = await indexDiskOf(disk).freeBytes();
      const neededBytes = indexStartBytes + (await this.#indexLogBytes());
      if (!isApart) await this.#release(this.#sizeBytes);
      if (isApart && isFirst)
        this.#platform.log("store: the index's own disk (--index) has no space", "warn");
      // A quota can refuse writes despite free space, so always log a need above what is free.
      await this.#logAndWait(isFirst, freeBytes, Math.max(neededBytes, freeBytes + 1));
    }
  }

  /**
   * Refills the reserve to what the next start will need. It leaves `floorBytes` free, except for
   * space that this start took from the reserve. Returns whether to continue soon.
   */
  async refill(freeBytes: number, unflushedBytes: number, floorBytes: number): Promise<boolean> {
    const startBytes = indexStartBytes + otherStartBytes + unflushedBytes;
    const wantedBytes = Math.min(startBytes, startupReserveBytesMax);
    if (!this.#hasMoreToRefill) this.#checkCount += 1;
    this.#hasMoreToRefill = false;
    if (this.#sizeBytes >= wantedBytes) return false;
    const isOwed = this.#releasedBytes > 0;
    const owedFloorBytes = this.#checkCount < settledChecks ? leftBytes : 0;
    let left = freeBytes - (isOwed ? owedFloorBytes : floorBytes);
    if (left < zeroBlockBytes) return false;
    const mayGoOn = () =>
      this.#releasedBytes > 0 && left >= zeroBlockBytes && this.#sizeBytes < wantedBytes;
    await this.#withFile(true, async (file) => {
      let slices = 0;
      do {
        await file.write(this.#sizeBytes, [zeros]);
        await file.sync();
        this.#sizeBytes += zeroBlockBytes;
        this.#releasedBytes = Math.max(0, this.#releasedBytes - zeroBlockBytes);
        left -= zeroBlockBytes;
        slices += 1;
      } while (slices < pieceSlicesMax && mayGoOn());
      this.#hasMoreToRefill = mayGoOn();
    });
    if (this.#sizeBytes <= zeroBlockBytes) await this.#platform.disk.syncFolder("");
    return this.#hasMoreToRefill;
  }

  async #release(bytes: number): Promise<void> {
    const given = Math.min(bytes, this.#sizeBytes);
    if (given <= 0) return;
    await this.#withFile(false, async (file) => {
      await file.truncate(this.#sizeBytes - given);
      await file.sync();
    });
    this.#sizeBytes -= given;
    this.#releasedBytes += given;
    const reserve = `${sizeText(given)} that were reserved for it`;
    this.#platform.log(`store: the file system is full, this start uses ${reserve}`, "warn");
  }

  async #logAndWait(isFirst: boolean, freeBytes: number, neededBytes: number): Promise<void> {
    const { clock } = this.#platform;
    const amounts = `${sizeText(freeBytes)} are free, ${sizeText(neededBytes)} are needed`;
    const again = `it is asked again every ${startRetryMs / 1000} s`;
    const why = `the file system is full: ${amounts}`;
    if (isFirst) this.#platform.log(`store: cannot start, ${why}; ${again}`, "error");
    await pauseFor(clock, startRetryMs);
  }

  async #indexLogBytes(): Promise<number> {
    const disk = indexDiskOf(this.#platform.disk);
    let bytes = 0;
    for (const name of await disk.list(indexFolder)) {
      if (!indexLogPattern.test(name)) continue;
      const file = await disk.open(`${indexFolder}/${name}`);
      bytes += await file.sizeBytes();
      await file.close();
    }
    return bytes;
  }

  /** Runs `action` on the file. Does nothing if the file is missing or there is no space. */
  async #withFile(create: boolean, action: (file: DiskFile) => Promise<void>): Promise<void> {
    try {
      const file = await this.#platform.disk.open(startupReservePath, { create });
      try {
        await action(file);
      } finally {
        await file.close();
      }
    } catch (error) {
      const isAbsent = error instanceof DiskError && error.code === "ENOENT";
      if (!isAbsent && !isNoSpace(error)) throw error;
    }
  }
}

/** What a start lacks. It follows the word "full". */
export function lackText(code: Shortage, freeBytes: number, neededBytes: number): string {
  const [free, needed] = [freeBytes, neededBytes].map(sizeText);
  const { cause } = shortages[code];
  if (code === "ENOINODE") return `${cause}: ${indexStartFiles} are needed`;
  if (code === "EDQUOT") return `${cause}: ${needed} are needed`;
  const refusal = freeBytes < neededBytes ? "" : ", but it refuses them";
  return `: ${free} are free, ${needed} are needed${refusal}`;
}
