import { mkdir } from "node:fs/promises";
import { createRequire } from "node:module";
import { assert } from "../../assert.ts";
import { type MemoryParts, memoryPartsDefault } from "../../memory/memory-budget.ts";
import { KiB } from "../../sizes.ts";
import { decodeBatch } from "../kv-batch.ts";
import { DiskError, isNoSpace, type Kv } from "../platform.ts";
import { shortageInText } from "../shortages.ts";
import { BlockingPace } from "./blocking-pace.ts";
import { threadSleepCount } from "./c-library-io.ts";
import { withoutHeldFolder } from "./disk-call.ts";
import { type KvBackground, KvOnMainThread, KvThread } from "./kv-background-io.ts";
import { type KvReopening, reopenFailed, reopenFoundNoSpace, reopenWaits } from "./kv-reopening.ts";
import {
  eachInRange,
  getMany,
  packRange,
  type RocksBatches,
  type RocksReads,
  type RocksStore,
  writeBatch,
} from "./kv-rocks.ts";
import { chooseRocks } from "./rocks-binding-io.ts";
import { startThread } from "./threads-io.ts";

/**
 * The key-value store on RocksDB. A look-up in memory takes a few microseconds, and ten times that
 * with a promise and a thread. The binding cannot be told to read from memory only, so synchronous
 * reads are timed, and `mayBlock` turns false when they wait for the disk. Look-ups then run on
 * Node's pool of threads. Large batches and scans run on a background thread. RocksDB's own log
 * stays on, but only batches that ask for it are synced.
 */

/** Memory settings: the block cache, the memtables and the number of background threads. */
export type KvMemory = Pick<MemoryParts, "kvCacheBytes" | "kvMemtableBytes" | "kvThreads">;
/** With this Bloom filter, 99% of look-ups for absent keys need no disk read. */
const kvBloomBitsPerKey = 10;
const kvBlockBytes = 8 * KiB;
const kvBackgroundThreads = 2;
/** What handing a look-up to a thread costs. */
const threadSwitchMs = 0.03;
/** The timeout for a reopen, which replays a WAL no larger than the memtables. */
const kvReopenMsMax = 30_000;

/**
 * The part of RocksDB's native binding that END calls directly. The package's wrapper class tracks
 * every iterator and batch and adds promises, which synchronous calls do not need.
 */
interface RocksBinding extends RocksBatches, RocksReads {
  db_init(location: string): RocksStore;
  db_get_handle(store: RocksStore): bigint;
  db_get_property(store: RocksStore, property: string): string;
  db_get_many(
    store: RocksStore,
    keys: readonly Buffer[],
    options: Record<string, unknown>,
    done: (error: Error | null, values: (Buffer | undefined)[]) => void,
  ): void;
  db_open(
    store: RocksStore,
    options: Record<string, unknown>,
    done: (error: Error | null) => void,
  ): void;
  db_close(store: RocksStore, done: (error: Error | null) => void): void;
}

const bindingPath = chooseRocks().path;
const rocks = createRequire(import.meta.url)(bindingPath) as RocksBinding;

/** Opens, or makes, the store in the folder at this absolute path. */
export async function openRealKv(
  location: string,
  { kvCacheBytes, kvMemtableBytes, kvThreads }: KvMemory = memoryPartsDefault,
): Promise<Kv> {
  await mkdir(location, { recursive: true });
  const store = rocks.db_init(location);
  const options = {
    createIfMissing: true,
    cacheSize: kvCacheBytes,
    // Keep Bloom filters and indexes outside the block cache. Inside it they thrash above about 230
    // GiB of data: at 1 TiB a look-up read 30 KiB instead of 5.
    cacheIndexAndFilterBlocks: false,
    filterPolicy: `bloomfilter:${kvBloomBitsPerKey}`,
    blockSize: kvBlockBytes,
    compaction: "level",
    memtableMemoryBudget: kvMemtableBytes,
    // Keys are hashes and numbers: compression would gain little and slow down every write. With
    // level compaction the binding compresses all but the first two levels anyway.
    compression: false,
    walCompression: false,
    parallelism: kvBackgroundThreads,
  };
  await promised((done) => rocks.db_open(store, options, done));
  const batch = rocks.batch_init();
  let open = true;
  /** After a failed write RocksDB refuses every further one. */
  let writeFailed = false;
  const background: KvBackground =
    kvThreads > 0
      ? new KvThread({ bindingPath, handle: rocks.db_get_handle(store) })
      : new KvOnMainThread({
          write: (changes) => writeBatch(rocks, store, batch, decodeBatch(changes), true),
          scan: (range) => packRange(rocks, store, range),
        });
  const checkFree = () => {
    assert(open, "the key-value store is closed");
    assert(!background.isWriting, "a batch is being written");
  };
  const checked = <T>(act: () => T): T => {
    assert(open, "the key-value store is closed");
    return withDiskErrors(act);
  };
  const later = async <T>(act: () => Promise<T>): Promise<T> => {
    assert(open, "the key-value store is closed");
    try {
      return await act();
    } catch (error) {
      throw toDiskError(error);
    }
  };
  const reads = new KvReads(store);
  const timed = <T>(read: () => T): T => checked(() => reads.timed(read));
  return {
    mayBlock: () => reads.mayBlock(),
    get: (key) => timed(() => getMany(rocks, store, [key])[0]),
    getMany: (keys) => timed(() => getMany(rocks, store, keys)),
    getManyLater: (keys) => later(() => reads.getManyLater(keys)),
    write: (changes, { sync }) => {
      checkFree();
      try {
        checked(() => writeBatch(rocks, store, batch, changes, sync));
      } catch (error) {
        writeFailed = true;
        throw error;
      }
    },
    writeLater: (changes, done) => {
      checkFree();
      background.write(changes, (failure) => {
        if (failure !== null) writeFailed = true;
        done(failure === null ? null : toDiskError(failure));
      });
    },
    range: (start, end, limit) => timed(() => readRange(store, start, end, limit)),
    scan: (range) => later(() => background.scan(range)),
    hasFailed: () => writeFailed || numberOf(store, "rocksdb.background-errors") > 0,
    unflushedBytes: () => numberOf(store, "rocksdb.cur-size-all-mem-tables"),
    reopen: async () => {
      checkFree();
      await reads.runExclusively(() => {
        // The store may have been closed while the last look-ups finished.
        if (!open) return;
        checkFree();
        open = false;
        background.runExclusively(() => reopen(store, options));
        open = true;
        writeFailed = false;
      });
    },
    close: async () => {
      checkFree();
      open = false;
      await reads.runExclusively(() => {});
      await background.end();
      try {
        await promised((done) => rocks.db_close(store, done));
      } catch (error) {
        // Ignore a no-space error on close: the store is closed anyway, and the error is not new.
        if (!isNoSpace(error)) throw error;
      }
    },
  };
}

