import { grainBytes } from "../sizes.ts";

/**
 * A volume restored from a backup can be used at once, while its data is still arriving.
 *
 * The restore writes to a separate branch that is the volume's origin, as if the volume were a
 * clone. So restored data never overwrites a host's writes, which shadow it. And a snapshot taken
 * during the restore is complete once the restore finishes.
 */
export interface RestoreRecord {
  /** The repository's id. */
  readonly repository: string;
  /** 64 hex digits, which prove the backup's whole content. */
  readonly digest: string;
  /** The backup's identifier within the repository. */
  readonly backup: string;
  /** The branch that the restored data is written to. */
  readonly branch: number;
  /** The size of the backed up volume. */
  readonly sizeBytes: number;
  /** Everything below this offset has been restored. */
  readonly doneBytes: number;
  /** Why the restore is blocked, and what would help. Empty if it is making progress. */
  readonly fault: string;
}

/** The generation of a restore's branch. It never changes: that branch is never snapshotted. */
export const backedUpGeneration = 1;

/** The origin point at which a restored volume, its snapshots and clones read the restored data. */
export function backedUpPoint(branch: number): { branch: number; generation: number } {
  return { branch, generation: backedUpGeneration + 1 };
}

/** The longest `fault`, in characters. */
export const restoreFaultMax = 1000;

export interface GrainRange {
  readonly firstGrain: number;
  readonly endGrain: number;
}

const noGrains: GrainRange = { firstGrain: 0, endGrain: 0 };

/** The grains that may not have been restored from the backup yet. */
export function unrestoredGrains(restore: RestoreRecord | undefined): GrainRange {
  if (restore === undefined) return noGrains;
  const { doneBytes, sizeBytes } = restore;
  return {
    firstGrain: Math.floor(doneBytes / grainBytes),
    endGrain: Math.ceil(sizeBytes / grainBytes),
  };
}
