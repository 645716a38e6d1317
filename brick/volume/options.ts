import { chunkTimeoutMs } from "../chunk/chunk-messages.ts";
import { mapTimeoutMs } from "../map/messages/map-messages.ts";
import { KiB, MiB } from "../sizes.ts";

export interface VolumeOptions {
  /** Data shorter than this is sent inside the map update, and up to 64 KiB may be. */
  readonly inlineMaxBytes: number;
  /** A command that takes longer than this fails with `unavailable`. */
  readonly operationDeadlineMs: number;
  /** The most map operations in flight per shard, from the oldest unfinished to the newest. */
  readonly shardWindowMax: number;
  /** The most map operations that one command keeps in flight. */
  readonly piecesInFlightMax: number;
  /** How long to wait for the answer to a map request before resending it. */
  readonly mapTimeoutMs: number;
  /** The timeout for a chunk request. */
  readonly chunkTimeoutMs: number;
  /** The initial delay before a chunk request is hedged, until a brick's latency is known. */
  readonly hedgeMs: number;
  /** How many grains' map records one look-up prefetches for a sequential read. */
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
  mapTimeoutMs,
  chunkTimeoutMs,
  hedgeMs: 50,
  lookupAheadGrains: 64,
  mapCacheGrainsMax: 1 << 18,
  mapCacheCellsMax: 1 << 19,
  chunkCacheBytes: 64 * MiB,
  readAheadBytes: Number.POSITIVE_INFINITY,
};