/** Times the reads that block this thread, and tracks those on Node's pool of threads. */
class KvReads {
  readonly #store: RocksStore;
  readonly #inFlight = new Set<Promise<unknown>>();
  #exclusiveCount = 0;
  #sleepsBefore = 0;
  readonly #pace = new BlockingPace({
    quickMs: threadSwitchMs,
    mayHaveWaited: () => threadSleepCount() !== this.#sleepsBefore,
  });

  constructor(store: RocksStore) {
    this.#store = store;
  }

  mayBlock(): boolean {
    return this.#pace.mayBlock(performance.now());
  }

  timed<T>(read: () => T): T {
    this.#sleepsBefore = threadSleepCount();
    const startMs = performance.now();
    const found = read();
    this.#pace.recordCall(performance.now() - startMs);
    return found;
  }

  async getManyLater(keys: readonly Buffer[]): Promise<(Buffer | undefined)[]> {
    if (this.#exclusiveCount > 0) return getMany(rocks, this.#store, keys);
    const reading = new Promise<(Buffer | undefined)[]>((resolve, reject) => {
      rocks.db_get_many(this.#store, keys, {}, (error, values) =>
        error ? reject(error) : resolve(values),
      );
    });
    this.#inFlight.add(reading);
    try {
      return await reading;
    } finally {
      this.#inFlight.delete(reading);
    }
  }

  /** Runs `act` while no thread of the pool uses the store: closing it would crash that thread. */
  async runExclusively(act: () => void): Promise<void> {
    this.#exclusiveCount += 1;
    await Promise.allSettled(this.#inFlight);
    this.#exclusiveCount -= 1;
    act();
  }
}

function numberOf(store: RocksStore, property: string): number {
  return Number(rocks.db_get_property(store, property));
}

/**
 * The binding closes and opens stores asynchronously. Another JavaScript thread waits for that, so
 * that this one can block until the store is open again.
 */
function reopen(store: RocksStore, options: Record<string, unknown>): void {
  const state = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  const workerData: KvReopening = {
    bindingPath,
    handle: rocks.db_get_handle(store),
    options,
    state,
  };
  const worker = startThread(new URL("./kv-reopen-worker-io.ts", import.meta.url), { workerData });
  Atomics.wait(state, 0, reopenWaits, kvReopenMsMax);
  // The worker reports errors through `state`; without a listener they would end the process.
  worker.on("error", () => {});
  const reached = Atomics.load(state, 0);
  if (reached === reopenWaits)
    throw new DiskError("EIO", "key-value store: opening takes too long");
  if (reached === reopenFoundNoSpace)
    throw new DiskError("ENOSPC", "key-value store: there is no space to reopen it");
  if (reached === reopenFailed)
    throw new DiskError("EIO", "key-value store: it cannot be reopened");
}

function readRange(
  store: RocksStore,
  start: Buffer,
  end: Buffer,
  limit: number,
): [Buffer, Buffer][] {
  const pairs: [Buffer, Buffer][] = [];
  eachInRange(rocks, store, { start, end, limit }, (key, value) => pairs.push([key, value]));
  return pairs;
}

function withDiskErrors<T>(act: () => T): T {
  try {
    return act();
  } catch (error) {
    throw toDiskError(error);
  }
}

function promised(act: (done: (error: Error | null) => void) => void): Promise<void> {
  return new Promise((resolve, reject) => {
    act((error) => (error ? reject(toDiskError(error)) : resolve()));
  });
}

function toDiskError(error: unknown): DiskError {
  const message = error instanceof Error ? error.message : String(error);
  const code = shortageInText(message) ?? "EIO";
  return new DiskError(code, `key-value store: ${withoutHeldFolder(message)}`);
}
