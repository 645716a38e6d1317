import type { Journal, Snapshot } from "../../../api/resources/snapshot-resources.ts";

/** The moments of a volume's past that it can go back to. */

export interface Past {
  /** Newest first. */
  readonly snapshots: readonly Snapshot[];
  /** It keeps moments between the snapshots. */
  readonly journal: Journal | null;
}

export interface Moment {
  readonly ms: number;
  /** Null: a moment of the journal. */
  readonly snapshot: Snapshot | null;
}

const minuteMs = 60_000;

const momentOf = (snapshot: Snapshot): Moment => ({ ms: Date.parse(snapshot.takenAt), snapshot });

export function newestSnapshot({ snapshots }: Past): Moment | null {
  return snapshots[0] === undefined ? null : momentOf(snapshots[0]);
}

/** Where the journal begins; null: there is no journal, or nothing in it. */
export function journalStart({ journal }: Past): number | null {
  return journal?.oldestAt === undefined ? null : Date.parse(journal.oldestAt);
}

/** The moment that is nearest to a time; null: nothing is kept. */
export function momentNear(past: Past, ms: number): Moment | null {
  const start = journalStart(past);
  if (start !== null && ms >= start) return { ms, snapshot: null };
  const distance = (moment: Moment) => Math.abs(moment.ms - ms);
  const moments = past.snapshots.map(momentOf);
  if (start !== null) moments.push({ ms: start, snapshot: null });
  return moments.reduce<Moment | null>(
    (best, one) => (best === null || distance(one) < distance(best) ? one : best),
    null,
  );
}

/** The next snapshot in a direction, or a further step inside the journal. */
export function momentBeside(
  past: Past,
  ms: number,
  direction: -1 | 1,
  nowMs: number,
): Moment | null {
  const start = journalStart(past);
  const stops = past.snapshots.map(momentOf);
  const step = 10 * minuteMs;
  if (start !== null) {
    stops.push({ ms: start, snapshot: null });
    const next = ms + direction * step;
    if (next > start && next < nowMs) stops.push({ ms: next, snapshot: null });
  }
  const ahead = stops.filter((stop) => (stop.ms - ms) * direction > 0);
  return ahead.toSorted((one, other) => (one.ms - other.ms) * direction)[0] ?? null;
}

/** How the API names it. */
export function choiceOf({ ms, snapshot }: Moment): { snapshot: string } | { at: string } {
  return snapshot === null ? { at: new Date(ms).toISOString() } : { snapshot: snapshot.name };
}
