import type { BackupReport, BackupWorker } from "../../brick/backup/worker/backup-worker.ts";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { BackupReads } from "./backup-reads.ts";
import { RepositoryKeys, type RepositoryKeysDeps } from "./repository-keys.ts";
import { RepositoryUpkeep } from "./repository-upkeep.ts";
import { RepositoryWork, type RepositoryWorkDeps } from "./repository-work.ts";
import { BackupRunner, type BackupRunnerDeps } from "./run-backups.ts";

export type BackupsDeps = Omit<BackupRunnerDeps & RepositoryWorkDeps, "keys"> & RepositoryKeysDeps;

/**
 * Decides when and on which brick repositories are accessed; brick/backup/ reads and writes them.
 * One brick serves each repository. It runs the backups that the cluster state lists, prunes and
 * verifies daily, and answers the requests of the other bricks.
 */
export class Backups {
  readonly keys: RepositoryKeys;
  readonly work: RepositoryWork;
  readonly reads: BackupReads;
  readonly #runner: BackupRunner;
  readonly #upkeep: RepositoryUpkeep;
  readonly #worker: BackupWorker;
  readonly #openSnapshot: BackupsDeps["openSnapshot"];

  constructor(deps: BackupsDeps) {
    const { keys: _dataKeys, ...parts } = deps;
    this.keys = new RepositoryKeys(deps);
    this.work = new RepositoryWork({ ...parts, keys: this.keys });
    this.reads = new BackupReads({ ...parts, keys: this.keys });
    this.#runner = new BackupRunner({ ...parts, keys: this.keys });
    this.#upkeep = new RepositoryUpkeep({ ...parts, keys: this.keys });
    this.#worker = deps.worker;
    this.#openSnapshot = deps.openSnapshot;
  }

  /** The progress of the backups that this brick is running. */
  get reports(): readonly (BackupReport & { readonly repository: string })[] {
    return this.#runner.reports;
  }

  /** Bytes sent since this brick started. The key is "VOLUME_UUID REPOSITORY_ID". */
  get sentBytes(): ReadonlyMap<string, number> {
    return this.#runner.sentBytes;
  }

  /** Computes the digest of a volume (uuid) in a snapshot (id). Null if the snapshot is gone. */
  async digestOf(volume: string, snapshot: string): Promise<string | null> {
    const source = this.#openSnapshot({ snapshot, volume, older: "" });
    if (source === null) return null;
    const digest = await this.#worker.digest(source);
    return (await source.confirm()) ? digest : null;
  }

  onState(_state: ClusterState): void {
    this.#runner.review();
  }

  close(): Promise<void> {
    this.#runner.close();
    this.#upkeep.close();
    return this.#worker.close();
  }
}
