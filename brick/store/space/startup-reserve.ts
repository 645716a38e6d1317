import { zeroBlockBytes, zeros } from "../../memory/zero-block.ts";
import { sizeText } from "../../metrics/size-text.ts";
import { pauseFor } from "../../platform/pause.ts";
import {
  type Disk,
  DiskError,
  type DiskFile,
  indexDiskOf,
  isNoSpace,
  type NoSpaceError,
  type Platform,
} from "../../platform/platform.ts";
import { type Shortage, shortages } from "../../platform/shortages.ts";
import { MiB } from "../../sizes.ts";

/** A file that holds disk space for the next startup. It is never read. */
export const startupReservePath = "startup-reserve";
const indexFolder = "index";
/** Matches RocksDB's write-ahead log files, which it rewrites as a table at startup. */
const indexLogPattern = /\.log$/;
/** Opening the index also writes new manifests and options; 2 MiB were measured. */
const indexStartBytes = 3 * MiB;
/** Other files that a start creates: Raft's log, and the first zeros of the brick's log. */
const otherStartBytes = 5 * MiB;
/** The least with which a start succeeds. */
const keptBytesMin = indexStartBytes + 1 * MiB;
/** Where nothing else is reserved, this lets a running brick log its trims and failovers. */
const wayOutBytes = 16 * MiB;
/** The files that opening the index creates before it deletes any. */
export const indexStartFiles = 6;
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
  /** What a running brick leaves of the reserve. */
  #keptBytes = keptBytesMin;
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
        const wantedBytes = indexBytes + otherStartBytes;
        const limit = freeBytes < wantedBytes ? null : await hiddenLimit(disk, wantedBytes);
        const isLimited = limit !== null && limit.code !== "ENOINODE";
        await this.#useForStart(wantedBytes - (isLimited ? 0 : freeBytes));
        if (!isFirst) this.#platform.log("store: there is enough space now, starting", "info");
        return;
      }
      await this.#logAndWait(isFirst, lackText("ENOSPC", freeBytes, indexBytes));
    }
  }

  /** Runs a step of the start, and repeats it while its disk has no space for it. */
  async retryStep<T>(step: () => Promise<T>, disk = this.#platform.disk): Promise<T> {
    for (let isFirst = true; ; isFirst = false) {
      let refusal: NoSpaceError;
      try {
        return await step();
      } catch (error) {
        if (!isNoSpace(error)) throw error;
        refusal = error;
      }
      const isApart = disk !== this.#platform.disk;
      const neededBytes = indexStartBytes + (await this.#indexLogBytes());
      const { code } = (await hiddenLimit(disk, neededBytes)) ?? refusal;
      if (!isApart && code !== "ENOINODE") await this.#useForStart(this.#sizeBytes);
      if (isApart && isFirst)
        this.#platform.log("store: the index's own disk (--index) has no space", "warn");
      await this.#logAndWait(isFirst, lackText(code, await disk.freeBytes(), neededBytes));
    }
  }

  /** Frees a little for a running brick, unless the next start needs it. Returns whether it did. */
  async lend(): Promise<boolean> {
    if (this.#sizeBytes - zeroBlockBytes < this.#keptBytes) return false;
    const givenBytes = await this.#release(zeroBlockBytes);
    this.#releasedBytes = Math.max(0, this.#keptBytes - this.#sizeBytes);
    return givenBytes > 0;
  }

  /**
   * Refills the reserve to what the next start will need. It leaves `floorBytes` free, except for
   * space that this start took from the reserve. Returns whether to continue soon.
   */
  async refill(freeBytes: number, unflushedBytes: number, floorBytes: number): Promise<boolean> {
    const startBytes = indexStartBytes + otherStartBytes + unflushedBytes;
    const runningBytes = this.#platform.disk.reservesNothing ? wayOutBytes : 0;
    const wantedBytes = Math.min(startBytes, startupReserveBytesMax) + runningBytes;
    this.#keptBytes = keptBytesMin + unflushedBytes;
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
        await file.write(this.#sizeBytes, [this.#filler()]);
        await file.sync();
        this.#sizeBytes += zeroBlockBytes;
        this.#releasedBytes = Math.max(0, this.#releasedBytes - zeroBlockBytes);
        left -= zeroBlockBytes;
        slices += 1;
      } while (slices < pieceSlicesMax && mayGoOn());
      this.#hasMoreToRefill = mayGoOn();
      if (this.#sizeBytes <= zeroBlockBytes) await this.#platform.disk.syncFolder("");
    });
    return this.#hasMoreToRefill;
  }

  async #useForStart(bytes: number): Promise<void> {
    const givenBytes = await this.#release(bytes);
    if (givenBytes === 0) return;
    this.#releasedBytes += givenBytes;
    const reserve = `${sizeText(givenBytes)} that were reserved for it`;
    this.#platform.log(`store: the file system is full, this start uses ${reserve}`, "warn");
  }

  /** Returns how many bytes the file system got back. */
  async #release(bytes: number): Promise<number> {
    const beforeBytes = this.#sizeBytes;
    const given = Math.min(bytes, beforeBytes);
    if (given <= 0) return 0;
    this.#sizeBytes -= given;
    await this.#withFile(false, async (file) => {
      try {
        await file.truncate(this.#sizeBytes);
      } catch (error) {
        if (!isNoSpace(error)) throw error;
        // At its quota, btrfs refuses to truncate a file, but still deletes it.
        await this.#platform.disk.remove(startupReservePath);
        this.#sizeBytes = 0;
      }
      await file.sync();
    });
    return Math.max(0, beforeBytes - this.#sizeBytes);
  }

  /** ZFS stores zeros without taking space. */
  #filler(): Buffer {
    const { disk, prng } = this.#platform;
    return disk.reservesNothing ? prng.fill(Buffer.alloc(zeroBlockBytes)) : zeros;
  }

  async #logAndWait(isFirst: boolean, lack: string): Promise<void> {
    const { clock } = this.#platform;
    const again = `it is asked again every ${startRetryMs / 1000} s`;
    const why = `the file system is full${lack}`;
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

async function hiddenLimit(disk: Disk, bytes: number): Promise<NoSpaceError | null> {
  try {
    await disk.checkLimits?.({ bytes, files: indexStartFiles });
    return null;
  } catch (error) {
    if (isNoSpace(error)) return error;
    throw error;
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
