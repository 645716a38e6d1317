import type { Labels } from "../../cluster/records/labels.ts";
import type { SnapshotSource, VolumeBackup } from "../../cluster/snapshot-source.ts";
import type { Progress } from "../../metrics/progress.ts";
import type { Protection } from "../backup-record.ts";
import type { FoundBackup } from "../found-backup.ts";
import type { BackupsLeft, Retention } from "../retention.ts";
import type { KnownSeries } from "../series.ts";
import { StoreError } from "../store/backup-store.ts";
import type { RepositoryAccess } from "../store/repository-access.ts";
import type { StoreCheck } from "../store/test-store.ts";
import { StoreTroubles } from "./store-troubles.ts";

/**
 * The interface for all repository operations. They run in a child process for each repository, so
 * that they can neither slow down a brick or each other, nor take its memory. The brick that serves
 * a repository is the caller (brick/cluster/worker-brick.ts).
 *
 * Any call may reject with a StoreError, whose message explains the problem to the user. Any other
 * rejection means that the child process exited, and a retry may succeed. Calls may overlap, even
 * for the same repository.
 */
export interface BackupWorker {
  /** What is wrong with the stores that this worker has used. */
  readonly troubles: StoreTroubles;
  /**
   * Checks a new address without changing anything there. With a recovery key, it must have that
   * key's repository. Without one, it must be empty, and a key is generated. Returns the access to
   * use from now on.
   */
  examine(access: RepositoryAccess): Promise<RepositoryAccess>;
  /**
   * Writes the files that make the address a repository, unless it has them. Returns the SHA-256 of
   * its `restore.py`. Safe to repeat.
   */
  initialize(access: RepositoryAccess): Promise<string>;
  /** Checks that the store behaves correctly. */
  test(access: RepositoryAccess): Promise<StoreCheck[]>;
  /** Lists the complete backups, newest first. */
  list(access: RepositoryAccess): Promise<FoundBackup[]>;
  /** The size of all objects in the repository. It takes a listing of them. */
  storedBytes(access: RepositoryAccess): Promise<number>;
  /** Deletes a backup. Rejects with the fault `locked` if it is locked. */
  remove(access: RepositoryAccess, backup: string): Promise<void>;
  /** Locks a backup against deletion; a longer lock is kept. True if the store enforces it. */
  lock(access: RepositoryAccess, backup: string, untilMs: number): Promise<boolean>;
  /** Applies the retention rule. A volume's newest backup, and locked or used ones, are kept. */
  expire(access: RepositoryAccess, kept: KeptBackups): Promise<BackupsLeft>;
  /** Frees the data that no backup uses any more. `isNow` skips the day of waiting (prune.ts). */
  prune(
    access: RepositoryAccess,
    isNow: boolean,
  ): Promise<{ freedBytes: number; laterBytes: number }>;
  /** Verifies a share of the data that begins at `from`. Both are from 0 to 1. */
  verify(access: RepositoryAccess, share: number, from?: number): Promise<VerifiedBackups>;
  /** Backs up the volumes, and resolves once all of them are durable in the repository. */
  run(access: RepositoryAccess, run: BackupRun): Promise<BackupRunDone>;
  /** The digest that backups of the snapshot have, as 64 hex digits. Reads all its data. */
  digest(source: SnapshotSource): Promise<string>;
  /** The `sampledDataBytes` of a backup, or null if none of it can be read. It takes no lock. */
  measure(access: RepositoryAccess, backup: string): Promise<number | null>;
  /** Opens a backup to restore a volume from it, and locks it for a few days. */
  open(access: RepositoryAccess, backup: string): Promise<VolumeBackup>;
  /** Stops the child process. Calls in flight are rejected. */
  close(): Promise<void>;
}

const refuse = () =>
  Promise.reject(new StoreError("unsupported", "this brick cannot work on repositories"));

/** A stub for tests that do not use backups. */
export const noBackupWorker: BackupWorker = {
  troubles: new StoreTroubles(),
  examine: refuse,
  initialize: refuse,
  test: refuse,
  list: refuse,
  storedBytes: refuse,
  remove: refuse,
  lock: refuse,
  expire: refuse,
  prune: refuse,
  verify: refuse,
  run: refuse,
  digest: refuse,
  measure: refuse,
  open: refuse,
  close: () => Promise.resolve(),
};

export interface VerifiedBackups {
  readonly readBytes: number;
  /** The backups that were checked, newest first. */
  readonly checked: FoundBackup[];
  /** Those of them that cannot be restored completely. */
  readonly damaged: FoundBackup[];
  /** All data were read, and the store sent nothing that is not authentic. */
  readonly isSound?: boolean;
}

export interface KeptBackups extends Retention {
  readonly clusterId: string;
  /** The retention rule applies to each of these volumes separately. */
  readonly uuids: readonly string[];
}

export interface BackupRun {
  readonly clusterId: string;
  /** The snapshot to back up. An interrupted backup of it resumes from its checkpoint. */
  readonly snapshot: {
    /** The snapshot's id, as 32 hex digits. */
    readonly id: string;
    readonly name: string;
    readonly takenMs: number;
    readonly clusterMs?: number | undefined;
    /** The number of volumes in the snapshot. Each gets its own backup. */
    readonly volumeCount: number;
  };
  /** True if a schedule started the run, so that retention may delete its backups. */
  readonly isScheduled: boolean;
  /** That schedule's id, if it has a selector. */
  readonly schedule?: string | undefined;
  /** The upload limit in bytes per second, or 0 for no limit. */
  readonly rateBytes: number;
  readonly volumes: readonly VolumeToBackUp[];
  /** Called with the run's progress, at least once a second while the run advances. */
  report(report: BackupReport): void;
  /**
   * Confirms that the snapshot still exists, so that the data read from it is valid. Called right
   * before a backup is published. If it returns false, the run rejects.
   */
  confirm(): Promise<boolean>;
  /** Aborts the run. The next run can reuse the data uploaded so far. */
  readonly signal: AbortSignal;
}

export interface VolumeToBackUp {
  readonly uuid: string;
  readonly name: string;
  readonly project?: string | undefined;
  readonly labels?: Labels | undefined;
  readonly protection?: Protection | undefined;
  /** The time of its data, if that is not the snapshot's. */
  readonly takenMs?: number | undefined;
  /** The digest of the earlier backup that `source` compares with, or "" for a full backup. */
  readonly base: string;
  /** What the cluster knows of the volume's earlier backups. */
  readonly known?: KnownSeries;
  readonly source: SnapshotSource;
}

export interface BackupReport {
  /** The volume that is being read. */
  readonly uuid: string;
  readonly progress: Progress;
  /** The bytes that this run has uploaded, summed over all volumes. */
  readonly sentBytes: number;
}

export interface BackupRunDone {
  readonly backups: readonly MadeBackup[];
  readonly sentBytes: number;
}

export interface MadeBackup {
  readonly uuid: string;
  readonly digest: string;
  /** The backup's sequence number, if it begins a new series because history has forked. */
  readonly firstSequence?: number;
}
