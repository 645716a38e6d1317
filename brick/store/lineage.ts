/**
 * A store that was put back from a snapshot or a backup looks healthy, but has forgotten what it
 * acknowledged since. Its boot number does not tell: the copy may be from within the last boot, and
 * it can count up to any number by being restarted.
 *
 * So a store counts its progress while it is written, and remembers which start made which part of
 * that count. Other bricks remember the last mark that they saw. A store descends from that mark
 * only if its own lineage has it (control/membership/lineage-guard.ts).
 */
export interface Lineage {
  /** Grows with each start, and about once a second while anything is written. */
  readonly progress: number;
  /**
   * The last starts, oldest first: a random id of 16 hex digits, and the progress at that start.
   */
  readonly starts: readonly { readonly id: string; readonly progress: number }[];
  /** The boot number at which the store was last found to be an older copy; 0: never. */
  readonly setBackBoot: number;
  /** A Raft term above all in which that copy may have forgotten a vote; 0: there is none. */
  readonly termFloor: number;
}

/** A point in the life of a store. */
export interface Mark {
  readonly start: string;
  readonly progress: number;
}

export const lineageStartsMax = 24;
export const noLineage: Lineage = { progress: 0, starts: [], setBackBoot: 0, termFloor: 0 };

/**
 * The brick that noticed an older copy may itself be behind others. These gaps put the copy beyond
 * what any of them has seen: 136 years of progress, and a thousand elections.
 */
const progressGap = 2 ** 32;
const termGap = 1000;

export function withStart(lineage: Lineage, id: string): Lineage {
  const progress = lineage.progress + 1;
  const starts = [...lineage.starts, { id, progress }].slice(-lineageStartsMax);
  return { ...lineage, progress, starts };
}

/**
 * Whether the same start made that progress here. Each start of an older copy claims progress that
 * another one has made. A mark from before the oldest start that is remembered counts as an
 * ancestor.
 */
export function descendsFrom({ starts }: Lineage, mark: Mark): boolean {
  const start = starts.findLast((known) => known.progress <= mark.progress);
  return start === undefined || start.id === mark.start;
}

/** The new lineage of an older copy, given the highest numbers that are known of this brick. */
export function afterSetBack(highest: { boot: number; progress: number; term: number }): Lineage {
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
