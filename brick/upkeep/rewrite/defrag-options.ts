/** Which grains are worth rewriting, and when. */
export interface DefragOptions {
  /** A grain is defragmented if its data is spread over at least this many chunks. */
  readonly chunksMin: number;
  /** A grain is also rewritten if its chunks have at least this many unreferenced sectors. */
  readonly wasteSectorsMin: number;
  /** A walk is due this long after a write. A shard is idle after this long without one. */
  readonly idleMs: number;
  /** The minimum interval between the starts of two walks through a shard. */
  readonly walkEveryMs: number;
  /** A map record that has not changed for this long is cold, and its chunks may be coded. */
  readonly coldAfterMs: number;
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
  coldAfterMs: 3_600_000,
};
