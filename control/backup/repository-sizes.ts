import type { RepositoryAccess } from "../../brick/backup/store/repository-access.ts";
import type { BackupWorker } from "../../brick/backup/worker/backup-worker.ts";
import { pauseFor } from "../../brick/platform/pause.ts";
import type { Clock } from "../../brick/platform/platform.ts";

/**
 * A repository's size is the sum of a listing of all its objects, which can take a minute and cost
 * money. So the serving brick keeps the last sum, and lists again when asked after a change.
 */

/** A caller waits this long for a new sum, and then gets the last one. */
const waitMsMax = 400;
/** Other clusters may write to the repository, and a failed listing must be repeated. */
const lastsMs = 10 * 60_000;
const retryMs = 10_000;

interface Sum {
  bytes: number | null;
  /** The `version` that the last listing began with, and until when its result counts. */
  version: string;
  untilMs: number;
  listing: Promise<void> | null;
}

export class RepositorySizes {
  readonly #clock: Clock;
  readonly #worker: Pick<BackupWorker, "storedBytes">;
  /** By the repository's `workKeyOf`. */
  readonly #sums = new Map<string, Sum>();

  constructor(clock: Clock, worker: Pick<BackupWorker, "storedBytes">) {
    this.#clock = clock;
    this.#worker = worker;
  }

  /** Null if no listing has ended yet. `version` must change when the repository does. */
  async of(key: string, access: RepositoryAccess, version: string): Promise<number | null> {
    const sum = this.#sums.getOrInsert(key, { bytes: null, version, untilMs: 0, listing: null });
    const isStale = sum.version !== version || this.#clock.nowMs() >= sum.untilMs;
    if (isStale && sum.listing === null) {
      sum.version = version;
      sum.listing = this.#list(sum, access);
    }
    if (sum.listing !== null) await Promise.race([sum.listing, pauseFor(this.#clock, waitMsMax)]);
    return sum.bytes;
  }

  async #list(sum: Sum, access: RepositoryAccess): Promise<void> {
    // The repository's other work reports what is wrong with its store.
    const bytes = await this.#worker.storedBytes(access).catch(() => null);
    sum.bytes = bytes ?? sum.bytes;
    sum.untilMs = this.#clock.nowMs() + (bytes === null ? retryMs : lastsMs);
    sum.listing = null;
  }
}
