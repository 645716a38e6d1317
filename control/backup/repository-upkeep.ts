import type { RepositoryAccess } from "../../brick/backup/store/repository-access.ts";
import type { BackupWorker } from "../../brick/backup/worker/backup-worker.ts";
import type { RepositoryRecord } from "../../brick/cluster/records/backups.ts";
import { workKeyOf } from "../../brick/cluster/records/backups.ts";
import { workerBrickOf } from "../../brick/cluster/worker-brick.ts";
import type { Platform } from "../../brick/platform/platform.ts";
import type { Worker, Workers } from "../../brick/platform/workers.ts";
import { hasFeature } from "../../brick/rpc/feature-level.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { countUncounted, type VerifyDeps, verifyRepository } from "./missing-backups.ts";

export interface RepositoryUpkeepDeps extends VerifyDeps {
  readonly platform: Platform;
  readonly workers: Workers;
  readonly self: BrickNumber;
  readonly worker: Pick<BackupWorker, "list" | "prune" | "verify">;
  readonly keys: { accessTo(repository: RepositoryRecord): RepositoryAccess | null };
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
  readonly #loop: Worker;
  readonly #tending = new Set<string>();
  /** The repositories that this brick counts the backups of, as of the last state. */
  #watched = "";

  constructor(deps: RepositoryUpkeepDeps) {
    this.#deps = deps;
    this.#loop = deps.workers.add("prune and verify", () => this.#begin(), checkEveryMs);
  }

  /** Counting begins at once when the feature level rises, or this brick takes over. */
  onState(): void {
    if (!hasFeature(this.#deps.state(), "watchedStores")) return;
    const served = this.#served();
    const watched = served.map(workKeyOf).join();
    if (watched !== this.#watched && served.some((it) => this.#lacksCounts(it))) this.#loop.wake();
    this.#watched = watched;
  }

  #served(): RepositoryRecord[] {
    const state = this.#deps.state();
    return Object.values(state.repositories).filter(
      (repository) => workerBrickOf(state, repository) === this.#deps.self,
    );
  }

  #lacksCounts({ id }: RepositoryRecord): boolean {
    const state = this.#deps.state();
    return (
      hasFeature(state, "watchedStores") &&
      state.backedUp.some(({ repository, count }) => repository === id && count === undefined)
    );
  }

  #begin(): number {
    const { platform } = this.#deps;
    for (const repository of this.#served()) {
      // A last run in the future means that the clock was ahead.
      const isDue = Math.abs(platform.clock.wallMs() - repository.tendedMs) >= everyMs;
      const key = workKeyOf(repository);
      if (!(isDue || this.#lacksCounts(repository)) || this.#tending.has(key)) continue;
      this.#tending.add(key);
      const tended = this.#loop.during(this.#tend(repository, isDue));
      void tended.finally(() => this.#tending.delete(key));
    }
    return checkEveryMs;
  }

  async #tend(repository: RepositoryRecord, isDue: boolean): Promise<void> {
    const { platform, keys, worker } = this.#deps;
    const { id, name } = repository;
    const access = keys.accessTo(repository);
    if (access === null) return;
    const logFailure = (what: string) => (error: unknown) => {
      const why = error instanceof Error ? error.message : String(error);
      this.#loop.noteError(`${name} cannot be ${what} now: ${why}`, error, `${id} ${what}`);
      platform.log(`backups: ${name} cannot be ${what} now: ${why}`, "warn");
    };
    const done = (what: string) => () => this.#loop.noteProgress(`${id} ${what}`);
    if (this.#lacksCounts(repository)) {
      await countUncounted(this.#deps, repository, () => worker.list(access)).then(
        done("counted"),
        logFailure("counted"),
      );
    }
    if (!isDue) return;
    // Verify even if pruning fails: a repository may forbid the cluster to delete anything.
    await worker.prune(access, false).then(done("pruned"), logFailure("pruned"));
    await verifyRepository(this.#deps, repository, access, readShare).then(
      done("verified"),
      logFailure("verified"),
    );
  }
}
