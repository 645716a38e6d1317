import type { BackupReport, BackupWorker } from "../../brick/backup/worker/backup-worker.ts";
import { type TroubleKind, troubleKinds } from "../../brick/backup/worker/store-troubles.ts";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { repositoryById } from "../../brick/cluster/records/backups.ts";
import { workerBrickOf } from "../../brick/cluster/worker-brick.ts";
import { hasFeature } from "../../brick/rpc/feature-level.ts";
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
  readonly #deps: BackupsDeps;
  /** The repositories whose alteration is being submitted, by id. */
  readonly #recording = new Set<string>();

  constructor(deps: BackupsDeps) {
    const { keys: _dataKeys, ...parts } = deps;
    this.keys = new RepositoryKeys(deps);
    this.work = new RepositoryWork({ ...parts, keys: this.keys });
    this.reads = new BackupReads({ ...parts, keys: this.keys });
    this.#runner = new BackupRunner({ ...parts, keys: this.keys });
    this.#upkeep = new RepositoryUpkeep({ ...parts, keys: this.keys });
    this.#worker = deps.worker;
    this.#deps = deps;
    deps.worker.troubles.onNote = () => this.#recordAlterations();
  }

  /** The progress of the backups that this brick is running. */
  get reports(): readonly (BackupReport & { readonly repository: string })[] {
    return this.#runner.reports;
  }

  /** What is wrong with the stores of the repositories that this brick serves. */
  get troubles(): { repository: string; kind: TroubleKind; text: string }[] {
    const state = this.#deps.state();
    return Object.values(state.repositories).flatMap((record) =>
      troubleKinds.flatMap((kind) => {
        const text = this.#worker.troubles.of(record, kind);
        const isOurs = text !== "" && workerBrickOf(state, record) === this.#deps.self;
        return isOurs ? [{ repository: record.id, kind, text }] : [];
      }),
    );
  }

  /** Bytes sent since this brick started. The key is "VOLUME_UUID REPOSITORY_ID". */
  get sentBytes(): ReadonlyMap<string, number> {
    return this.#runner.sentBytes;
  }

  /** Computes the digest of a volume (uuid) in a snapshot (id). Null if the snapshot is gone. */
  async digestOf(volume: string, snapshot: string): Promise<string | null> {
    const source = this.#deps.openSnapshot({ snapshot, volume, older: "" });
    if (source === null) return null;
    const digest = await this.#worker.digest(source);
    return (await source.confirm()) ? digest : null;
  }

  onState(_state: ClusterState): void {
    this.#runner.review();
    this.#upkeep.onState();
    this.#recordAlterations();
  }

  /** The worker's troubles end with this brick, so the cluster state keeps the first damage. */
  #recordAlterations(): void {
    const { state, submit } = this.#deps;
    if (!hasFeature(state(), "watchedStores")) return;
    for (const { repository: id, kind, text } of this.troubles) {
      const isKnown = repositoryById(state(), id)!.alteration !== undefined;
      if (kind !== "damage" || isKnown || this.#recording.has(id)) continue;
      this.#recording.add(id);
      void submit({ type: "noteAlteration", id, text }).finally(() => this.#recording.delete(id));
    }
  }

  close(): Promise<void> {
    this.#runner.close();
    return this.#worker.close();
  }
}
