/** The interfaces between the cluster and the backup code. A grain is 64 KiB of a volume. */

/** How a grain compares with the older snapshot, which decides whether a backup reads it. */
export const grainState = {
  /** The grain has no data and reads as zeros. */
  empty: 0,
  /** The grain has the same data as in the older snapshot, or is empty in both. */
  same: 1,
  /** The grain has data that may have changed. */
  changed: 2,
} as const;

/** Grains that are all empty, or all the same as in the older snapshot. */
export interface Stretch {
  readonly state: typeof grainState.empty | typeof grainState.same;
  readonly endGrain: number;
}

/** The snapshot that a backup reads, with its changes since an older snapshot of the volume. */
export interface SnapshotSource {
  readonly sizeBytes: number;
  /**
   * Returns the `grainState` of `count` grains. They must lie in one aligned group of 1024 grains
   * (`grainsPerShardRun`). No grain is `same` if there is no older snapshot to compare with, or
   * with `isFull`: a full backup has to know which grains are empty, and `same` does not tell.
   * Rejects if the snapshot is unavailable.
   */
  look(firstGrain: number, count: number, isFull: boolean): Promise<Uint8Array>;
  /**
   * The stretch of whole groups that begins with the group at `firstGrain`, or null if that group
   * needs a `look`. Its cost does not depend on the stretch's length.
   */
  stretchAt(firstGrain: number, isFull: boolean): Promise<Stretch | null>;
  /** The plaintext of each of these grains, 64 KiB each. */
  read(grains: readonly number[]): Promise<Buffer[]>;
}

/** Null is all zeros. "damaged" means that the repository answers, but lacks the right bytes. */
export type BackupGrain = Buffer | null | "damaged";

/** A part of a backup's data, and all of them. Empty space does not count. */
export interface DataProgress {
  readonly doneBytes: number;
  readonly totalBytes: number;
}

/** Read access to a backup, for a volume that is being restored from it. */
export interface VolumeBackup {
  /** 0 if nothing is left of the backup. */
  readonly sizeBytes: number;
  /**
   * Reads `count` grains and verifies them against the backup's digest.
   * Rejects with a StoreError while the repository cannot be read.
   */
  read(firstGrain: number, count: number): Promise<BackupGrain[]>;
  /**
   * The first grain from `grain` on that may have data, or the grain count. Rejects like `read`.
   */
  nextData(grain: number): Promise<number>;
  /** The data before `grain`. Only the brick that serves the repository can tell. */
  progressAt?(grain: number): Promise<DataProgress | undefined>;
}
