import { randomBytes } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import { assert } from "../assert.ts";
import {
  type Clock,
  type Disk,
  DiskError,
  type DiskFile,
  type Host,
  type Network,
} from "../host/host.ts";
import { Prng } from "../host/prng.ts";
import { allocateForRead } from "../memory/read-buffers.ts";
import { KiB } from "../sizes.ts";
import { AlignedMemory } from "./aligned-memory-io.ts";
import { BlockingPace } from "./blocking-pace.ts";
import { reserveFileSpace } from "./c-library-io.ts";
import { call, toDiskError } from "./disk-call.ts";
import { type KvMemory, openRealKv } from "./kv-io.ts";
import { UncachedFile } from "./uncached-file-io.ts";

/**
 * The real `Host`, on node:fs, RocksDB and the process's clock. Everything else in a brick uses
 * only that interface, so that it can also run in the simulator.
 */

/** Exit code after a failed assertion or flush. */
export const crashExitCode = 70;
/** User data is readable for the daemon's own user only. */
const folderMode = 0o700;
const fileMode = 0o600;
/** Name of a short-lived file for testing direct I/O. */
const probeName = "probe";
/** Larger reads and writes always run on a worker thread. */
const blockingReadBytesMax = 64 * KiB;
const blockingWriteBytesMax = 256 * KiB;
/** A commit this small holds only one or two commands, so blocking on it delays little else. */
const loneWriteBytesMax = 16 * KiB;
/** Small commits may block for this share of the time, enough for one stall in a hundred. */
const loneLostShareMax = 1 / 8;

export interface RealHostOptions {
  dataFolder: string;
  network: Network;
  log: (line: string) => void;
  /** Memory of the key-value store. */
  memory?: KvMemory;
  /** See `Disk.keptFilesMax`. */
  keptFilesMax?: number;
  /** See `Disk.indexDisk`. */
  indexFolder?: string | undefined;
}

export async function openRealHost(options: RealHostOptions): Promise<Host> {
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
  options: Pick<RealHostOptions, "memory" | "keptFilesMax"> = {},
): Promise<Disk> {
  const root = path.resolve(dataFolder);
  await makeFolder(root);
  const at = (relative: string) => {
    const full = path.resolve(root, relative);
    assert(full === root || full.startsWith(`${root}${path.sep}`), `${relative} leads outside`);
    return full;
  };
  const paces: Paces = {
    // A read takes microseconds from the page cache, about as long as a thread switch from a fast
    // disk, and ten milliseconds from a slow one.
    read: new BlockingPace({ quickMs: 0.2, mayHaveWaited: deviceReads() }),
    write: new BlockingPace({ quickMs: 0.15 }),
    loneWrite: new BlockingPace({ quickMs: 0.5, lostShareMax: loneLostShareMax }),
  };
  // Memory for direct I/O. Undefined until first needed, and null if direct I/O is unavailable.
  let aligned: AlignedMemory | null | undefined;
  return {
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
          { paces, synced },
        );
      const cached = await opened(0);
      if (!uncached) return cached;
      if (aligned === undefined) aligned = AlignedMemory.open(path.join(root, probeName));
      if (aligned === null) return cached;
      try {
        return new UncachedFile(cached, await opened(fs.constants.O_DIRECT), aligned);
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
      const stats = await call<fs.StatsFs>((done) => fs.statfs(root, done));
      return stats.bavail * stats.bsize;
    },
    openKv: async (folder) => {
      await makeFolder(at(folder));
      return openRealKv(at(folder), options.memory);
    },
  };
}

/**
 * Returns a function that reports whether this process has read from a device since the previous
 * call. It reports true if the system seems to keep no I/O statistics (no writes are counted).
 */
function deviceReads(): () => boolean {
  let before = 0;
  return () => {
    const { fsRead, fsWrite } = process.resourceUsage();
    const none = fsWrite > 0 && fsRead === before;
    before = fsRead;
    return !none;
  };
}

interface Paces {
  readonly read: BlockingPace;
  readonly write: BlockingPace;
  readonly loneWrite: BlockingPace;
}

class RealFile implements DiskFile {
  readonly #fd: number;
  readonly #name: string;
  readonly #paces: Paces;
  readonly #synced: boolean;
  #open = true;
  /**
   * Whether `sync` has work to do. Initially true even with O_DSYNC, because a crashed process may
   * have left dirty pages. A change of the file's length also needs a sync.
   */
  #unsynced = true;

