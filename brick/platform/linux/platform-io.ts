import { randomBytes } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import { assert } from "../../assert.ts";
import { allocateForRead, giveBack, isLent } from "../../memory/lent-memory.ts";
import { KiB } from "../../sizes.ts";
import type { Log } from "../log-levels.ts";
import {
  type Clock,
  type Disk,
  DiskError,
  type DiskFile,
  type Network,
  type Platform,
} from "../platform.ts";
import { Prng } from "../prng.ts";
import { fieldsText } from "../trace-ring.ts";
import { disableReadAhead, dropCache, readCached, reserveFileSpace } from "./c-library-io.ts";
import { CacheProbes } from "./cache-probes.ts";
import { call, toDiskError } from "./disk-call.ts";
import { checkLimits, preferWritesInPlace, statFileSystem } from "./file-system-io.ts";
import { spaceOf } from "./file-system-space.ts";
import { holdFolder } from "./held-folder-io.ts";
import { type KvMemory, openRealKv } from "./kv-io.ts";
import { type ReadDone, ReadRing } from "./read-ring-io.ts";
import { UncachedFile } from "./uncached-file.ts";

/**
 * The real `Platform`, on node:fs, RocksDB and the process's clock. Everything else in a brick uses
 * only that interface, so that it can also run in the simulator.
 */

/** Exit code after a failed assertion or flush. */
export const crashExitCode = 70;
/** User data is readable for the daemon's own user only. */
const folderMode = 0o700;
const fileMode = 0o600;
/** Larger reads never run on the main thread, even from the page cache. */
const blockingReadBytesMax = 64 * KiB;

export interface RealPlatformOptions {
  dataFolder: string;
  network: Network;
  log: Log;
  /** Whether traces are formatted and logged, at the level `debug`. */
  logsTraces?: (() => boolean) | undefined;
  /** Memory of the key-value store. */
  memory?: KvMemory;
  /** See `Disk.keptFilesMax`. */
  keptFilesMax?: number;
  /** See `Disk.indexDisk`. */
  indexFolder?: string | undefined;
}

export async function openRealPlatform(options: RealPlatformOptions): Promise<Platform> {
  const { dataFolder, indexFolder, network, log } = options;
  const disk = await openRealDisk(dataFolder, options);
  const indexDisk =
    indexFolder === undefined ? undefined : await openRealDisk(indexFolder, options);
  const folders = indexFolder === undefined ? dataFolder : `${dataFolder} or ${indexFolder}`;
  return {
    clock: realClock,
    disk: { ...disk, indexDisk },
    network,
    prng: new Prng(randomBytes(6).readUIntBE(0, 6)),
    log,
    trace: (name, fields) => {
      if (options.logsTraces?.()) log(`trace: ${name} ${fieldsText(fields)}`, "debug");
    },
    crash: (reason): never => {
      // Write synchronously, because the process exits before any asynchronous write would run.
      try {
        fs.writeSync(2, `brick stops: ${crashText(reason, folders)}\n`);
      } finally {
        // Exit even if nobody reads the log or its disk is full.
        process.exit(crashExitCode);
      }
    },
  };
}

/** For a disk error, the folder identifies the failing disk; a stack trace would not help. */
function crashText(reason: unknown, dataFolder: string): string {
  if (reason instanceof DiskError) return `${reason.message}, in ${dataFolder}`;
  return reason instanceof Error ? (reason.stack ?? reason.message) : String(reason);
}

export const realClock: Clock = {
  nowMs: () => performance.now(),
  wallMs: () => Date.now(),
  after: (delayMs, action) => {
    const timer = setTimeout(action, delayMs);
    return { cancel: () => clearTimeout(timer) };
  },
  soon: (action) => {
    setImmediate(action);
  },
};

