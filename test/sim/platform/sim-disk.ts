import { assert } from "../../../brick/assert.ts";
import { type Disk, DiskError, type DiskFile, type Kv } from "../../../brick/platform/platform.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import { TiB } from "../../../brick/sizes.ts";
import { type EventOwner, eventKind, type Guard, type SimClock } from "./sim-clock.ts";
import { SimFile } from "./sim-file.ts";
import { type KvMachine, openSimKv, SimKvStore } from "./sim-kv.ts";

/** Disk operation codes, as recorded in the trace hash. */
const operation = {
  open: 1,
  list: 2,
  remove: 3,
  rename: 4,
  syncFolder: 5,
  freeBytes: 6,
  openKv: 7,
  read: 8,
  write: 9,
  sync: 10,
  size: 11,
  truncate: 12,
  close: 13,
  writeKv: 14,
  allocate: 15,
};

/** Chance that a synchronous read (`readNow`) declines, so that the async path is tested too. */
const readsNotNowChance = 1 / 2;
/** Opening the key-value store needs free inodes for so many files. */
const kvOpenFiles = 6;

/** The latency and fault settings of one machine's disk. They may be changed at any time. */
export interface DiskDials {
  readMs: readonly [number, number];
  writeMs: readonly [number, number];
  syncMs: readonly [number, number];
  /** Bandwidth limit. Transfer time is added to the latency of each call. */
  bytesPerSecond: number;
  /** Multiplies every latency. */
  slowness: number;
  capacityBytes: number;
  /** Limits that the free bytes do not show. */
  quotaBytes: number;
  filesMax: number;
  /** Whether the file system can preallocate space, like fallocate. */
  allocates: boolean;
  /** See `Disk.reservesNothing`. Only the flush may then tell that a write has found no space. */
  reservesNothing: boolean;
  /** The chance that the flush of a folder finds no space, and makes nothing durable. */
  folderRefusalChance: number;
  readErrorChance: number;
  writeErrorChance: number;
  syncErrorChance: number;
  /** Chance that a read flips one of the bits it reads, permanently. */
  flipChance: number;
  /** Chance that a synced or unsynced key-value batch fails to be written. */
  kvErrorChance: number;
  kvReadErrorChance: number;
  /** See `KvDials`. With a chance of 0 the whole index is in memory. */
  kvColdChance: number;
  kvReadMs: number;
}

function healthyDisk(): DiskDials {
  return {
    readMs: [0.02, 0.2],
    writeMs: [0.02, 0.1],
    syncMs: [0.2, 1.5],
    bytesPerSecond: Number.POSITIVE_INFINITY,
    slowness: 1,
    capacityBytes: 1 * TiB,
    quotaBytes: Number.POSITIVE_INFINITY,
    filesMax: Number.POSITIVE_INFINITY,
    allocates: true,
    reservesNothing: false,
    folderRefusalChance: 0,
    readErrorChance: 0,
    writeErrorChance: 0,
    syncErrorChance: 0,
    flipChance: 0,
    kvErrorChance: 0,
    kvReadErrorChance: 0,
    kvColdChance: 0,
    kvReadMs: 0.5,
  };
}

/** A create, rename or remove. It is not durable until its folder is synced. */
interface NameChange {
  folder: string;
  apply: (names: Map<string, SimFile>) => void;
}

interface WriteInFlight {
  path: string;
  file: SimFile;
  offsetBytes: number;
  buffers: readonly Buffer[];
}

/** Where a misdirected write really went. `atBytes` is null if the write was lost. */
export type Straying = { atBytes: number | null };

export type FileCall = "open" | "read" | "write" | "sync";

