import type { BrickNumber } from "../../sizes.ts";

/** The progress of garbage collection (docs/internals/garbage.md). */
export interface GcRecord {
  /** The newest GC epoch in which every shard has finished marking its live chunks. */
  readonly marked: number;
  /** The cluster time when the current epoch began. */
  readonly begunMs: number;
  /** For each continuously running brick, the GC epoch (`since`) from which it has been up. */
  readonly steady: { readonly [number: string]: SteadyBrick };
  /** Every shard has sent its marks, and the `steady` bricks compare them with their indexes. */
  readonly isChecking?: true;
  /** The bricks whose check has not passed. The shards mark the records that name them again. */
  readonly doubted?: readonly BrickNumber[];
  /** Present while epochs end without the marks of some shards. */
  readonly skipped?: SkippedShards;
}

/** Shards that cannot mark. Bricks spare every chunk that these may name. */
export interface SkippedShards {
  /** The first epoch without their marks. */
  readonly since: number;
  /** By shard: its view, and the absences of its primary. A shard that has served has others. */
  readonly shards: { readonly [shard: string]: readonly [view: number, absences: number] };
  /** The bricks that records of these shards may list without a claim (`mayGetReleases`). */
  readonly unclaimed: readonly BrickNumber[];
}

/** Tracks when the space of a destroyed volume, or of dropped recovery points, should be free. */
export interface SpaceFreedRecord {
  /** The cluster time of the destruction. */
  readonly atMs: number;
  /** Once the mark phase of this GC epoch is complete, bricks can free the data. */
  readonly epoch: number;
  /** The cluster time when the mark phase of `epoch` completed, or 0 if it has not yet. */
  readonly markedMs: number;
  /** How many deleted volumes were destroyed early during the current space shortage. */
  readonly count?: number;
}

export interface SteadyBrick {
  readonly boot: number;
  readonly absences: number;
  readonly since: number;
}
