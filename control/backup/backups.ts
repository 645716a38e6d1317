import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { ArchiveReads } from "./backup-reads.ts";
import type { ArchiveReport, ArchiveWorker } from "../../brick/backup/worker/backup-worker.ts";
import { RepositoryKeys, type RepositoryKeysDeps } from "./repository-keys.ts";
import { RepositoryUpkeep } from "./repository-upkeep.ts";
import { RepositoryWork, type RepositoryWorkDeps } from "./repository-work.ts";
import { ArchiveRunner, type ArchiveRunnerDeps } from "./run-backups.ts";

export type ArchivesDeps = Omit<ArchiveRunnerDeps & RepositoryWorkDeps, "keys"> &
  RepositoryKeysDeps;

/** A brick's part in archives: everything that it does on repositories, for itself and others. */
export class Archives {
  readonly keys: RepositoryKeys;
  readonly work: RepositoryWork;
  readonly reads: ArchiveReads;
  readonly #runner: ArchiveRunner;
  readonly #upkeep: RepositoryUpkeep;
  readonly #worker: ArchiveWorker;
  readonly #openSnapshot: ArchivesDeps["openSnapshot"];

  constructor(deps: ArchivesDeps) {
    const { keys: _dataKeys, ...parts } = deps;
    this.keys = new RepositoryKeys(deps);
    this.work = new RepositoryWork({ ...parts, keys: this.keys });
    this.reads = new ArchiveReads({ ...parts, keys: this.keys });
    this.#runner = new ArchiveRunner({ ...parts, keys: this.keys });
    this.#upkeep = new RepositoryUpkeep({ ...parts, keys: this.keys });
    this.#worker = deps.worker;
    this.#openSnapshot = deps.openSnapshot;
  }

  /** What this brick archives now. */
  get reports(): readonly (ArchiveReport & { readonly repository: string })[] {
    return this.#runner.reports;
  }

  /** Bytes sent since the start, by volume uuid and repository id with a space between. */
  get sentBytes(): ReadonlyMap<string, number> {
    return this.#runner.sentBytes;
  }

  /** The score of a volume in a snapshot, by uuid and id; null: the snapshot is gone. */
  async scoreOf(volume: string, snapshot: string): Promise<string | null> {
    const source = this.#openSnapshot({ snapshot, volume, older: "" });
    if (source === null) return null;
    const score = await this.#worker.score(source);
    return (await source.confirm()) ? score : null;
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
