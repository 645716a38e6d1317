/** What the backups need from a cluster, and what a cluster gets from them. Grains are 64 KiB. */

/** What a run has to do with a grain. */
export const grainState = {
  /** It has no data, and reads as zeros. */
  empty: 0,
  /** It has the same data as in the older snapshot, or no data in both. */
  same: 1,
  /** It has data that may be new. */
  changed: 2,
} as const;

/** A snapshot of one volume, compared with an older one of it. */
export interface SnapshotSource {
  readonly sizeBytes: number;
  /**
   * The `grainState` of `count` grains, at most 1024 in one run of the map (`grainsPerShardRun`).
   * Without an older snapshot no grain is `same`. Rejects when the snapshot cannot be read now.
   */
  look(firstGrain: number, count: number): Promise<Uint8Array>;
  /** The plaintext of each of these grains, 64 KiB each. */
  read(grains: readonly number[]): Promise<Buffer[]>;
}

/** A backup, as a volume reads it while it is being restored. */
export interface VolumeBackup {
  readonly sizeBytes: number;
  /**
   * The plaintext of `count` grains, checked against the backup's digest; null: a grain of zeros.
   * Rejects with a StoreError while the repository cannot be read.
   */
  read(firstGrain: number, count: number): Promise<(Buffer | null)[]>;
}
