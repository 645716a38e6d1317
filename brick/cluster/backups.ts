import type { BrickNumber } from "../sizes.ts";
import type { KeepRule } from "./keep-rule.ts";

/**
 * What the cluster state knows of backups, which are snapshots kept outside the cluster. Ids have
 * 32 hex digits. Times are those of the leader's wall clock, in ms since 1970.
 */

export interface RepositoryRecord {
  readonly name: string;
  readonly id: string;
  /** As in `RepositoryAccess`, and so are endpoint and region. */
  readonly address: string;
  readonly endpoint: string;
  readonly region: string;
  readonly isEncrypted: boolean;
  /** It needs no recovery key, or somebody has typed that in again. */
  readonly isConfirmed: boolean;
  /** The most bytes per second that backing up sends; 0: no limit. */
  readonly rateBytes: number;
  /** The only brick that can reach it; 0: every brick can. */
  readonly brick: BrickNumber;
  /** The domain and check of the data key that `sealed` is encrypted with. It was made for `id`. */
  readonly keyDomain: number;
  readonly keyCheck: string;
  /** Its credentials and its recovery key (brick/crypt/repository-box.ts). */
  readonly sealed: string;
  /** When it was last tidied up and checked, or added if it never was. */
  readonly tendedMs: number;
  /** The damaged backups that were found then. */
  readonly damagedCount: number;
}

export interface BackupScheduleRecord {
  /** Volumes that are backed up as they were at one moment. Some may be deleted at present. */
  readonly uuids: readonly string[];
  /** The repository's id. */
  readonly repository: string;
  readonly everyMs: number;
  /** Which of their backups are kept. */
  readonly keep: KeepRule;
  readonly setMs: number;
  /** When the newest run of all these volumes began; 0: there was none yet. */
  readonly begunMs: number;
}

/**
 * A run that is not finished: it backups volumes as they were at one moment. First the leader
 * takes the snapshot, then the brick that serves the repository reads it.
 */
export interface BackupRunRecord {
  readonly id: string;
  /** The repository's id. */
  readonly repository: string;
  /** The id of its snapshot, which may still have to be taken. */
  readonly snapshot: string;
  readonly uuids: readonly string[];
  /** The leader began it by itself. */
  readonly scheduled: boolean;
  readonly begunMs: number;
  /** Why it cannot go on, and what would help; "": nothing is wrong. */
  readonly fault: string;
  readonly faultSinceMs: number;
}

/** The newest backup of a volume in a repository. */
export interface BackedUpRecord {
  readonly uuid: string;
  /** The repository's id. */
  readonly repository: string;
  /** The next run compares with this snapshot, if nobody has deleted it. */
  readonly snapshot: string;
  /** 64 hex digits. */
  readonly digest: string;
  /** When the snapshot was taken. */
  readonly takenMs: number;
}

/** A volume whose last run to a repository could not be finished. */
export interface GivenUpRecord {
  readonly uuid: string;
  /** The repository's id. */
  readonly repository: string;
  readonly fault: string;
  /** The leader's wall clock when the first of the runs in a row was given up. */
  readonly sinceMs: number;
}

interface Repositories {
  readonly repositories: { readonly [name: string]: RepositoryRecord };
}

/** Safe for any name: every object has a property named "constructor". */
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
