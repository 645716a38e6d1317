import { MiB } from "../../sizes.ts";

/** Which grains are worth rewriting, and how much bandwidth that may take. */
export interface DefragOptions {
  /** A grain is defragmented if its data is spread over at least this many chunks. */
  readonly chunksMin: number;
  /** A grain is also rewritten if its chunks have at least this many unreferenced sectors. */
  readonly wasteSectorsMin: number;
  /** A shard is idle when no gateway has changed it for this long. */
  readonly idleMs: number;
  /** The minimum interval between the starts of two walks through a shard. */
  readonly walkEveryMs: number;
  /** A brick's rewrite rate limit while its gateway is idle. */
  readonly bytesPerSecond: number;
  /** A brick's rewrite rate limit while its gateway serves initiators. */
  readonly busyBytesPerSecond: number;
}

/**
 * Measured by `test/sim/grain-reads.ts`: a 64 KiB read takes 300 us from one chunk, and 25 us more
 * for each further chunk, so eight chunks take 1.5 times as long. A rewrite costs as much as two or
 * three reads, so from eight chunks on it soon pays off.
 */
export const defragOptionsDefault: DefragOptions = {
  chunksMin: 8,
  wasteSectorsMin: 64,
  idleMs: 30_000,
  walkEveryMs: 600_000,
  bytesPerSecond: 8 * MiB,
  busyBytesPerSecond: 1 * MiB,
};
