import type { BrickNumber } from "../../sizes.ts";
import type { WithCalendar } from "./calendar.ts";
import type { KeepRule, WithGrace } from "./keep-rule.ts";

/**
 * The cluster state's records of backups, which are snapshots stored outside the cluster. Ids have
 * 32 hex digits. Times are by the cluster's date, in ms since 1970.
 */

/** The name prefix that is reserved for the snapshots that backups take. */
export const backupPrefix = "backup-";

export interface RepositoryRecord {
  readonly name: string;
  readonly id: string;
  /** The address, endpoint and region are as in `RepositoryAccess`. */
  readonly address: string;
  readonly endpoint: string;
  readonly region: string;
  readonly isEncrypted: boolean;
  /** True once an operator has confirmed the recovery key by retyping it. */
  readonly isConfirmed: boolean;
  /** The bandwidth limit for backups in bytes per second, or 0 for no limit. */
  readonly rateBytes: number;
  /** The only brick that can reach the repository, or 0 if every brick can. */
  readonly brick: BrickNumber;
  /** The number of the key that encrypts `sealed`, and a check value that ties the key to `id`. */
  readonly keyDomain: number;
  readonly keyCheck: string;
  /** The encrypted credentials and recovery key (brick/crypt/repository-box.ts). */
  readonly sealed: string;
  /** When the repository was last pruned and checked or, if it never was, when it was added. */
  readonly tendedMs: number;
  /** The number of damaged backups that the last check found. */
  readonly damagedCount: number;
  /** The starts of their ids. Absent if there are too many, and any backup may then be damaged. */
  readonly damagedIds?: readonly string[];
  /** Where the next check begins to read, as a share of the data from 0 to 1. */
  readonly checkedTo?: number;
  /**
   * Whether the last check found a Kubernetes claim that only other clusters have backed up. A
   * repository that was added with its recovery file counts as having one until its first check.
   */
  readonly hasForeignClaims?: boolean;
  /** The snapshots of the last runs that were abandoned, and may have left backups. */
  readonly abandoned?: readonly string[];
  /** What the store has altered or dropped since the last sound, full verification. */
  readonly alteration?: string;
}

export const damagedIdsMax = 256;
export const damagedIdDigits = 12;

export interface BackupScheduleRecord extends WithGrace, WithCalendar {
  /** The volumes that are backed up together, from one snapshot. May include deleted volumes. */
  readonly uuids: readonly string[];
  /** The repository's id. */
  readonly repository: string;
  readonly everyMs: number;
  /** The retention rule for the backups that this schedule makes. */
  readonly keep: KeepRule;
  readonly setMs: number;
  /** When the last backup of all these volumes began or the calendar was set, or 0 if never. */
  readonly begunMs: number;
}

/**
 * A backup in progress, of one or more volumes at the same point in time. The leader first takes a
 * snapshot. Then the brick that runs the repository's jobs uploads it.
 */
export interface BackupRunRecord {
  readonly id: string;
  /** The repository's id. */
  readonly repository: string;
  /** The id of the snapshot to back up. The snapshot may not have been taken yet. */
  readonly snapshot: string;
  readonly uuids: readonly string[];
  /** True if a schedule started the run. */
  readonly scheduled: boolean;
  /** That schedule's id, if it has a selector. */
  readonly schedule?: string;
  readonly begunMs: number;
  /** A message that says why the backup is blocked and how to fix that. Empty if it is not. */
  readonly fault: string;
  readonly faultSinceMs: number;
  /** As in `BackedUpRecord`, which inherits it. */
  readonly isNoBase?: true;
}

/** The newest backup of a volume in a repository. */
export interface BackedUpRecord {
  readonly uuid: string;
  /** The repository's id. */
  readonly repository: string;
  /** The base snapshot for the next incremental backup, unless it has been deleted. */
  readonly snapshot: string;
  /** The hash of the backup's whole content, as 64 hex digits. */
  readonly digest: string;
  /** When the snapshot was taken. */
  readonly takenMs: number;
  /** The snapshot may have reverted since it was read, so the next backup reads everything. */
  readonly isNoBase?: true;
  /** The last time that history had forked, and the series begun then (brick/backup/series.ts). */
  readonly fork?: { readonly foundMs: number; readonly firstSequence: number };
  /** The schedules that have made backups here: a selector's id, or "" if one names the volume. */
  readonly madeBy?: readonly string[];
  /** How many backups of the volume the store must have. Absent until the first listing. */
  readonly count?: number;
  /** The ids of the backups that the cluster may have deleted. They are not in `count`. */
  readonly expiring?: readonly string[];
}

/** An expiry deletes at most this many backups of a volume in one step. */
export const expiringMax = 32;

/** The fields `count` and `expiring` of a record, after `change` more backups. */
export function countAfter(known: BackedUpRecord | undefined, change: number) {
  const { count, expiring } = known ?? {};
  if (count === undefined) return {};
  return { count: Math.max(0, count + change), ...(expiring && { expiring }) };
}

/** A volume whose last backup run to a repository failed. */
export interface GivenUpRecord {
  readonly uuid: string;
  /** The repository's id. */
  readonly repository: string;
  readonly fault: string;
  /** When the first of the consecutive failed runs was abandoned, by the cluster's date. */
  readonly sinceMs: number;
}

/**
 * Names a repository at its present place. Work in progress is kept under this key, so that a store
 * which a repository has left cannot hold up the work at its new one.
 */
export function workKeyOf(
  repository?: Pick<RepositoryRecord, "id" | "endpoint" | "address" | "brick">,
): string {
  if (repository === undefined) return "";
  const { id, endpoint, address, brick } = repository;
  return [id, endpoint, address, brick].join(" ");
}

interface Repositories {
  readonly repositories: { readonly [name: string]: RepositoryRecord };
}

/** Looks up a repository, ignoring inherited properties such as "constructor". */
export function repositoryNamed(
  { repositories }: Repositories,
  name: string,
): RepositoryRecord | undefined {
  return Object.hasOwn(repositories, name) ? repositories[name] : undefined;
}

export function repositoryById(
  { repositories }: Repositories,
  id: string,
): RepositoryRecord | undefined {
  return Object.values(repositories).find((repository) => repository.id === id);
}

export function newestBackup(
  { backedUp }: { readonly backedUp: readonly BackedUpRecord[] },
  uuid: string,
  repository: string,
): BackedUpRecord | undefined {
  return backedUp.find((backup) => backup.uuid === uuid && backup.repository === repository);
}

/**
 * The ids of the snapshots that backups read or build on. An id stays reserved if its snapshot is
 * deleted: a later one in its place would make the next backup skip what was written in between.
 */
export function backupSnapshotIds(state: {
  readonly backupRuns: { readonly [id: string]: BackupRunRecord };
  readonly backedUp: readonly BackedUpRecord[];
}): Set<string> {
  const { backupRuns, backedUp } = state;
  return new Set([...Object.values(backupRuns), ...backedUp].map(({ snapshot }) => snapshot));
}
