/**
 * A store restored from a disk snapshot or a backup looks healthy, but has lost what it
 * acknowledged since. The boot number cannot detect this: the copy may date from the current boot,
 * and restarts raise the number.
 *
 * So a store keeps a progress counter, and a history (its lineage) of which process start advanced
 * it over which range. Other bricks remember the last start and progress that they saw. A store
 * whose history lacks that pair was rolled back (control/membership/lineage-guard.ts).
 */
export interface Lineage {
  /** A counter that rises at each process start, and about once a second during writes. */
  readonly progress: number;
  /** The recent process starts, oldest first: a random id of 16 hex digits, and `progress` then. */
  readonly starts: readonly { readonly id: string; readonly progress: number }[];
  /** The boot number at which a rollback was last detected; 0 if never. */
  readonly rolledBackBoot: number;
  /** A Raft term above any in which the rolled-back store may have voted; 0 if no rollback. */
  readonly termFloor: number;
}

/** A point in a store's history: the id of a process start, and the progress counter. */
export interface Mark {
  readonly start: string;
  readonly progress: number;
}

export const lineageStartsMax = 24;
export const noLineage: Lineage = { progress: 0, starts: [], rolledBackBoot: 0, termFloor: 0 };

/**
 * The brick that detects a rollback may itself have stale numbers. These gaps move the store past
 * anything that any brick has seen: 136 years of progress, and a thousand elections.
 */
const progressGap = 2 ** 32;
const termGap = 1000;

export function withStart(lineage: Lineage, id: string): Lineage {
  const progress = lineage.progress + 1;
  const starts = [...lineage.starts, { id, progress }].slice(-lineageStartsMax);
  return { ...lineage, progress, starts };
}

/**
 * Whether `mark` is in this store's history: the same process start reached that progress. A
 * rolled-back store reaches it under another start. A mark older than all recorded starts passes.
 */
export function descendsFrom({ starts }: Lineage, mark: Mark): boolean {
  const start = starts.findLast((known) => known.progress <= mark.progress);
  return start === undefined || start.id === mark.start;
}

/** The new history for a rolled-back store, beyond the highest numbers known for this brick. */
export function afterRevert(highest: { boot: number; progress: number; term: number }): Lineage {
  return {
    progress: highest.progress + progressGap,
    starts: [],
    rolledBackBoot: highest.boot,
    termFloor: highest.term + termGap,
  };
}

/**
 * The new history for a brick that survives a forced quorum. The operator has chosen this copy,
 * however old it is, so no returning brick may make it look rolled back.
 */
export function afterForcedQuorum(lineage: Lineage): Lineage {
  const { id } = lineage.starts.at(-1)!;
  return withStart({ ...lineage, progress: lineage.progress + progressGap, starts: [] }, id);
}