  constructor(fd: number, name: string, { paces, synced }: { paces: Paces; synced: boolean }) {
    this.#fd = fd;
    this.#name = name;
    this.#paces = paces;
    this.#synced = synced;
  }

  readNow(offsetBytes: number, lengthBytes: number): Buffer | null {
    this.#check();
    if (lengthBytes > blockingReadBytesMax) return null;
    if (!this.#paces.read.mayBlock(performance.now())) return null;
    const bytes = allocateForRead(lengthBytes);
    try {
      const filled = this.#blocking(this.#paces.read, () =>
        fs.readSync(this.#fd, bytes, 0, lengthBytes, offsetBytes),
      );
      return filled === lengthBytes ? bytes : null;
    } catch (error) {
      throw toDiskError(error as NodeJS.ErrnoException);
    }
  }

  /** Fills the buffers as far as the file goes; returns the number of bytes. */
  readInto(offsetBytes: number, buffers: readonly Buffer[]): Promise<number> {
    this.#check();
    return call((done) => fs.readv(this.#fd, buffers as Buffer[], offsetBytes, done));
  }

  read(offsetBytes: number, lengthBytes: number, isCold = false): Promise<Buffer> {
    this.#check();
    try {
      const now = isCold ? null : this.readNow(offsetBytes, lengthBytes);
      if (now !== null) return Promise.resolve(now);
    } catch (error) {
      return Promise.reject(error);
    }
    const bytes = allocateForRead(lengthBytes);
    let filled = 0;
    return new Promise((resolve, reject) => {
      const more = () => {
        const left = lengthBytes - filled;
        fs.read(this.#fd, bytes, filled, left, offsetBytes + filled, (error, count) => {
          if (error) return reject(toDiskError(error));
          filled += count;
          if (count === 0) resolve(bytes.subarray(0, filled));
          else if (filled === lengthBytes) resolve(bytes);
          else more();
        });
      };
      if (lengthBytes === 0) resolve(bytes);
      else more();
    });
  }

  write(offsetBytes: number, buffers: readonly Buffer[]): Promise<void> {
    this.#check();
    if (!this.#synced) this.#unsynced = true;
    let left = buffers;
    let at = offsetBytes;
    let endBytes = offsetBytes;
    for (const buffer of buffers) endBytes += buffer.length;
    const wrote = (count: number) => {
      at += count;
      if (at < endBytes) left = without(left, count);
    };
    const lengthBytes = endBytes - at;
    const { write, loneWrite } = this.#paces;
    const pace = lengthBytes <= loneWriteBytesMax ? loneWrite : write;
    const isShort = lengthBytes > 0 && lengthBytes <= blockingWriteBytesMax;
    if (isShort && pace.mayBlock(performance.now())) {
      try {
        wrote(this.#blocking(pace, () => fs.writevSync(this.#fd, left as Buffer[], at)));
      } catch (error) {
        return Promise.reject(toDiskError(error as NodeJS.ErrnoException));
      }
    }
    if (at === endBytes) return Promise.resolve();
    return new Promise((resolve, reject) => {
      const more = () => {
        fs.writev(this.#fd, left as Buffer[], at, (error, count) => {
          if (error) return reject(toDiskError(error));
          wrote(count);
          if (at === endBytes) resolve();
          else more();
        });
      };
      more();
    });
  }

  sync(): Promise<void> {
    this.#check();
    if (!this.#unsynced) return Promise.resolve();
    this.#unsynced = false;
    return call((done) => fs.fdatasync(this.#fd, done));
  }

  #blocking(pace: BlockingPace, act: () => number): number {
    const startMs = performance.now();
    const count = act();
    pace.recordCall(performance.now() - startMs);
    return count;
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

/** Makes the folder and its parents durably: a lost folder loses every file in it. */
async function makeFolder(folder: string): Promise<void> {
  const options = { recursive: true, mode: folderMode } as const;
  const first = await call<string | undefined>((done) => fs.mkdir(folder, options, done));
  if (first === undefined) return;
  for (let made = folder; ; made = path.dirname(made)) {
    await syncFolder(path.dirname(made));
    if (made === first || made === path.dirname(made)) return;
  }
}

async function syncFolder(folder: string): Promise<void> {
  const fd = await call<number>((done) => fs.open(folder, "r", done));
  try {
    await call((done) => fs.fsync(fd, done));
  } finally {
    await call((done) => fs.close(fd, done));
  }
}