/** Opens only the data directory, for files that are needed before the network can be set up. */
export async function openRealDisk(
  dataFolder: string,
  options: Pick<RealPlatformOptions, "memory" | "keptFilesMax"> = {},
): Promise<Disk> {
  await makeFolder(path.resolve(dataFolder));
  const { path: root, requireInPlace } = holdFolder(dataFolder);
  const at = (relative: string) => {
    const full = path.resolve(root, relative);
    assert(full === root || full.startsWith(`${root}${path.sep}`), `${relative} leads outside`);
    return full;
  };
  return {
    ...(await preferWritesInPlace(root)),
    keptFilesMax: options.keptFilesMax,
    open: async (relative, { create = false, uncached = false, synced = true } = {}) => {
      const full = at(relative);
      if (create) await makeFolder(path.dirname(full));
      // Most writes are synced at once; O_DSYNC does both in one call.
      const flags = fs.constants.O_RDWR | (synced ? fs.constants.O_DSYNC : 0);
      const file = create ? flags | fs.constants.O_CREAT : flags;
      const opened = async (more: number) =>
        new RealFile(
          await call<number>((done) => fs.open(full, file | more, fileMode, done)),
          relative,
          { synced },
        );
      const cached = await opened(0);
      if (!uncached || fs.constants.O_DIRECT === undefined) return cached;
      try {
        return new UncachedFile(cached, await opened(fs.constants.O_DIRECT));
      } catch {
        return cached;
      }
    },
    list: async (folder) => {
      try {
        return (await call<string[]>((done) => fs.readdir(at(folder), done))).sort();
      } catch (error) {
        if (error instanceof DiskError && error.code === "ENOENT") return [];
        throw error;
      }
    },
    remove: (relative) => call((done) => fs.unlink(at(relative), done)),
    rename: async (from, to) => {
      await makeFolder(path.dirname(at(to)));
      await call((done) => fs.rename(at(from), at(to), done));
    },
    syncFolder: (folder) => syncFolder(at(folder)),
    freeBytes: async () => {
      await requireInPlace();
      return spaceOf(await statFileSystem(root)).freeBytes;
    },
    checkLimits: (need) => checkLimits(root, need),
    openKv: async (folder) => {
      await makeFolder(at(folder));
      return openRealKv(at(folder), options.memory);
    },
  };
}

/** Undefined until the first read, and null where reads must use threads. */
let ring: ReadRing | null | undefined;

class RealFile implements DiskFile {
  readonly #fd: number;
  readonly #probes = new CacheProbes();
  readonly #name: string;
  readonly #synced: boolean;
  #open = true;
  /**
   * Whether `sync` has work to do in spite of O_DSYNC. Initially true, because a crashed process
   * may have left dirty pages. A change of the file's length also needs a sync.
   */
  #unsynced = true;

  constructor(fd: number, name: string, { synced }: { synced: boolean }) {
    this.#fd = fd;
    this.#name = name;
    this.#synced = synced;
    // Every reader asks for all that it needs. Reading ahead would only evict the index.
    disableReadAhead(fd);
  }

