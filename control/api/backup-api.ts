import type { StoreCheck } from "../../brick/backup/store/test-store.ts";
import type { KeepRule } from "../../brick/cluster/keep-rule.ts";
import type { Progress } from "../../brick/metrics/progress.ts";
import type { AdminReply, VolumeSummary } from "./api.ts";

export type { StoreCheck };

/** Repositories and backups in the administration interface. */

export interface RepositorySummary {
  name: string;
  /** "/srv/backup" or "s3://bucket/prefix". */
  address: string;
  encrypted: boolean;
  /** Somebody has typed the recovery key in again, so it was written down. */
  confirmed: boolean;
  /** The most bytes per second that backing up sends; 0: no limit. */
  rateBytes: number;
  /** The only brick that can reach it, as for a folder on its machine; 0: every brick can. */
  brick: number;
}

export interface NewRepository {
  name: string;
  address: string;
  endpoint: string;
  region: string;
  accessKeyId: string;
  secretAccessKey: string;
  encrypt: boolean;
  /** The key of a repository that exists already there; "": there is none yet. */
  identity: string;
  rateBytes: number;
  brick: number;
}

export interface RepositoryMade {
  repository: RepositorySummary;
  /** The recovery file: all that is needed to get the data back. It is shown only this once. */
  recoveryFile: string;
}

/** A snapshot of one volume in a repository. */
export interface BackupSummary {
  repository: string;
  /** 64 hex digits, which prove its whole content. */
  digest: string;
  /** The name that the volume had then. */
  volume: string;
  sizeBytes: number;
  /** Wall clock of the snapshot, milliseconds since 1970. */
  takenMs: number;
  /** The cluster that it came from: 32 hex digits. */
  clusterId: string;
  /** Wall clock before which nobody can delete it; 0: it can be deleted. */
  lockedUntilMs: number;
}

export interface BackupSchedule {
  volumes: string[];
  repository: string;
  everyMs: number;
  /** As in "daily=7,weekly=5". */
  keep: string;
}

/** How a volume is backed up to one repository. */
export interface BackupStatusSummary {
  volume: string;
  repository: string;
  /** Wall clock of the newest snapshot that was backed up as a whole; 0: there is none. */
  lastGoodMs: number;
  /** Its digest; "": there is none. */
  digest: string;
  /** The run that goes on now; null: there is none. */
  progress: Progress | null;
  /** Why it cannot go on, and what would help; "": nothing is wrong. */
  fault: string;
  faultSinceMs: number;
}

export interface BackupBackend {
  repositoryCreate(repository: NewRepository): Promise<AdminReply<RepositoryMade>>;
  repositoryList(): Promise<AdminReply<{ repositories: RepositorySummary[] }>>;
  /** `identity`: the key on the recovery file. */
  repositoryConfirm(name: string, identity: string): Promise<AdminReply<RepositorySummary>>;
  /** Tries what the store really does. */
  repositoryTest(name: string): Promise<AdminReply<{ checks: StoreCheck[] }>>;
  /** The cluster forgets it. Everything in it stays. */
  repositoryForget(name: string): Promise<AdminReply<RepositorySummary>>;
  /** Frees what no backup uses any more. Answers the bytes freed now, and later. */
  repositoryPrune(name: string): Promise<AdminReply<{ freedBytes: number; laterBytes: number }>>;
  /** Reads that share of the data, 0 to 1, and says which backups are damaged. */
  repositoryVerify(
    name: string,
    share: number,
  ): Promise<AdminReply<{ readBytes: number; damaged: BackupSummary[] }>>;
  /** Begins to back up volumes as they are now, all at the same point in time. */
  backupCreate(
    volumes: readonly string[],
    repository: string,
  ): Promise<AdminReply<{ backupStatuses: BackupStatusSummary[] }>>;
  /** Newest first. `volume`: "" for all. */
  backupList(repository: string, volume: string): Promise<AdminReply<{ backups: BackupSummary[] }>>;
  /** `digest`: its first digits are enough, as long as they name a single backup. */
  backupDelete(repository: string, digest: string): Promise<AdminReply<BackupSummary>>;
  backupLock(
    repository: string,
    digest: string,
    untilMs: number,
  ): Promise<AdminReply<BackupSummary>>;
  /** null: the volumes are not backed up by themselves any more. */
  backupSchedule(
    volumes: readonly string[],
    repository: string,
    rule: { everyMs: number; keep: KeepRule } | null,
  ): Promise<AdminReply<{ schedules: BackupSchedule[] }>>;
  /** Makes a new volume of it, which can be used at once. The data follow in the background. */
  backupRestore(
    repository: string,
    digest: string,
    volume: string,
  ): Promise<AdminReply<VolumeSummary>>;
  backupStatuses(): Promise<
    AdminReply<{ backupStatuses: BackupStatusSummary[]; schedules: BackupSchedule[] }>
  >;
}
