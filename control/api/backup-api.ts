import type { StoreCheck } from "../../brick/backup/store/test-store.ts";
import type { KeepRule } from "../../brick/cluster/keep-rule.ts";
import type { Progress } from "../../brick/metrics/progress.ts";
import type { AdminReply, VolumeSummary } from "./api.ts";

export type { StoreCheck };

/** Repositories and archives in the administration interface. */

export interface RepositorySummary {
  name: string;
  /** "/srv/backup" or "s3://bucket/prefix". */
  address: string;
  encrypted: boolean;
  /** Somebody has typed the recovery key in again, so it was written down. */
  confirmed: boolean;
  /** The most bytes per second that archiving sends; 0: no limit. */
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
  /** The recovery card: all that is needed to get the data back. It is shown only this once. */
  card: string;
}

/** A snapshot of one volume in a repository. */
export interface ArchiveSummary {
  repository: string;
  /** 64 hex digits, which prove its whole content. */
  score: string;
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

export interface ArchiveSchedule {
  volumes: string[];
  repository: string;
  everyMs: number;
  /** As in "daily=7,weekly=5". */
  keep: string;
}

/** How a volume is backed up to one repository. */
export interface BackupSummary {
  volume: string;
  repository: string;
  /** Wall clock of the newest snapshot that was archived as a whole; 0: there is none. */
  lastGoodMs: number;
  /** Its score; "": there is none. */
  score: string;
  /** The run that goes on now; null: there is none. */
  progress: Progress | null;
  /** Why it cannot go on, and what would help; "": nothing is wrong. */
  fault: string;
  faultSinceMs: number;
}

export interface ArchiveBackend {
  repositoryCreate(repository: NewRepository): Promise<AdminReply<RepositoryMade>>;
  repositoryList(): Promise<AdminReply<{ repositories: RepositorySummary[] }>>;
  /** `identity`: the key on the recovery card. */
  repositoryConfirm(name: string, identity: string): Promise<AdminReply<RepositorySummary>>;
  /** Tries what the store really does. */
  repositoryTest(name: string): Promise<AdminReply<{ checks: StoreCheck[] }>>;
  /** The cluster forgets it. Everything in it stays. */
  repositoryForget(name: string): Promise<AdminReply<RepositorySummary>>;
  /** Frees what no archive uses any more. Answers the bytes freed now, and later. */
  repositoryPrune(name: string): Promise<AdminReply<{ freedBytes: number; laterBytes: number }>>;
  /** Reads that share of the data, 0 to 1, and says which archives are damaged. */
  repositoryVerify(
    name: string,
    share: number,
  ): Promise<AdminReply<{ readBytes: number; damaged: ArchiveSummary[] }>>;
  /** Begins to archive volumes as they are now, all at the same moment. */
  archiveCreate(
    volumes: readonly string[],
    repository: string,
  ): Promise<AdminReply<{ backups: BackupSummary[] }>>;
  /** Newest first. `volume`: "" for all. */
  archiveList(
    repository: string,
    volume: string,
  ): Promise<AdminReply<{ archives: ArchiveSummary[] }>>;
  /** `score`: its first digits are enough, as long as they name a single archive. */
  archiveDelete(repository: string, score: string): Promise<AdminReply<ArchiveSummary>>;
  archiveLock(
    repository: string,
    score: string,
    untilMs: number,
  ): Promise<AdminReply<ArchiveSummary>>;
  /** null: the volumes are not archived by themselves any more. */
  archiveSchedule(
    volumes: readonly string[],
    repository: string,
    rule: { everyMs: number; keep: KeepRule } | null,
  ): Promise<AdminReply<{ schedules: ArchiveSchedule[] }>>;
  /** Makes a new volume of it, which can be used at once. The data follow in the background. */
  archiveRestore(
    repository: string,
    score: string,
    volume: string,
  ): Promise<AdminReply<VolumeSummary>>;
  backups(): Promise<AdminReply<{ backups: BackupSummary[]; schedules: ArchiveSchedule[] }>>;
}
