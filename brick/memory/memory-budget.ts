import { batchesInFlightMax } from "../platform/kv-look-ups.ts";
import { GiB, KiB, MiB } from "../sizes.ts";

/**
 * A brick must stay within the memory that the operator gives it. So the limit of every cache and
 * queue is derived from that one number. tools/endisk/server/brick-process.ts applies the limits.
 */

/**
 * What a busy gateway takes without any cache: program text, V8's heap and compiled code, threads,
 * and buffers that await collection. An idle brick takes about 130 MiB.
 */
export const memoryBaseBytes = 224 * MiB;
/** With less, a gateway that has several busy volumes exceeds its budget. */
export const memoryBytesMin = 320 * MiB;
export const memoryBytesMax = 1024 * GiB;
/** The budget without `--memory` for a small brick on a machine below 30 GiB. */
export const memoryBytesDefault = memoryBytesMin;
const memoryBytesDefaultMax = 4 * GiB;
/** Budgets that END chooses or recommends are multiples of this. */
const memoryStepBytes = 64 * MiB;
/** The index's filters take 50 MiB for each TiB of 64 KiB chunks, and never leave memory. */
const filterBytesPerChunk = 3.125;
const largeChunkBytes = 64 * KiB;

/**
 * The budget that a brick with this many chunks needs. The caches leave the index's filters a sixth
 * of a small budget, and half of each further byte once most caches have reached their limits.
 */
export function memoryBytesFor(chunkCount: number): number {
  const filterBytes = chunkCount * filterBytesPerChunk;
  const bytes = memoryBaseBytes + Math.min(6 * filterBytes, 2 * filterBytes + GiB);
  return Math.ceil(bytes / memoryStepBytes) * memoryStepBytes;
}

/**
 * The budget without `--memory`: an eightieth of the machine's memory, within bounds. A large brick
 * gets what it needs when full of large chunks, up to a sixteenth: a machine may have many bricks.
 */
export function memoryBytesOn(machineBytes: number, capacityBytes = 0): number {
  const part = (of: number) => Math.floor(machineBytes / of / memoryStepBytes) * memoryStepBytes;
  const forCapacity = Math.min(part(16), memoryBytesFor(capacityBytes / largeChunkBytes));
  return Math.max(memoryBytesDefault, Math.min(memoryBytesDefaultMax, part(80)), forCapacity);
}

/** The size of one slot in the cache of chunk locations (store/index/location-cache.ts). */
export const locationSlotBytes = 44;

export interface MemoryParts {
  /** RocksDB: cached blocks of its tables, and recent writes that are not in tables yet. */
  readonly kvCacheBytes: number;
  readonly kvMemtableBytes: number;
  /** Threads for RocksDB's large batches and long reads. With 0, these block the caller. */
  readonly kvThreads: 0 | 1;
  /** The caches of chunks that gateways read here, and of the outboards of its own chunks. */
  readonly chunkCacheBytes: number;
  readonly outboardCacheBytes: number;
  /** Data fetched ahead of reads and not used yet, over all volumes attached here. */
  readonly readAheadBytes: number;
  /** Grains and extents cached for each volume attached here. */
  readonly mapCacheGrainsMax: number;
  readonly mapCacheCellsMax: number;
  /** The cache of map records for this brick's shard replicas. */
  readonly mapTableBytes: number;
  /** Limits on changes awaiting a checkpoint: chunk index entries, and bytes of map records. */
  readonly changedChunksMax: number;
  readonly changedRecordBytes: number;
  readonly locationCacheSlots: number;
  /** Memory for GC marks. What exceeds it goes to a file (store/upkeep/mark-file.ts). */
  readonly markBytes: number;
  /** Bytes that may queue for one peer, and for the log, before more is refused. */
  readonly sendQueueBytes: number;
  readonly logQueueBytes: number;
  /** Records that mirrors have yet to get acknowledged, and as much for those that they receive. */
  readonly mirrorBufferBytes: number;
  /** Memory of idle initiator connections: a limit against abuse, far above ordinary use. */
  readonly connectionBytes: number;
  /** Data of the commands that a portal runs, which its sessions share. */
  readonly commandDataBytes: number;
}

/** Each cache's share of the budget above `memoryBaseBytes`. The rest is for I/O and heap slack. */
const shares = {
  kvCache: 1 / 16,
  kvMemtable: 1 / 16,
  chunkCache: 7 / 64,
  outboardCache: 1 / 32,
  // In the smallest budget this is 3 MiB: enough for six streams to read 2 x 256 KiB ahead.
  readAhead: 1 / 32,
  mapCache: 1 / 16,
  mapTable: 1 / 16,
  locationCache: 1 / 17,
  marks: 1 / 8,
} as const;
/** Bytes of one extent in the map cache, and of one grain in a half-full table. */
const cellBytes = 72;
const grainBytes = 2 * 13;
/** The smallest queue limit. The largest log record, message or grain must still fit. */
const queueBytesMin = 8 * MiB;
export const mirrorBufferBytesMin = 4 * MiB;
const cellsMin = 1024;
/** A larger memtable gains nothing, however large the budget. */
const kvMemtableBytesMax = 64 * MiB;
/** Bytes that may queue for one peer; further messages are dropped. */
export const sendQueueBytesMax = 64 * MiB;
const logQueueBytesMax = 256 * MiB;
const markBytesMax = 256 * MiB;
const grainsMax = 2 ** 20;
const locationsMax = 2 ** 20;
/** The most chunk index changes per checkpoint: a little below where their table would double. */
const changedChunksMax = 30_000;
const changedRecordBytesMin = 8 * MiB;

