import type { Journal, Snapshot } from "../../../api/resources/snapshot-resources.ts";
import { momentText } from "../text/date-time.ts";

/** Finds recovery points among a volume's snapshots and in its journal. */

export interface Past {
  /** The volume's snapshots, newest first. */
  readonly snapshots: readonly Snapshot[];
  /** Null if the volume has no journal. */
  readonly journal: Journal | null;
}

export interface RecoveryPoint {
  readonly ms: number;
  /** The snapshot at this time, or null if the recovery point comes from the journal. */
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

/** The time of the journal's oldest recovery point, or null if there is none. */
export function journalStart({ journal }: Past): number | null {
  return journal?.oldestAt === undefined ? null : Date.parse(journal.oldestAt);
}

/**
 * The newest recovery point in the second that begins at `ms` or before it, as `--at` chooses. Null
 * if there is none. A later one could hold the very data that the user wants to undo.
 */
export function recoveryPointAt(past: Past, ms: number): RecoveryPoint | null {
  const lastMs = ms + 999;
  if (lastMs >= (journalStart(past) ?? Infinity)) return { ms: lastMs, snapshot: null };
  return past.snapshots.map(recoveryPointOf).find((point) => point.ms <= lastMs) ?? null;
}

/** The recovery point nearest to `ms`, or null if the volume has none. */
export function recoveryPointNear(past: Past, ms: number): RecoveryPoint | null {
  const start = journalStart(past);
  if (start !== null && ms >= start) return { ms, snapshot: null };
  const distance = (recoveryPoint: RecoveryPoint) => Math.abs(recoveryPoint.ms - ms);
  const recoveryPoints = past.snapshots.map(recoveryPointOf);
  if (start !== null) recoveryPoints.push({ ms: start, snapshot: null });
  return recoveryPoints.reduce<RecoveryPoint | null>(
    (best, point) => (best === null || distance(point) < distance(best) ? point : best),
    null,
  );
}

/** The next snapshot in `direction`, or the journal's point ten minutes away if that is nearer. */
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
  return ahead.toSorted((a, b) => (a.ms - b.ms) * direction)[0] ?? null;
}

/** The fields that select a recovery point in a clone or rollback call. */
export function choiceOf({ ms, snapshot }: RecoveryPoint): { snapshot: string } | { at: string } {
  return snapshot === null ? { at: new Date(ms).toISOString() } : { snapshot: snapshot.id };
}

/** Names a recovery point, such as "snapshot monday of Today, 17:20:05". */
export function recoveryPointText({ ms, snapshot }: RecoveryPoint, now: Date): string {
  const time = momentText(new Date(ms), now);
  return snapshot
    ? `snapshot ${snapshot.name} of ${time}`
    : `the last recovery point up to ${time}`;
}