  readNow(offsetBytes: number, lengthBytes: number): Buffer | null {
    this.#check();
    if (lengthBytes > blockingReadBytesMax || !this.#probes.isWorthTrying()) return null;
    const bytes = allocateForRead(lengthBytes);
    const isHit = readCached(this.#fd, bytes, offsetBytes);
    this.#probes.record(isHit);
    if (isHit) return bytes;
    if (isLent(bytes)) giveBack(bytes);
    return null;
  }

  async read(offsetBytes: number, lengthBytes: number): Promise<Buffer> {
    const bytes = allocateForRead(lengthBytes);
    const count = await this.readInto(offsetBytes, bytes);
    return count === lengthBytes ? bytes : bytes.subarray(0, count);
  }

  /** Fills the buffer as far as the file goes; returns the number of bytes. */
  readInto(offsetBytes: number, into: Buffer): Promise<number> {
    this.#check();
    if (into.length === 0) return Promise.resolve(0);
    if (ring === undefined) ring = ReadRing.open();
    return new Promise((resolve, reject) => {
      let filled = 0;
      // A read can stop short before an unreadable page. The next one then fails.
      const done: ReadDone = (error, count) => {
        if (error) return reject(toDiskError(error));
        filled += count;
        if (count === 0 || filled === into.length) resolve(filled);
        else this.#startRead(offsetBytes + filled, into.subarray(filled), done);
      };
      this.#startRead(offsetBytes, into, done);
    });
  }

  #startRead(offsetBytes: number, into: Buffer, done: ReadDone): void {
    const onThread = () => fs.read(this.#fd, into, 0, into.length, offsetBytes, done);
    // The ring has errors of its own, such as EAGAIN. They must not count as disk errors.
    const completed: ReadDone = (error, count) =>
      error === null || error.code === "EIO" || !this.#open ? done(error, count) : onThread();
    if (ring?.read(this.#fd, into, offsetBytes, completed) !== true) onThread();
  }

  /** Always runs on another thread, so that a brick whose disk hangs can still say so. */
  write(offsetBytes: number, buffers: readonly Buffer[]): Promise<void> {
    this.#check();
    let left = buffers;
    let at = offsetBytes;
    let endBytes = offsetBytes;
    for (const buffer of buffers) endBytes += buffer.length;
    if (at === endBytes) return Promise.resolve();
    return new Promise((resolve, reject) => {
      const more = () => {
        fs.writev(this.#fd, left as Buffer[], at, (error, count) => {
          if (error) return reject(this.#forgetFailed(toDiskError(error)));
          at += count;
          if (at === endBytes) return resolve();
          left = without(left, count);
          more();
        });
      };
      more();
    });
  }

  sync(): Promise<void> {
    this.#check();
    // Without O_DSYNC, the file's direct handle may have written too.
    if (this.#synced && !this.#unsynced) return Promise.resolve();
    this.#unsynced = false;
    return call((done) => fs.fdatasync(this.#fd, done)).catch((error: DiskError) => {
      throw this.#forgetFailed(error);
    });
  }

  /** Linux keeps pages that it could not write as clean ones, which a start would trust. */
  #forgetFailed(error: DiskError): DiskError {
    this.#unsynced = true;
    if (this.#open) dropCache(this.#fd);
    return error;
  }

  async sizeBytes(): Promise<number> {
    this.#check();
    return (await call<fs.Stats>((done) => fs.fstat(this.#fd, done))).size;
  }

  async allocate(offsetBytes: number, lengthBytes: number): Promise<boolean> {
    this.#check();
    try {
      return await reserveFileSpace(this.#fd, offsetBytes, lengthBytes);
    } finally {
      this.#unsynced = true;
    }
  }

  truncate(sizeBytes: number): Promise<void> {
    this.#check();
    this.#unsynced = true;
    return call((done) => fs.ftruncate(this.#fd, sizeBytes, done));
  }

  close(): Promise<void> {
    this.#check();
    this.#open = false;
    ring?.submit();
    return call((done) => fs.close(this.#fd, done));
  }

  /** Guards against use after close, when another file may have the same descriptor. */
  #check(): void {
    assert(this.#open, `${this.#name} is closed`);
  }
}

/** The buffers without their first `count` bytes. */
function without(buffers: readonly Buffer[], count: number): readonly Buffer[] {
  let left = count;
  for (const [at, buffer] of buffers.entries()) {
    if (left < buffer.length) return [buffer.subarray(left), ...buffers.slice(at + 1)];
    left -= buffer.length;
  }
  return [];
}

/** New folders whose names are not durable yet, at most all of a brick's few. */
const unflushedFolders = new Set<string>();

/**
 * Makes the folder and its parents durably: a lost folder loses every file in it. The recursive
 * mkdir of Node.js would report a full quota as ENOENT.
 */
async function makeFolder(folder: string): Promise<void> {
  const make = () => call((done) => fs.mkdir(folder, folderMode, done));
  try {
    await make().catch(async (error: DiskError) => {
      if (error.code !== "ENOENT") throw error;
      await makeFolder(path.dirname(folder));
      await make();
    });
  } catch (error) {
    if ((error as DiskError).code !== "EEXIST") throw error;
    if (!unflushedFolders.has(folder)) return;
  }
  unflushedFolders.add(folder);
  await syncFolder(path.dirname(folder));
  unflushedFolders.delete(folder);
}

async function syncFolder(folder: string): Promise<void> {
  const fd = await call<number>((done) => fs.open(folder, "r", done));
  try {
    await call((done) => fs.fsync(fd, done));
  } finally {
    await call((done) => fs.close(fd, done));
  }
}
