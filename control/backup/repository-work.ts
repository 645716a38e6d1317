import type { FoundBackup } from "../../brick/backup/found-backup.ts";
import type { RepositoryAccess } from "../../brick/backup/store/repository-access.ts";
import type { BackupWorker } from "../../brick/backup/worker/backup-worker.ts";
import { repositoryById, workKeyOf } from "../../brick/cluster/records/backups.ts";
import { workerBrickOf } from "../../brick/cluster/worker-brick.ts";
import { crc32 } from "../../brick/crc32.ts";
import { pauseFor } from "../../brick/platform/pause.ts";
import type { Platform } from "../../brick/platform/platform.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import { json } from "../../brick/rpc/message.ts";
import { type BrickNumber, MiB } from "../../brick/sizes.ts";
import type { AdminFaultCode, AdminReply } from "../api/api.ts";
import { type VerifyDeps, verifyRepository } from "./missing-backups.ts";
import type { RepositoryKeys, SealedRepository } from "./repository-keys.ts";
import { RepositorySizes } from "./repository-sizes.ts";
import { faultCodeOf, storeFaultText } from "./store-fault.ts";
import {
  backupWorkMessage,
  type ResultPart,
  type Work,
  type WorkAnswer,
  type WorkName,
  type WorkOutcome,
  type WorkRequest,
  workAnswers,
  workOutcome,
} from "./work-messages.ts";

export interface RepositoryWorkDeps extends VerifyDeps {
  readonly platform: Platform;
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly worker: BackupWorker;
  readonly keys: RepositoryKeys;
}

/** The serving brick replies within this time, if only to report that the job still runs. */
const answerWithinMs = 1000;
const pollEveryMs = 200;
/** A request fails if no brick has replied for this long. */
const silentMsMax = 15_000;
/** A finished job expires if its result has not been requested for this long. */
const forgetAfterMs = 60_000;
/**
 * The most jobs that run on one repository. Listings do not count: they share their work, and a
 * viewer who lists must not hold up a restore.
 */
const runningMax = 8;
/** The most results that are kept for retries. */
const answersMax = 32;
/** A brick that has just started may still be fetching a repository's key from its peers. */
const keyWaitMsMax = 20_000;
const partBytesMax = MiB;

interface Job {
  /** `workKeyOf` the repository whose `runningMax` the job counts towards; "" for a listing. */
  readonly countsFor: string;
  /** The encoded result, or null while the job runs. */
  answer: Buffer | null;
  readonly finished: Promise<void>;
  askedMs: number;
}

type Listing = Promise<FoundBackup[]>;

/** Sends repository jobs to the brick that serves the repository, and runs those it receives. */
export class RepositoryWork {
  readonly #deps: RepositoryWorkDeps;
  /** The jobs of this brick, by request id. */
  readonly #jobs = new Map<string, Job>();
  /** By `workKeyOf`: the listing in progress, and the one that follows for later callers. */
  readonly #listings = new Map<string, { now: Listing; next: Listing | null }>();
  readonly #sizes: RepositorySizes;
  #pruneCount = 0;

  constructor(deps: RepositoryWorkDeps) {
    this.#deps = deps;
    this.#sizes = new RepositorySizes(deps.platform.clock, deps.worker);
    deps.calls.handle(backupWorkMessage, (request, reply) => this.#serve(request).then(reply));
  }

  /**
   * Resolves when the job is done, which may take hours. If the serving brick dies, the job
   * restarts on the brick that takes over the repository.
   */
  async ask<Name extends WorkName>(
    repository: SealedRepository,
    work: Extract<Work, { name: Name }>,
  ): Promise<AdminReply<WorkAnswer<Name>>> {
    const { platform, calls, state } = this.#deps;
    const id = platform.prng.fill(Buffer.alloc(16)).toString("hex");
    let fetched = Buffer.alloc(0);
    let crc = 0;
    let heardMs = platform.clock.nowMs();
    for (;;) {
      const brick = workerBrickOf(state(), repository);
      if (brick === null && repository.brick !== 0) return nobodyServes(repository, "is down");
      const request = { id, repository: sealedOf(repository), work, fromBytes: fetched.length };
      const part = brick === null ? null : await calls.request(brick, backupWorkMessage, request);
      if (part !== null) heardMs = platform.clock.nowMs();
      else if (platform.clock.nowMs() - heardMs >= silentMsMax)
        return nobodyServes(repository, "does not answer");
      if (part === null || part.wholeBytes === 0) {
        await pauseFor(platform.clock, pollEveryMs);
        continue;
      }
      const isSame = fetched.length === 0 || crc === part.crc;
      crc = part.crc;
      // A changed CRC means that the job ran again after a restart, so refetch its whole result.
      fetched = isSame ? Buffer.concat([fetched, part.bytes]) : Buffer.alloc(0);
      if (fetched.length === part.wholeBytes) return decodeOutcome(work.name as Name, fetched);
    }
  }

  async #serve({ id, repository, work, fromBytes }: WorkRequest): Promise<ResultPart> {
    const { clock } = this.#deps.platform;
    this.#forgetOld();
    const job = this.#jobs.get(id) ?? this.#begin(id, repository, work);
    job.askedMs = clock.nowMs();
    if (job.answer === null) {
      await Promise.race([job.finished, pauseFor(clock, answerWithinMs)]);
    }
    if (job.answer === null) return { wholeBytes: 0, crc: 0, bytes: Buffer.alloc(0) };
    const bytes = job.answer.subarray(fromBytes, fromBytes + partBytesMax);
    return { wholeBytes: job.answer.length, crc: crc32(job.answer), bytes };
  }

