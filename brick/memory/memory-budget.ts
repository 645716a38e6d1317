import { GiB, KiB, MiB } from "../sizes.ts";

/**
 * A brick must stay within the memory that the operator gives it. So the limit of every cache and
 * queue is derived from that one number. tools/endisk/server/brick-process.ts applies the limits.
 */

/** The fixed overhead: program text, V8's basic heap, threads, and tables of fixed size. */
export const memoryBaseBytes = 144 * MiB;
export const memoryBytesMin = 192 * MiB;
export const memoryBytesMax = 1024 * GiB;
/** The budget without `--memory` on machines below 30 GiB. */
export const memoryBytesDefault = 320 * MiB;
const memoryBytesDefaultMax = 4 * GiB;

/** The budget without `--memory`: an eightieth of the machine's memory, within bounds. */
export function memoryBytesOn(machineBytes: number): number {
  const share = Math.floor(machineBytes / 80 / (64 * MiB)) * 64 * MiB;
  return Math.min(memoryBytesDefaultMax, Math.max(memoryBytesDefault, share));
}

/** The size of one slot in the cache of chunk locations (store/index/location-cache.ts). */
export const locationSlotBytes = 32;

export interface MemoryParts {
  /** RocksDB: cached blocks of its tables, and recent writes that are not in tables yet. */
  readonly kvCacheBytes: number;
  readonly kvMemtableBytes: number;
  /** Threads for RocksDB's large batches and long reads. With 0, these block the brick. */
  readonly kvThreads: 0 | 1;
  /** Chunks read by this brick's gateways, and the outboards that it has made for other bricks. */
  readonly chunkCacheBytes: number;
  readonly outboardCacheBytes: number;
  /** Data fetched ahead of reads and not used yet, over all volumes attached here. */
  readonly readAheadBytes: number;
  /** Grains and extents cached for each volume attached here. */
  readonly mapCacheGrainsMax: number;
  readonly mapCacheCellsMax: number;
  /** The cache of map records for this brick's shard replicas. */
  readonly mapTableBytes: number;
  /** Changes since the last checkpoint: entries of the chunk index, and records of replicas. */
  readonly changedChunksMax: number;
  readonly changedRecordBytes: number;
  readonly keyFilterBytes: number;
  readonly locationCacheSlots: number;
  /**
   * Garbage-collection stamps for the whole capacity (store/upkeep/stamps.ts). Very large bricks
   * may need more: slots do not get longer than 4 KiB, which takes 64 MiB for each TiB.
   */
  readonly stampBytes: number;
  /** Bytes that may queue for one peer, and for the log, before more is refused. */
  readonly sendQueueBytes: number;
  readonly logQueueBytes: number;
  /** Memory of idle initiator connections: a limit against abuse, far above ordinary use. */
  readonly connectionBytes: number;
}

/** The thread itself takes about 10 MiB. */
const kvThreadMemoryBytesMin = 256 * MiB;

/** Shares of the memory above the base. The rest is for data in flight, garbage, fragmentation. */
const shares = {
  kvCache: 1 / 16,
  kvMemtable: 1 / 16,
  chunkCache: 7 / 64,
  outboardCache: 1 / 32,
  // 1.5 MiB of the smallest budget: three streams, each two reads of 256 KiB ahead.
  readAhead: 1 / 32,
  mapCache: 1 / 16,
  mapTable: 1 / 16,
  keyFilter: 1 / 32,
  locationCache: 1 / 22,
  // With 256 MiB: the stamps of a brick of 512 GiB, in slots of 4 KiB.
  stamps: 19 / 64,
} as const;
/** Bytes of one extent in the map cache, and of one grain in a half-full table. */
const cellBytes = 64;
const grainBytes = 2 * 13;
/** Enough for the largest record, message or grain. */
const queueBytesMin = 8 * MiB;
const cellsMin = 1024;
/** A larger memtable gains nothing, however large the budget. */
const kvMemtableBytesMax = 64 * MiB;
/** Bytes that may queue for one peer; further messages are dropped. */
export const sendQueueBytesMax = 64 * MiB;
const logQueueBytesMax = 256 * MiB;
/**
 * Allows stamp slots of 512 bytes up to 512 GiB; from 4 TiB on, slots have their maximum, 4 KiB.
 */
const stampBytesMax = 256 * MiB;
const grainsMax = 2 ** 20;
const locationsMax = 2 ** 20;
/**
 * Checkpointing this many changes takes 20 to 100 ms, which stalls a brick that has no background
 * thread.
 */
const changedChunksMin = 8192;
/**
 * Just below the size at which the table of changes doubles, leaving a margin for late arrivals.
 */
const changedChunksMax = 30_000;
const changedRecordBytesMin = 8 * MiB;

/** Divides the budget. The caller refuses one below `memoryBytesMin`. */
export function memoryParts(memoryBytes: number): MemoryParts {
  const restBytes = memoryBytes - memoryBaseBytes;
  const share = (part: number, bytesMax = Number.POSITIVE_INFINITY) =>
    Math.min(bytesMax, Math.floor((restBytes * part) / KiB) * KiB);
  const mapBytes = restBytes * shares.mapCache;
  // Two extents for each grain.
  const grains = Math.min(grainsMax, Math.floor(mapBytes / (grainBytes + 2 * cellBytes)));
  const locations = (restBytes * shares.locationCache) / locationSlotBytes;
  const kvThreads = memoryBytes < kvThreadMemoryBytesMin ? 0 : 1;
  return {
    kvCacheBytes: share(shares.kvCache),
    kvMemtableBytes: share(shares.kvMemtable, kvMemtableBytesMax),
    kvThreads,
    chunkCacheBytes: share(shares.chunkCache),
    outboardCacheBytes: share(shares.outboardCache),
    readAheadBytes: share(shares.readAhead),
    mapCacheGrainsMax: grains,
    mapCacheCellsMax: Math.max(cellsMin, 2 * grains),
    mapTableBytes: share(shares.mapTable),
    changedChunksMax: kvThreads === 0 ? changedChunksMin : changedChunksMax,
    changedRecordBytes: Math.max(changedRecordBytesMin, share(shares.mapTable)),
    keyFilterBytes: powerOfTwo(share(shares.keyFilter)),
    locationCacheSlots: powerOfTwo(Math.min(locations, locationsMax)),
    stampBytes: share(shares.stamps, stampBytesMax),
    sendQueueBytes: Math.max(queueBytesMin, share(1 / 8, sendQueueBytesMax)),
    logQueueBytes: Math.max(queueBytesMin, share(1 / 4, logQueueBytesMax)),
    connectionBytes: share(1 / 2),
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

/** V8 uses three semi-spaces, and would grow each to 64 MiB. */
const semiSpaceMiBMax = 16;
/** V8 ends the process when its heap exceeds the limit. */
const heapMiBMin = 1024;

/**
 * The heap limit is far above normal use; frequent collections keep the heap small instead.
 *
 * glibc keeps freed receive buffers in large pages instead of returning them to the system, which
 * doubles the throughput of large reads. Other C libraries ignore these variables.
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
      MALLOC_ARENA_MAX: "1",
      GLIBC_TUNABLES: "glibc.malloc.hugetlb=1",
    },
  };
}

/** How much the heap may grow between two collections, in percent. */
export function heapGrowthPercent(memoryBytes: number): number {
  return Math.max(20, Math.min(100, Math.floor((memoryBytes - memoryBaseBytes) / (4 * MiB))));
}