/** One machine's disk. Its content survives reboots. */
export class SimDiskStore {
  /**
   * Fault injection: a call fails with the error code that this returns. For writes to the
   * key-value store, only ENOSPC has an effect.
   */
  fault:
    | ((call: FileCall, path: string, range: { from: number; to: number }) => string | null)
    | null = null;
  readonly dials: DiskDials = healthyDisk();
  /** Called for every successful write, to lose or misdirect it. Null means a normal write. */
  stray: ((path: string, file: SimFile, lengthBytes: number) => Straying | null) | null = null;
  /** Until that time, each call takes so much longer. With infinity, the disk hangs until then. */
  sickness = { addedMs: 0, untilMs: 0 };
  /** Flushes that have failed so far. */
  syncFailures = 0;
  /** Overwrites and flushes that have found no space so far. */
  readonly refusals = { writes: 0, flushes: 0, folders: 0 };
  /** Files whose next flush fails for lack of space. */
  readonly #overdrawn = new Map<SimFile, DiskError>();
  readonly #prng: Prng;
  #names = new Map<string, SimFile>();
  #durableNames = new Map<string, SimFile>();
  #nameChanges: NameChange[] = [];
  readonly #kvs = new Map<string, SimKvStore>();
  readonly #inFlight = new Set<WriteInFlight>();
  /** The time at which the disk will have transferred all queued bytes. */
  #mediumFreeMs = 0;

  constructor(prng: Prng, { allocates } = { allocates: true }) {
    this.#prng = prng;
    this.dials.allocates = allocates;
  }

  /** For tests that damage files on purpose. */
  file(path: string): SimFile | undefined {
    return this.#names.get(path);
  }

  /** For tests that inspect or damage a key-value store. */
  kv(folder: string): SimKvStore | undefined {
    return this.#kvs.get(folder);
  }

  /** For tests: deletes the key-value store. */
  loseKv(folder: string): void {
    this.#kvs.delete(folder);
  }

  /** For tests: durably deletes a file. Its open handles still reach it. */
  loseFile(path: string): void {
    this.#changeNames(folderOf(path), (names) => names.delete(path));
    this.#durableNames.delete(path);
  }

  /** For tests: durably cuts a file short. */
  cutFile(path: string, sizeBytes: number): void {
    const file = this.#names.get(path)!;
    file.truncate(sizeBytes);
    file.endSync(file.beginSync());
  }

  keepKv(folder: string, kv: SimKvStore): void {
    this.#kvs.set(folder, kv);
  }

