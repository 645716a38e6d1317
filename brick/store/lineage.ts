/**
 * A store restored from a disk snapshot or a backup looks healthy, but has lost what it
 * acknowledged since. The boot number cannot detect this: the copy may date from the current boot,
 * and restarts raise the number.
 *
 * So a store keeps a progress counter, and records which start advanced it over which range. Other
 * bricks remember the last mark (start and progress) that they saw. A store whose lineage lacks
 * that mark was rolled back (control/membership/lineage-guard.ts).
 */
export interface Lineage {
  /** Grows with each start, and about once a second while anything is written. */
  readonly progress: number;
  /**
   * The last starts, oldest first: a random id of 16 hex digits, and the progress at that start.
   */
  readonly starts: readonly { readonly id: string; readonly progress: number }[];
  /** The boot number at which a rollback was last detected; 0 if never. */
  readonly setBackBoot: number;
  /** A Raft term above any in which the rolled-back store may have voted; 0 if no rollback. */
  readonly termFloor: number;
}

/** A point in a store's history: the id of a start, and the progress counter. */
export interface Mark {
  readonly start: string;
  readonly progress: number;
}

export const lineageStartsMax = 24;
export const noLineage: Lineage = { progress: 0, starts: [], setBackBoot: 0, termFloor: 0 };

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
 * Whether this lineage reached the mark's progress under the mark's start. A rolled-back store
 * reaches it under a different start. A mark older than all recorded starts counts as an ancestor.
 */
export function descendsFrom({ starts }: Lineage, mark: Mark): boolean {
  const start = starts.findLast((known) => known.progress <= mark.progress);
  return start === undefined || start.id === mark.start;
}

/** The new lineage of a rolled-back store, given the highest numbers known for this brick. */
export function afterRevert(highest: { boot: number; progress: number; term: number }): Lineage {
  return {
    progress: highest.progress + progressGap,
    starts: [],
    setBackBoot: highest.boot,
    termFloor: highest.term + termGap,
  };
}

/**
 * The lineage of a survivor of a forced quorum. The operator has chosen this copy, however old it
 * is, so every mark that a lost brick may bring back counts as an ancestor.
 */
export function afterForcedQuorum(lineage: Lineage): Lineage {
  const { id } = lineage.starts.at(-1)!;
  return withStart({ ...lineage, progress: lineage.progress + progressGap, starts: [] }, id);
}
