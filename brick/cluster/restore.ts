import { grainBytes } from "../sizes.ts";

/**
 * A volume that is made from a backup can be used at once, while its data are still on their way.
 *
 * They are written to a branch of their own, which is the origin of the volume, as if that were a
 * clone. So a write of a host and backed up data never meet: the host's are nearer. And a snapshot
 * that is taken meanwhile has all data once the restore is over.
 */
export interface RestoreRecord {
  /** The repository's id. */
  readonly repository: string;
  /** 64 hex digits, which prove the backup's whole content. */
  readonly digest: string;
  /** How the repository finds the backup. */
  readonly backup: string;
  /** The branch that the backed up data are written to. */
  readonly branch: number;
  /** The size of the backed up volume. */
  readonly sizeBytes: number;
  /** Everything up to here is in the cluster. */
  readonly doneBytes: number;
  /** Why no more data come at present, and what would help; "": they come. */
  readonly fault: string;
}

/** No snapshot is ever taken of the branch that backed up data are written to. */
export const backedUpGeneration = 1;

/** The point at which the restored volume, and all that is made of it, look for backed up data. */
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

/** The grains whose data may still be in the backup alone. */
export function unrestoredGrains(restore: RestoreRecord | undefined): GrainRange {
  if (restore === undefined) return noGrains;
  const { doneBytes, sizeBytes } = restore;
  return {
    firstGrain: Math.floor(doneBytes / grainBytes),
    endGrain: Math.ceil(sizeBytes / grainBytes),
  };
}