  paths(): string[] {
    return [...this.#names.keys()].sort();
  }

  usedBytes(): number {
    let used = 0;
    for (const file of new Set([...this.#names.values(), ...this.#durableNames.values()])) {
      used += this.dials.reservesNothing ? file.dataBytes : file.allocatedBytes;
    }
    return used;
  }

  /**
   * For tests: copies the disk; the returned function restores the copy, here or to another disk.
   */
  image(): (to?: SimDiskStore) => void {
    const files = [...this.#names].map(([path, file]) => ({
      path,
      bytes: file.read(0, file.sizeBytes),
    }));
    const kvs = [...this.#kvs].map(([folder, kv]) => ({ folder, copy: kv.copy() }));
    return (to = this) => {
      to.wipe();
      for (const { path, bytes } of files) {
        const file = new SimFile();
        file.write(0, [bytes]);
        file.endSync(file.beginSync());
        to.#names.set(path, file);
      }
      to.#durableNames = new Map(to.#names);
      for (const { folder, copy } of kvs) to.#kvs.set(folder, copy.copy());
    };
  }

  /** Erases everything, as if the machine had a new disk. */
  wipe(): void {
    this.#names.clear();
    this.#durableNames.clear();
    this.#nameChanges = [];
    this.#kvs.clear();
    this.#inFlight.clear();
  }

  /** Simulates a power cut: synced data survives, as does a random part of the rest. */
  crash(): void {
    const prng = this.#prng;
    for (const file of this.#overdrawn.keys()) file.dropUnsynced();
    this.#overdrawn.clear();
    for (const { file, offsetBytes, buffers } of this.#inFlight) file.write(offsetBytes, buffers);
    this.#inFlight.clear();
    const files = new Set([...this.#names.values(), ...this.#durableNames.values()]);
    for (const file of files) file.crash(prng);
    // A folder's name changes become durable in order, so a random prefix of them survives.
    const kept = new Map<string, number>();
    for (const { folder } of this.#nameChanges) kept.set(folder, (kept.get(folder) ?? 0) + 1);
    for (const [folder, count] of kept) kept.set(folder, prng.between(0, count));
    for (const { folder, apply } of this.#nameChanges) {
      const left = kept.get(folder)!;
      if (left > 0) apply(this.#durableNames);
      kept.set(folder, left - 1);
    }
    this.#nameChanges = [];
    this.#names = new Map(this.#durableNames);
    for (const kv of this.#kvs.values()) kv.crash(prng);
  }

  /** Kills the process but not the kernel: writes in flight complete and nothing is lost. */
  kill(): void {
    for (const { file, offsetBytes, buffers } of this.#inFlight) file.write(offsetBytes, buffers);
    this.#inFlight.clear();
  }

  /** Returns the disk interface for one run of the brick's process. */
  mount(clock: SimClock, owner: EventOwner, guard: Guard): Disk {
    const prng = this.#prng;
    const { dials } = this;
    const delayOf = ([leastMs, mostMs]: readonly [number, number], bytes = 0) =>
      (leastMs + prng.unit() * (mostMs - leastMs)) * dials.slowness +
      Math.min(this.sickness.addedMs, Math.max(0, this.sickness.untilMs - clock.nowMs)) +
      this.#turnMs(clock.nowMs, bytes);
    /** Runs `act` after the disk's latency. Never resolves if the process crashes first. */
    const later = <T>(
      type: number,
      rangeMs: readonly [number, number],
      act: () => T,
      bytes = 0,
    ): Promise<T> => {
      return new Promise((resolve, reject) => {
        clock.schedule(delayOf(rangeMs, bytes), owner, eventKind.disk, type, () => {
          try {
            resolve(act());
          } catch (error) {
            reject(error);
          }
        });
      });
    };
    const handle = (path: string, file: SimFile): DiskFile => {
      let open = true;
      const check = (change?: string) => {
        guard(change && `${change} ${path}`);
        assert(open, `${path} is closed`);
      };
      return {
        read: (offsetBytes, lengthBytes) => {
          check();
          return later(
            operation.read,
            dials.readMs,
            () => {
              this.#failIf("read", path, offsetBytes, lengthBytes);
              return this.#read(file, offsetBytes, lengthBytes);
            },
            lengthBytes,
          );
        },
        readNow: (offsetBytes, lengthBytes) => {
          check();
          if (prng.chance(readsNotNowChance)) return null;
          this.#failIf("read", path, offsetBytes, lengthBytes);
          const bytes = this.#read(file, offsetBytes, lengthBytes);
          return bytes.length === lengthBytes ? bytes : null;
        },
        write: (offsetBytes, buffers) => {
          check("write");
          const write = { path, file, offsetBytes, buffers };
          this.#inFlight.add(write);
          return later(
            operation.write,
            dials.writeMs,
            () => {
              if (this.fault !== null) this.#failWrite(path, write);
              this.#write(write);
            },
            bytesOf(buffers),
          );
        },
        sync: () => {
          check("sync");
          const upTo = file.beginSync();
          return later(operation.sync, dials.syncMs, () => {
            this.#failIfOverdrawn(file);
            const asked = this.fault?.("sync", path, { from: 0, to: 0 }) ?? null;
            if (asked !== null || prng.chance(dials.syncErrorChance)) {
              this.syncFailures += 1;
              file.failSync(upTo);
              throw new DiskError("EIO", `simulated failure to sync ${path}`);
            }
            file.endSync(upTo);
          });
        },
        sizeBytes: () => {
          check();
          return later(operation.size, dials.readMs, () => file.sizeBytes);
        },
        allocate: (offsetBytes, lengthBytes) => {
          check("allocate");
          return later(operation.allocate, dials.writeMs, () => {
            if (!dials.allocates) return false;
            this.#requireSpace(file.missingBytes(offsetBytes, lengthBytes));
            file.allocate(offsetBytes, lengthBytes);
            return true;
          });
        },
        truncate: (sizeBytes) => {
          check("truncate");
          return later(operation.truncate, dials.writeMs, () => file.truncate(sizeBytes));
        },
        close: () => {
          check();
          open = false;
          return later(operation.close, dials.writeMs, () => {});
        },
      };
    };
    return {
      get reservesNothing() {
        return dials.reservesNothing;
      },
      checkLimits: async ({ bytes, files }) => {
        guard();
        this.#requireInodes(files);
        if (dials.quotaBytes < dials.capacityBytes) this.#requireSpace(bytes);
      },
      open: async (path, options) => {
        guard(options?.create ? `open ${path}` : undefined);
        checkPath(path);
        const file = await later(operation.open, dials.writeMs, () => {
          this.#failIf("open", path, 0, 0);
          return this.#open(path, options?.create);
        });
        return handle(path, file);
      },
      list: (folder) => {
        guard();
        return later(operation.list, dials.readMs, () => this.#list(folder));
      },
      remove: (path) => {
        guard(`remove ${path}`);
        return later(operation.remove, dials.writeMs, () => this.#remove(path));
      },
      rename: (from, to) => {
        guard(`rename ${to}`);
        checkPath(to);
        return later(operation.rename, dials.writeMs, () => this.#rename(from, to));
      },
      syncFolder: (folder) => {
        guard(`sync folder ${folder}`);
        return later(operation.syncFolder, dials.syncMs, () => this.#syncFolder(folder));
      },
      freeBytes: () => {
        guard();
        return later(operation.freeBytes, dials.readMs, () =>
          Math.max(0, dials.capacityBytes - this.usedBytes()),
        );
      },
      openKv: (folder) => {
        guard();
        checkPath(folder);
        return later(operation.openKv, dials.syncMs, () => {
          const afterWriting = (action: () => void, delayMs = delayOf(dials.syncMs)) => {
            clock.schedule(delayMs, owner, eventKind.disk, operation.writeKv, action);
          };
          this.#requireInodes(kvOpenFiles);
          return this.#openKv(folder, guard, afterWriting);
        });
      },
    };
  }

  /** Queues a transfer of `bytes` and returns the time until it completes. */
  #turnMs(nowMs: number, bytes: number): number {
    const freeMs = Math.max(nowMs, this.#mediumFreeMs);
    this.#mediumFreeMs = freeMs + (bytes / this.dials.bytesPerSecond) * 1000;
    return this.#mediumFreeMs - nowMs;
  }

  #failIf(call: FileCall, path: string, from: number, lengthBytes: number): void {
    const code = this.fault?.(call, path, { from, to: from + lengthBytes }) ?? null;
    if (code !== null) throw new DiskError(code, `asked-for failure to ${call} ${path}`);
  }

  #failWrite(path: string, write: WriteInFlight): void {
    const lengthBytes = bytesOf(write.buffers);
    try {
      this.#failIf("write", path, write.offsetBytes, lengthBytes);
    } catch (error) {
      this.#inFlight.delete(write);
      throw error;
    }
  }

  #read(file: SimFile, offsetBytes: number, lengthBytes: number): Buffer {
    const prng = this.#prng;
    if (prng.chance(this.dials.readErrorChance))
      throw new DiskError("EIO", "simulated failure to read");
    if (!file.isReadable(offsetBytes, lengthBytes)) {
      throw new DiskError("EIO", "the sector cannot be read");
    }
    const count = Math.min(lengthBytes, file.sizeBytes - offsetBytes);
    if (count > 0 && prng.chance(this.dials.flipChance)) {
      file.flipBit(offsetBytes * 8 + prng.between(0, count * 8 - 1));
    }
    return file.read(offsetBytes, lengthBytes);
  }

  #write(write: WriteInFlight): void {
    const { file, offsetBytes, buffers } = write;
    const prng = this.#prng;
    this.#inFlight.delete(write);
    if (prng.chance(this.dials.writeErrorChance)) {
      // Any prefix of a failed write may have reached the file.
      file.write(offsetBytes, buffers.slice(0, prng.between(0, buffers.length)));
      throw new DiskError("EIO", "simulated failure to write");
    }
    const lengthBytes = bytesOf(buffers);
    const missing = file.missingBytes(offsetBytes, lengthBytes);
    if (this.dials.reservesNothing) this.#overdraw(file, Math.max(missing, lengthBytes));
    else if (missing > 0) this.#requireSpace(missing);
    const straying = this.stray?.(write.path, file, lengthBytes) ?? null;
    if (straying === null) file.write(offsetBytes, buffers);
    else {
      file.loseWrite(offsetBytes, lengthBytes);
      if (straying.atBytes !== null) file.write(straying.atBytes, buffers);
    }
  }

  #open(path: string, create = false): SimFile {
    const known = this.#names.get(path);
    if (known !== undefined) return known;
    if (!create) throw new DiskError("ENOENT", `there is no ${path}`);
    this.#requireSpace(1);
    this.#requireInodes(1);
    const file = new SimFile();
    this.#changeNames(folderOf(path), (names) => names.set(path, file));
    return file;
  }

  #refusalOf(bytes: number): DiskError | null {
    const { capacityBytes, quotaBytes } = this.dials;
    // Counting the used bytes is slow, and no test fills a disk of the default size.
    if (Math.min(capacityBytes, quotaBytes) >= TiB) return null;
    const neededBytes = this.usedBytes() + bytes;
    if (neededBytes > capacityBytes) return new DiskError("ENOSPC", "the simulated disk is full");
    return neededBytes > quotaBytes ? new DiskError("EDQUOT", "the simulated quota is full") : null;
  }

  #requireSpace(bytes: number): void {
    const refusal = this.#refusalOf(bytes);
    if (refusal !== null) throw refusal;
  }

  #requireInodes(count: number): void {
    if (this.#names.size + count <= this.dials.filesMax) return;
    throw new DiskError("ENOINODE", "the simulated disk has no inodes left");
  }

  /** Without space for a write, either the write fails or the file's next flush. */
  #overdraw(file: SimFile, bytes: number): void {
    const refusal = this.#refusalOf(bytes);
    if (refusal === null) return;
    if (this.#prng.chance(0.5)) this.#overdrawn.set(file, refusal);
    else {
      this.refusals.writes += 1;
      throw refusal;
    }
  }

  /** As in Linux, only one flush reports the loss, and the next one succeeds without the data. */
  #failIfOverdrawn(file: SimFile): void {
    const refusal = this.#overdrawn.get(file);
    if (refusal === undefined) return;
    this.#overdrawn.delete(file);
    this.refusals.flushes += 1;
    file.dropUnsynced();
    throw refusal;
  }

  #list(folder: string): string[] {
    const prefix = folder === "" || folder === "." ? "" : `${folder}/`;
    const found = new Set<string>();
    for (const path of [...this.#names.keys(), ...this.#kvs.keys()]) {
      if (path.startsWith(prefix)) found.add(path.slice(prefix.length).split("/")[0]!);
    }
    return [...found].sort();
  }

  #remove(path: string): void {
    if (!this.#names.has(path)) throw new DiskError("ENOENT", `there is no ${path}`);
    this.#changeNames(folderOf(path), (names) => names.delete(path));
  }

  #rename(from: string, to: string): void {
    const file = this.#names.get(from);
    if (file === undefined) throw new DiskError("ENOENT", `there is no ${from}`);
    if (from === to) return;
    this.#changeNames(folderOf(to), (names) => {
      names.set(to, file);
      if (names.get(from) === file) names.delete(from);
    });
  }

  #changeNames(folder: string, apply: NameChange["apply"]): void {
    apply(this.#names);
    this.#nameChanges.push({ folder, apply });
  }

  #syncFolder(folder: string): void {
    if (this.#prng.chance(this.dials.syncErrorChance)) {
      throw new DiskError("EIO", `simulated failure to sync the folder ${folder}`);
    }
    const { folderRefusalChance } = this.dials;
    if (folderRefusalChance > 0 && this.#prng.chance(folderRefusalChance)) {
      this.refusals.folders += 1;
      throw new DiskError("ENOSPC", `no space to sync the folder ${folder}`);
    }
    const synced = folder === "." ? "" : folder;
    this.#nameChanges = this.#nameChanges.filter((change) => {
      if (change.folder !== synced) return true;
      change.apply(this.#durableNames);
      return false;
    });
  }

  #openKv(folder: string, guard: Guard, later: KvMachine["later"]): Kv {
    let store = this.#kvs.get(folder);
    if (store === undefined) this.#kvs.set(folder, (store = new SimKvStore()));
    const hasSpace = () => {
      const asked = this.fault?.("write", folder, { from: 0, to: 0 });
      return this.#refusalOf(1) === null && asked !== "ENOSPC";
    };
    return openSimKv(store, { dials: this.dials, prng: this.#prng, guard, hasSpace, later });
  }
}

function bytesOf(buffers: readonly Buffer[]): number {
  return buffers.reduce((sum, buffer) => sum + buffer.length, 0);
}

function folderOf(path: string): string {
  const slash = path.lastIndexOf("/");
  return slash < 0 ? "" : path.slice(0, slash);
}

function checkPath(path: string): void {
  assert(
    path !== "" && !path.startsWith("/") && !path.split("/").includes(".."),
    `bad path ${path}`,
  );
}
