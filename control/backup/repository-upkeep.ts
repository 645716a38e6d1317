import type { RepositoryAccess } from "../../brick/backup/store/repository-access.ts";
import type { BackupWorker } from "../../brick/backup/worker/backup-worker.ts";
import type { RepositoryRecord } from "../../brick/cluster/records/backups.ts";
import { workKeyOf } from "../../brick/cluster/records/backups.ts";
import { workerBrickOf } from "../../brick/cluster/worker-brick.ts";
import type { Platform } from "../../brick/platform/platform.ts";
import type { Worker, Workers } from "../../brick/platform/workers.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { type VerifyDeps, verifyRepository } from "./missing-backups.ts";

export interface RepositoryUpkeepDeps extends VerifyDeps {
  readonly platform: Platform;
  readonly workers: Workers;
  readonly self: BrickNumber;
  readonly worker: Pick<BackupWorker, "prune" | "verify">;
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

  constructor(deps: RepositoryUpkeepDeps) {
    this.#deps = deps;
    this.#loop = deps.workers.add("prune and verify", () => this.#begin(), checkEveryMs);
  }

  #begin(): number {
    const { platform, self, state } = this.#deps;
    for (const repository of Object.values(state().repositories)) {
      // A last run in the future means that the clock was ahead.
      const isDue = Math.abs(platform.clock.wallMs() - repository.tendedMs) >= everyMs;
      const isOurs = workerBrickOf(state(), repository) === self;
      const key = workKeyOf(repository);
      if (!isDue || !isOurs || this.#tending.has(key)) continue;
      this.#tending.add(key);
      const tended = this.#loop.during(this.#tend(repository));
      void tended.finally(() => this.#tending.delete(key));
    }
    return checkEveryMs;
  }

  async #tend(repository: RepositoryRecord): Promise<void> {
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
    // Verify even if pruning fails: a repository may forbid the cluster to delete anything.
    await worker.prune(access, false).then(done("pruned"), logFailure("pruned"));
    await verifyRepository(this.#deps, repository, access, readShare).then(
      done("verified"),
      logFailure("verified"),
    );
  }
}
