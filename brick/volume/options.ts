import { KiB, MiB } from "../sizes.ts";

export interface VolumeOptions {
  /** Pieces shorter than this travel inside the map update. 0 disables inlining. */
  readonly inlineMaxBytes: number;
  /** A command that takes longer than this fails with `unavailable`. */
  readonly operationDeadlineMs: number;
  /** The window of map operations per shard, from the oldest unsettled to the newest sent. */
  readonly shardWindowMax: number;
  /** Pieces of one command in flight at a time. */
  readonly piecesInFlightMax: number;
  /** A map request without an answer is sent again after this. */
  readonly mapTimeoutMs: number;
  /** The timeout for a chunk request. */
  readonly chunkTimeoutMs: number;
  /** The initial delay before a chunk request is hedged, until a brick's latency is known. */
  readonly hedgeMs: number;
  /** Grains fetched ahead of a sequential read in one look-up. */
  readonly lookupAheadGrains: number;
  readonly mapCacheGrainsMax: number;
  readonly mapCacheCellsMax: number;
  readonly chunkCacheBytes: number;
  /** The limit for prefetched, unused bytes, over all volumes. */
  readonly readAheadBytes: number;
}

export const volumeOptionsDefault: VolumeOptions = {
  inlineMaxBytes: 32 * KiB,
  operationDeadlineMs: 20_000,
  shardWindowMax: 512,
  piecesInFlightMax: 64,
  mapTimeoutMs: 1000,
  chunkTimeoutMs: 3000,
  hedgeMs: 50,
  lookupAheadGrains: 64,
  mapCacheGrainsMax: 1 << 18,
  mapCacheCellsMax: 1 << 19,
  chunkCacheBytes: 64 * MiB,
  readAheadBytes: Number.POSITIVE_INFINITY,
};
