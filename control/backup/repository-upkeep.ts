import type { RepositoryAccess } from "../../brick/backup/store/repository-access.ts";
import type { BackupWorker } from "../../brick/backup/worker/backup-worker.ts";
import type { RepositoryRecord } from "../../brick/cluster/backups.ts";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { workerBrickOf } from "../../brick/cluster/worker-brick.ts";
import type { Host, TimerHandle } from "../../brick/host/host.ts";
import type { BrickNumber } from "../../brick/sizes.ts";

interface NoteRepository {
  readonly type: "noteRepository";
  readonly id: string;
  readonly damagedCount: number;
}

export interface RepositoryUpkeepDeps {
  readonly host: Host;
  readonly self: BrickNumber;
  readonly worker: Pick<BackupWorker, "prune" | "verify">;
  readonly keys: { accessTo(repository: RepositoryRecord): RepositoryAccess | null };
  state(): ClusterState;
  submit(command: NoteRepository): Promise<unknown>;
}

const checkEveryMs = 3_600_000;
/** Each repository is pruned and verified once a day. */
const everyMs = 24 * checkEveryMs;
/**
 * The fraction of the data that the daily verification reads, because many stores charge for reads.
 * It always reads all metadata, and checks that every data object exists.
 */
const readShare = 1 / 100;

/**
 * Prunes and verifies, once a day, the repositories that this brick serves. The time of the last
 * run is in the cluster state, so the schedule survives restarts and failover.
 */
export class RepositoryUpkeep {
  readonly #deps: RepositoryUpkeepDeps;
  #timer: TimerHandle;
  #closed = false;

  constructor(deps: RepositoryUpkeepDeps) {
    this.#deps = deps;
    this.#timer = deps.host.clock.after(checkEveryMs, () => this.#begin());
  }

  close(): void {
    this.#closed = true;
    this.#timer.cancel();
  }

  async #begin(): Promise<void> {
    const { host, self, state } = this.#deps;
    for (const repository of Object.values(state().repositories)) {
      if (this.#closed) return;
      const isDue = host.clock.wallMs() - repository.tendedMs >= everyMs;
      if (isDue && workerBrickOf(state(), repository) === self) await this.#tend(repository);
    }
    if (!this.#closed) this.#timer = host.clock.after(checkEveryMs, () => this.#begin());
  }

  async #tend(repository: RepositoryRecord): Promise<void> {
    const { host, keys, worker, submit } = this.#deps;
    const { id, name } = repository;
    const access = keys.accessTo(repository);
    if (access === null) return;
    const logFailure = (what: string) => (error: unknown) => {
      const why = error instanceof Error ? error.message : String(error);
      host.log(`backups: ${name} cannot be ${what} now: ${why}`);
      return null;
    };
    // Verify even if pruning fails: a repository may forbid the cluster to delete anything.
    await worker.prune(access).catch(logFailure("pruned"));
    const verified = await worker.verify(access, readShare).catch(logFailure("verified"));
    if (verified === null) return;
    await submit({ type: "noteRepository", id, damagedCount: verified.damaged.length });
  }
}
