import type { BrickNumber } from "../sizes.ts";
import type { KeepRule } from "./keep-rule.ts";

/**
 * The cluster state's records of backups, which are snapshots stored outside the cluster. Ids have
 * 32 hex digits. Times are by the leader's wall clock, in ms since 1970.
 */

export interface RepositoryRecord {
  readonly name: string;
  readonly id: string;
  /** The address, endpoint and region are as in `RepositoryAccess`. */
  readonly address: string;
  readonly endpoint: string;
  readonly region: string;
  readonly isEncrypted: boolean;
  /** True if the repository needs no recovery key, or an operator has confirmed it by retyping. */
  readonly isConfirmed: boolean;
  /** The bandwidth limit for backups in bytes per second, or 0 for no limit. */
  readonly rateBytes: number;
  /** The only brick that can reach the repository, or 0 if every brick can. */
  readonly brick: BrickNumber;
  /** The domain and check value of the data key, made for `id`, that encrypts `sealed`. */
  readonly keyDomain: number;
  readonly keyCheck: string;
  /** The encrypted credentials and recovery key (brick/crypt/repository-box.ts). */
  readonly sealed: string;
  /** When the repository was last pruned and checked or, if it never was, when it was added. */
  readonly tendedMs: number;
  /** The number of damaged backups that the last check found. */
  readonly damagedCount: number;
}

export interface BackupScheduleRecord {
  /** The volumes that are backed up together, from one snapshot. Some may be deleted. */
  readonly uuids: readonly string[];
  /** The repository's id. */
  readonly repository: string;
  readonly everyMs: number;
  /** The retention rule for their backups. */
  readonly keep: KeepRule;
  readonly setMs: number;
  /** When the last run of all these volumes began, or 0 if there has been none. */
  readonly begunMs: number;
}

/**
 * An unfinished backup run, which backs up volumes as of one point in time. First the leader takes
 * the snapshot, then the repository's worker brick reads it.
 */
export interface BackupRunRecord {
  readonly id: string;
  /** The repository's id. */
  readonly repository: string;
  /** The id of its snapshot, which may still have to be taken. */
  readonly snapshot: string;
  readonly uuids: readonly string[];
  /** True if a schedule started the run. */
  readonly scheduled: boolean;
  readonly begunMs: number;
  /** Why the run is blocked, and what would help. Empty if nothing is wrong. */
  readonly fault: string;
  readonly faultSinceMs: number;
}

/** The newest backup of a volume in a repository. */
export interface BackedUpRecord {
  readonly uuid: string;
  /** The repository's id. */
  readonly repository: string;
  /** The base snapshot for the next incremental backup, unless it has been deleted. */
  readonly snapshot: string;
  /** 64 hex digits. */
  readonly digest: string;
  /** When the snapshot was taken. */
  readonly takenMs: number;
}

/** A volume whose last backup run to a repository failed. */
export interface GivenUpRecord {
  readonly uuid: string;
  /** The repository's id. */
  readonly repository: string;
  readonly fault: string;
  /** When the first of the consecutive failed runs was abandoned, by the leader's wall clock. */
  readonly sinceMs: number;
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
