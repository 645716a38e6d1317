import type { BackupRecord, NamedBackup } from "./backup-record.ts";

/**
 * A copy of a cluster has its id and its schedules, and so have the survivors of a forced quorum.
 * Neither may expire backups that have data which it lacks. So a cluster compares a volume's
 * backups with the newest one that it remembers. If there is a later one, history has forked: the
 * cluster begins a new series, and never expires what came before that.
 */

/** What a cluster remembers of a volume's backups in one repository. Ids are those of snapshots. */
export interface KnownSeries {
  /** The sequence number with which the series begins. */
  readonly firstSequence: number;
  readonly newest: { readonly snapshot: string; readonly takenMs: number } | undefined;
  /** Runs of the cluster that may have made a backup without recording it. */
  readonly unrecorded: readonly string[];
}

/** `backups` are those that have the cluster's id and the volume's uuid. */
export function isForked(backups: readonly NamedBackup[], known: KnownSeries): boolean {
  const records = backups.map(({ record }) => record);
  const { firstSequence, newest, unrecorded } = known;
  const series = records.filter(
    ({ sequence, snapshot }) => sequence >= firstSequence && !unrecorded.includes(snapshot.id),
  );
  const bySequence = Map.groupBy(series, ({ sequence }) => sequence);
  // Two clusters with one schedule back up at the same time, and so choose the same number.
  const isTwin = ({ sequence, snapshot }: BackupRecord) =>
    bySequence.get(sequence)!.some((other) => other.snapshot.id !== snapshot.id);
  const last = records.find(({ snapshot }) => snapshot.id === newest?.snapshot);
  const isLater = ({ sequence, snapshot }: BackupRecord) =>
    last === undefined
      ? snapshot.takenMs > (newest?.takenMs ?? -1)
      : snapshot.id !== last.snapshot.id && sequence > last.sequence;
  return series.some((record) => isLater(record) || isTwin(record));
}
