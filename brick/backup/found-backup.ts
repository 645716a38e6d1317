import type { Labels } from "../cluster/records/labels.ts";
import { backupIdOf, type ListedBackup, type Protection } from "./backup-record.ts";
import type { Repository } from "./repository.ts";
import { locksIn } from "./retention.ts";

/** A complete backup in a repository. */
export interface FoundBackup {
  /** The hash of the backup's whole content, as 64 hex digits. */
  digest: string;
  /** The volume's name, project and labels at the time of the backup. */
  volume: string;
  project?: string | undefined;
  labels?: Labels | undefined;
  protection?: Protection | undefined;
  sizeBytes: number;
  addedBytes?: number | undefined;
  /** When the snapshot was taken, in ms since 1970. */
  takenMs: number;
  /** The id of the cluster that made the backup, as 32 hex digits. */
  clusterId: string;
  /** The wall-clock time at which the backup's lock expires, or 0 if it has none. */
  lockedUntilMs: number;
  /** The backup's id, as 32 hex digits. */
  backup: string;
  /** The id of the snapshot that was backed up. */
  snapshot: string;
  /** How many volumes that snapshot had, if several. */
  volumeCount?: number | undefined;
  /** The id of the selector schedule that made the backup. */
  schedule?: string | undefined;
  /** The volume's uuid in its cluster. */
  uuid: string;
}

/** With this many digits, an id is not also the start of a digest or a volume's name by chance. */
const tellingId = /^[0-9a-f]{8,32}$/;

/**
 * Describes the complete backups, newest first. Those whose record is unreadable come last. If
 * `wanted` is the start of an id, no other record is opened.
 */
export async function foundBackups(repository: Repository, wanted = ""): Promise<FoundBackup[]> {
  const isWanted = (name: string) => backupIdOf(name).startsWith(wanted);
  const named = tellingId.test(wanted) ? await repository.backupsOfAnyVersion(isWanted) : [];
  const backups = named.length > 0 ? named : await repository.backupsOfAnyVersion();
  return describeBackups(repository, backups);
}

/** Like `foundBackups`, for backups that have been listed already. */
export async function describeBackups(
  repository: Repository,
  backups: readonly ListedBackup[],
): Promise<FoundBackup[]> {
  const locks = await locksIn(repository);
  return backups.map((backup) => describe(backup, locks)).sort((a, b) => b.takenMs - a.takenMs);
}

function describe(
  { name, record, isUnknownVersion }: ListedBackup,
  locks: ReadonlyMap<string, number>,
): FoundBackup {
  const { project, labels, protection } = record?.volume ?? {};
  const volumeCount = record?.snapshot.volumeCount ?? 1;
  return {
    backup: backupIdOf(name),
    digest: record?.digest ?? "",
    volume: record?.volume.name ?? (isUnknownVersion ? "(unknown format version)" : "(damaged)"),
    ...(project && { project }),
    ...(labels && { labels }),
    ...(protection && { protection }),
    uuid: record?.volume.uuid ?? "",
    snapshot: record?.snapshot.id ?? "",
    ...(volumeCount > 1 && { volumeCount }),
    ...(record?.schedule && { schedule: record.schedule }),
    sizeBytes: record?.sizeBytes ?? 0,
    ...(record?.addedBytes !== undefined && { addedBytes: record.addedBytes }),
    takenMs: record?.snapshot.takenMs ?? 0,
    clusterId: record?.clusterId ?? "",
    lockedUntilMs: locks.get(name) ?? 0,
  };
}
