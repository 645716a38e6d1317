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

/** A snapshot of one volume, compared with an older one of it. */
export interface SnapshotSource {
  readonly sizeBytes: number;
  /**
   * Returns the `grainState` of `count` grains, all within one run of 1024 (`grainsPerShardRun`).
   * Without an older snapshot no grain is `same`. Rejects if the snapshot is unavailable.
   */
  look(firstGrain: number, count: number): Promise<Uint8Array>;
  /** The plaintext of each of these grains, 64 KiB each. */
  read(grains: readonly number[]): Promise<Buffer[]>;
}

/** Read access to a backup, for a volume that is being restored from it. */
export interface VolumeBackup {
  readonly sizeBytes: number;
  /**
   * The plaintext of `count` grains, checked against the backup's digest; null: a grain of zeros.
   * Rejects with a StoreError while the repository cannot be read.
   */
  read(firstGrain: number, count: number): Promise<(Buffer | null)[]>;
}