  #begin(id: string, repository: SealedRepository, work: Work): Job {
    const countsFor = work.name === "list" || work.name === "size" ? "" : workKeyOf(repository);
    const running = [...this.#jobs.values()].filter(
      (job) => job.countsFor === countsFor && job.answer === null,
    );
    const isFull = countsFor !== "" && running.length >= runningMax;
    const outcome = isFull
      ? Promise.resolve(
          fault(
            "unavailable",
            `${runningMax} jobs are running on ${repository.address}; try again later`,
          ),
        )
      : this.#do(repository, work);
    const job: Job = {
      countsFor,
      answer: null,
      askedMs: this.#deps.platform.clock.nowMs(),
      finished: outcome.then((done) => {
        job.answer = Buffer.from(JSON.stringify(done));
      }),
    };
    if (!isFull) this.#jobs.set(id, job);
    return job;
  }

  /** Finished jobs are kept only for retries, and for results that take several messages. */
  #forgetOld(): void {
    const nowMs = this.#deps.platform.clock.nowMs();
    const finished = [...this.#jobs].filter(([, { answer }]) => answer !== null);
    finished.sort(([, a], [, b]) => b.askedMs - a.askedMs);
    for (const [at, [id, { askedMs }]] of finished.entries()) {
      if (at >= answersMax || nowMs - askedMs >= forgetAfterMs) this.#jobs.delete(id);
    }
  }

  /** A caller never joins a listing that has begun, which might miss the caller's last change. */
  #list(id: string, access: RepositoryAccess): Listing {
    const known = this.#listings.get(id);
    if (known !== undefined) {
      const again = () => this.#list(id, access);
      known.next ??= known.now.then(again, again);
      return known.next;
    }
    const now = this.#deps.worker.list(access).finally(() => this.#listings.delete(id));
    this.#listings.set(id, { now, next: null });
    return now;
  }

  async #do(repository: SealedRepository, work: Work): Promise<WorkOutcome> {
    const { platform, keys, self } = this.#deps;
    const untilMs = platform.clock.nowMs() + keyWaitMsMax;
    while (keys.accessTo(repository) === null && platform.clock.nowMs() < untilMs) {
      await pauseFor(platform.clock, pollEveryMs);
    }
    const access = keys.accessTo(repository);
    if (access === null) {
      return fault(
        "unavailable",
        `brick ${self} lacks the key of the repository; try again shortly`,
      );
    }
    try {
      return { ok: true, value: await this.#carryOut(repository, access, work) };
    } catch (error) {
      const text = storeFaultText(error, repository.address, self);
      const isElsewhere =
        work.name === "examine" && isFolderOfAny(repository) && !/not empty/.test(text);
      const message = isElsewhere ? `${text}; if only one machine has it, give --brick` : text;
      return fault(faultCodeOf(error), message);
    }
  }

  /** It changes with each backup to the repository, and with each prune. */
  #versionOf({ id }: SealedRepository): string {
    const state = this.#deps.state();
    const newest = state.backedUp.filter(({ repository }) => repository === id);
    const takenMs = newest.reduce((sum, backup) => sum + backup.takenMs, 0);
    return `${takenMs} ${repositoryById(state, id)?.tendedMs} ${this.#pruneCount}`;
  }

  async #carryOut(
    repository: SealedRepository,
    access: RepositoryAccess,
    work: Work,
  ): Promise<WorkAnswer<WorkName>> {
    const { worker, keys } = this.#deps;
    switch (work.name) {
      case "examine": {
        const sealed = keys.seal(repository, await worker.examine(access));
        if (sealed === null) throw new Error("its key was retired meanwhile; try again");
        return sealed;
      }
      case "initialize":
        return worker.initialize(access);
      case "test":
        return worker.test(access);
      case "list":
        return this.#list(workKeyOf(repository), access);
      case "size":
        return this.#sizes.of(workKeyOf(repository), access, this.#versionOf(repository));
      case "measure":
        return worker.measure(access, work.backup);
      case "remove":
        await worker.remove(access, work.backup);
        return null;
      case "lock":
        return worker.lock(access, work.backup, work.untilMs);
      case "prune":
        return worker.prune(access, work.isNow).finally(() => (this.#pruneCount += 1));
      case "verify":
        return verifyRepository(this.#deps, repository, access, work.share);
    }
  }
}

/** Whether the repository is a folder that is not bound to one brick. */
function isFolderOfAny({ address, brick }: SealedRepository): boolean {
  return address.startsWith("/") && brick === 0;
}

/** Strips the record down to the fields that the serving brick needs. */
function sealedOf(repository: SealedRepository): SealedRepository {
  const { id, address, endpoint, region, brick, keyDomain, sealed } = repository;
  return { id, address, endpoint, region, brick, keyDomain, sealed };
}

function nobodyServes(
  { address, brick }: SealedRepository,
  why: "is down" | "does not answer",
): WorkOutcome & { ok: false } {
  const who =
    brick === 0 ? "no brick answers" : `brick ${brick}, which alone reaches ${address}, ${why}`;
  return fault("unavailable", `${who}; start it and try again`);
}

function fault(code: AdminFaultCode, message: string): WorkOutcome & { ok: false } {
  return { ok: false, fault: { code, message } };
}

function decodeOutcome<Name extends WorkName>(
  name: Name,
  bytes: Buffer,
): AdminReply<WorkAnswer<Name>> {
  const outcome = json(workOutcome).decode(bytes);
  if (outcome?.ok === false) return outcome;
  const answer = workAnswers[name].safeParse(outcome?.value);
  if (answer.success) return { ok: true, value: answer.data as WorkAnswer<Name> };
  return fault("failed", "the brick that works on the repository gave no sensible answer");
}
