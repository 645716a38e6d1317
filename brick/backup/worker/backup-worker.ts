import type { KeepRule } from "../../cluster/keep-rule.ts";
import type { Progress } from "../../metrics/progress.ts";
import type { SnapshotSource, VolumeBackup } from "../backup-data.ts";
import { StoreError } from "../store/backup-store.ts";
import type { RepositoryAccess } from "../store/repository-access.ts";
import type { StoreCheck } from "../store/test-store.ts";

/**
 * All work on repositories. A child process does it, so that it can neither slow down a brick nor
 * take its memory. The brick that serves a repository calls it (brick/cluster/worker-brick.ts).
 *
 * Every call may reject with a StoreError, whose message says for people what was wrong and what
 * would help. Any other rejection means that the child process has ended, and the same call may
 * succeed later. Calls may overlap, also for the same repository.
 */
export interface BackupWorker {
  /**
   * Makes a repository at the address, or opens the one that is there already. That needs its key
   * if it is encrypted. Answers what the brick needs from now on, with a new key if `encrypt` asks
   * for one. An encrypted repository without any backup may be made anew: the key of the last try
   * was lost if the brick died before it could show it.
   */
  make(access: RepositoryAccess, encrypt: boolean): Promise<RepositoryAccess>;
  /** Tries what the store really does. */
  test(access: RepositoryAccess): Promise<StoreCheck[]>;
  /** Every whole backup, newest first. */
  list(access: RepositoryAccess): Promise<FoundBackup[]>;
  /** Refuses what is locked, with the fault `locked`. */
  remove(access: RepositoryAccess, backup: string): Promise<void>;
  /** A longer lock stays as it is. */
  lock(access: RepositoryAccess, backup: string, untilMs: number): Promise<void>;
  /**
   * Deletes backups that the rule does not keep. A volume's newest, locked and used ones stay.
   */
  expire(access: RepositoryAccess, kept: KeptBackups): Promise<void>;
  /** Frees what no backup uses any more. */
  prune(access: RepositoryAccess): Promise<{ freedBytes: number; laterBytes: number }>;
  /** Reads that share of the data, 0 to 1, and names the backups that are damaged. */
  verify(
    access: RepositoryAccess,
    share: number,
  ): Promise<{ readBytes: number; damaged: FoundBackup[] }>;
  /** Backups the volumes, and resolves once all of them are in the repository durably. */
  run(access: RepositoryAccess, run: BackupRun): Promise<BackupRunDone>;
  /** The digest that backups of the snapshot have, as 64 hex digits. Reads all its data. */
  digest(source: SnapshotSource): Promise<string>;
  /** For a volume that is being restored. */
  open(access: RepositoryAccess, backup: string): Promise<VolumeBackup>;
  /** Ends the child process. What was not answered is rejected. */
  close(): Promise<void>;
}

const refuse = () =>
  Promise.reject(new StoreError("unsupported", "this brick cannot work on repositories"));

/** For bricks of tests that have nothing to do with backups. */
export const noBackupWorker: BackupWorker = {
  make: refuse,
  test: refuse,
  list: refuse,
  remove: refuse,
  lock: refuse,
  expire: refuse,
  prune: refuse,
  verify: refuse,
  run: refuse,
  digest: refuse,
  open: refuse,
  close: () => Promise.resolve(),
};

/** A complete backup in a repository. */
export interface FoundBackup {
  /** 64 hex digits, which prove its whole content. */
  digest: string;
  /** The name that the volume had then. */
  volume: string;
  sizeBytes: number;
  /** Wall clock of the snapshot, milliseconds since 1970. */
  takenMs: number;
  /** The cluster that it came from: 32 hex digits. */
  clusterId: string;
  /** Wall clock before which nobody can delete it; 0: it is not locked. */
  lockedUntilMs: number;
  /** How the worker finds it again. */
  backup: string;
  /** The volume's uuid in its cluster. */
  uuid: string;
}

export interface KeptBackups {
  readonly clusterId: string;
  /** The rule counts for each of these volumes by itself. */
  readonly uuids: readonly string[];
  readonly keep: KeepRule;
  /** Backups that stay in any case: volumes are being restored from them. */
  readonly used: readonly string[];
}

export interface BackupRun {
  readonly clusterId: string;
  /** A run of the same snapshot that was interrupted goes on where it was, on any brick. */
  readonly snapshot: {
    /** 32 hex digits. */
    readonly id: string;
    readonly name: string;
    readonly takenMs: number;
    /** How many volumes it has. Each gets a backup of its own. */
    readonly volumeCount: number;
  };
  /** A schedule asked for it, and may have its backups deleted. */
  readonly isScheduled: boolean;
  /** The most bytes per second that it sends; 0: no limit. */
  readonly rateBytes: number;
  readonly volumes: readonly VolumeToBackUp[];
  /** Called now and then, at least once a second while there is news. */
  report(report: BackupReport): void;
  /**
   * Whether the snapshot still exists, so that all that was read from it is right. To be asked
   * right before the backups are published; if it is false, the run rejects.
   */
  confirm(): Promise<boolean>;
  /** Ends the run. What it has sent can be used by the next one. */
  readonly signal: AbortSignal;
}

export interface VolumeToBackUp {
  readonly uuid: string;
  readonly name: string;
  /** The digest of its backup that the source compares with; "": it compares with none. */
  readonly base: string;
  readonly source: SnapshotSource;
}

export interface BackupReport {
  /** The volume that is being read. */
  readonly uuid: string;
  readonly progress: Progress;
  /** Sent by this run, all volumes together. */
  readonly sentBytes: number;
}

export interface BackupRunDone {
  readonly backups: readonly { readonly uuid: string; readonly digest: string }[];
  readonly sentBytes: number;
}