/** Divides the memory budget among caches and queues. It must be at least `memoryBytesMin`. */
export function memoryParts(memoryBytes: number): MemoryParts {
  const restBytes = memoryBytes - memoryBaseBytes;
  const share = (part: number, bytesMax = Number.POSITIVE_INFINITY) =>
    Math.min(bytesMax, Math.floor((restBytes * part) / KiB) * KiB);
  const mapBytes = restBytes * shares.mapCache;
  // Size the map cache for an average of two extents per grain.
  const grains = Math.min(grainsMax, Math.floor(mapBytes / (grainBytes + 2 * cellBytes)));
  const locations = (restBytes * shares.locationCache) / locationSlotBytes;
  return {
    kvCacheBytes: share(shares.kvCache),
    kvMemtableBytes: share(shares.kvMemtable, kvMemtableBytesMax),
    kvThreads: 1,
    chunkCacheBytes: share(shares.chunkCache),
    outboardCacheBytes: share(shares.outboardCache),
    readAheadBytes: share(shares.readAhead),
    mapCacheGrainsMax: grains,
    mapCacheCellsMax: Math.max(cellsMin, 2 * grains),
    mapTableBytes: share(shares.mapTable),
    changedChunksMax,
    changedRecordBytes: Math.max(changedRecordBytesMin, share(shares.mapTable)),
    locationCacheSlots: powerOfTwo(Math.min(locations, locationsMax)),
    markBytes: share(shares.marks, markBytesMax),
    sendQueueBytes: Math.max(queueBytesMin, share(1 / 8, sendQueueBytesMax)),
    logQueueBytes: Math.max(queueBytesMin, share(1 / 4, logQueueBytesMax)),
    mirrorBufferBytes: Math.max(mirrorBufferBytesMin, share(1 / 11, sendQueueBytesMax / 2)),
    connectionBytes: share(1 / 2),
    commandDataBytes: share(1 / 4),
  };
}

export const memoryPartsDefault: MemoryParts = memoryParts(memoryBytesDefault);

function powerOfTwo(atMost: number): number {
  return 2 ** Math.floor(Math.log2(atMost));
}

/** Settings of V8 and the C library, which are fixed when the process starts. */
export interface MemoryRuntime {
  readonly nodeFlags: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
}

/** Caps V8's young generation: it has three semi-spaces, and would grow each to 64 MiB. */
const semiSpaceMiBMax = 16;
/** Node's threads for disk calls. Look-ups on a slow disk must leave some of them to the log. */
const poolThreads = 2 * batchesInFlightMax + 8;
/** The lowest heap limit. It is generous, because V8 aborts the process if it is exceeded. */
const heapMiBMin = 1024;

/**
 * The heap limit is far above normal use; frequent collections keep the heap small instead.
 *
 * glibc keeps freed receive buffers in large pages instead of returning them to the system, which
 * makes large reads a sixth faster. Its thresholds save small reads an eighth of their CPU time,
 * and one arena saves large reads a ninth. Other C libraries ignore these variables.
 */
export function memoryRuntime(memoryBytes: number): MemoryRuntime {
  const mib = Math.floor(memoryBytes / MiB);
  const semiSpaceMiB = Math.min(semiSpaceMiBMax, powerOfTwo(mib / 32));
  const trimBytes = Math.min(256 * MiB, Math.floor((memoryBytes - memoryBaseBytes) / 8));
  return {
    nodeFlags: [
      `--max-old-space-size=${Math.max(heapMiBMin, mib)}`,
      `--max-semi-space-size=${semiSpaceMiB}`,
    ],
    environment: {
      MALLOC_MMAP_THRESHOLD_: String(256 * MiB),
      MALLOC_TRIM_THRESHOLD_: String(trimBytes),
      UV_THREADPOOL_SIZE: String(poolThreads),
      MALLOC_ARENA_MAX: "1",
      GLIBC_TUNABLES: "glibc.malloc.hugetlb=1",
    },
  };
}

/** How much the heap may grow between two collections, in percent. */
export function heapGrowthPercent(memoryBytes: number): number {
  return Math.max(28, Math.min(100, Math.floor((memoryBytes - memoryBaseBytes) / (4 * MiB))));
}
