import type { BackupReport, BackupWorker } from "../../brick/backup/worker/backup-worker.ts";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { BackupReads } from "./backup-reads.ts";
import { RepositoryKeys, type RepositoryKeysDeps } from "./repository-keys.ts";
import { RepositoryUpkeep } from "./repository-upkeep.ts";
import { RepositoryWork, type RepositoryWorkDeps } from "./repository-work.ts";
import { BackupRunner, type BackupRunnerDeps } from "./run-backups.ts";

export type BackupsDeps = Omit<BackupRunnerDeps & RepositoryWorkDeps, "keys"> & RepositoryKeysDeps;

/** A brick's part in backups: everything that it does on repositories, for itself and others. */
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

  /** What this brick backups now. */
  get reports(): readonly (BackupReport & { readonly repository: string })[] {
    return this.#runner.reports;
  }

  /** Bytes sent since the start, by volume uuid and repository id with a space between. */
  get sentBytes(): ReadonlyMap<string, number> {
    return this.#runner.sentBytes;
  }

  /** The digest of a volume in a snapshot, by uuid and id; null: the snapshot is gone. */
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
