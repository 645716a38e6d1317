import { grainBytes } from "../../sizes.ts";
import type { ByteRange } from "./loss-records.ts";

/**
 * A volume restored from a backup can be used at once, while its data is still arriving.
 *
 * The restore writes to a separate branch (line of history), on which the volume is based like a
 * clone. So restored data never overwrites what a host has written since. A snapshot taken during
 * the restore becomes complete when the restore finishes.
 */
export interface RestoreRecord {
  /** The repository's id. */
  readonly repository: string;
  /** The hash of the backup's whole content, as 64 hex digits. */
  readonly digest: string;
  /** The backup's identifier within the repository. */
  readonly backup: string;
  /** The branch that the restored data is written to. */
  readonly branch: number;
  /** The size of the backed up volume. */
  readonly sizeBytes: number;
  /** A low estimate of the bytes that the whole restore adds, in one copy. Absent counts as 0. */
  readonly dataBytes?: number | undefined;
  /** Everything below this offset has been restored. */
  readonly doneBytes: number;
  /** A message that says why the restore is blocked and how to fix that. Empty if it is not. */
  readonly fault: string;
  readonly damage?: RestoreDamage | undefined;
  /** Set once an operator has given up what is damaged. The restore then marks that as lost. */
  readonly isLossAccepted?: true;
}

/** The parts of a backup that a restore has passed over, because they are damaged or gone. */
export interface RestoreDamage {
  /** Whole grains, ascending. Beyond `damagedRangesMax`, neighbours are joined across their gap. */
  readonly ranges: readonly ByteRange[];
  /** Everything below this offset has been restored, except for `ranges`. */
  readonly passedBytes: number;
}

export const damagedRangesMax = 256;

/** The generation (snapshot counter) of restored data. Its branch is never snapshotted. */
export const backedUpGeneration = 1;

/** The version of `branch` through which a volume, its snapshots and clones read restored data. */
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
