import type { Journal, Snapshot } from "../../../api/resources/snapshot-resources.ts";

/** The recovery points of a volume's past that it can go back to. */

export interface Past {
  /** Newest first. */
  readonly snapshots: readonly Snapshot[];
  /** It keeps recovery points between the snapshots. */
  readonly journal: Journal | null;
}

export interface RecoveryPoint {
  readonly ms: number;
  /** Null: a recovery point of the journal. */
  readonly snapshot: Snapshot | null;
}

const minuteMs = 60_000;

const recoveryPointOf = (snapshot: Snapshot): RecoveryPoint => ({
  ms: Date.parse(snapshot.takenAt),
  snapshot,
});

export function newestSnapshot({ snapshots }: Past): RecoveryPoint | null {
  return snapshots[0] === undefined ? null : recoveryPointOf(snapshots[0]);
}

/** Where the journal begins; null: there is no journal, or nothing in it. */
export function journalStart({ journal }: Past): number | null {
  return journal?.oldestAt === undefined ? null : Date.parse(journal.oldestAt);
}

/** The recovery point that is nearest to a time; null: nothing is kept. */
export function recoveryPointNear(past: Past, ms: number): RecoveryPoint | null {
  const start = journalStart(past);
  if (start !== null && ms >= start) return { ms, snapshot: null };
  const distance = (recoveryPoint: RecoveryPoint) => Math.abs(recoveryPoint.ms - ms);
  const recoveryPoints = past.snapshots.map(recoveryPointOf);
  if (start !== null) recoveryPoints.push({ ms: start, snapshot: null });
  return recoveryPoints.reduce<RecoveryPoint | null>(
    (best, one) => (best === null || distance(one) < distance(best) ? one : best),
    null,
  );
}

/** The next snapshot in a direction, or a further step inside the journal. */
export function recoveryPointBeside(
  past: Past,
  ms: number,
  direction: -1 | 1,
  nowMs: number,
): RecoveryPoint | null {
  const start = journalStart(past);
  const stops = past.snapshots.map(recoveryPointOf);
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
export function choiceOf({ ms, snapshot }: RecoveryPoint): { snapshot: string } | { at: string } {
  return snapshot === null ? { at: new Date(ms).toISOString() } : { snapshot: snapshot.name };
}
