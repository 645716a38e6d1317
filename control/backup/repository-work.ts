import type { BackupWorker } from "../../brick/backup/worker/backup-worker.ts";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { workerBrickOf } from "../../brick/cluster/worker-brick.ts";
import { crc32 } from "../../brick/crc32.ts";
import type { Host } from "../../brick/host/host.ts";
import { pauseFor } from "../../brick/host/pause.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import { jsonCodec, sendRequest, serveRequests } from "../../brick/rpc/typed-call.ts";
import { type BrickNumber, MiB } from "../../brick/sizes.ts";
import type { AdminFaultCode, AdminReply } from "../api/api.ts";
import type { RepositoryKeys, SealedRepository } from "./repository-keys.ts";
import { faultCodeOf, storeFaultText } from "./store-fault.ts";
import {
  type ResultPart,
  type Work,
  type WorkAnswer,
  type WorkName,
  type WorkOutcome,
  type WorkRequest,
  workAnswers,
  workCall,
  workOutcome,
} from "./work-messages.ts";

export interface RepositoryWorkDeps {
  readonly host: Host;
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly worker: BackupWorker;
  readonly keys: RepositoryKeys;
  state(): ClusterState;
}

/** The serving brick replies within this time, if only to report that the job still runs. */
const answerWithinMs = 1000;
const pollEveryMs = 200;
/** A request fails if no brick has replied for this long. */
const silentMsMax = 15_000;
/** A finished job expires if its result has not been requested for this long. */
const forgetAfterMs = 60_000;
/** A brick holds at most this many jobs, and refuses more. */
const workMax = 32;
const partBytesMax = MiB;

interface Job {
  /** The encoded result, or null while the job runs. */
  answer: Buffer | null;
  readonly finished: Promise<void>;
  askedMs: number;
}

/** Sends repository jobs to the brick that serves the repository, and runs those it receives. */
export class RepositoryWork {
  readonly #deps: RepositoryWorkDeps;
  /** The jobs of this brick, by request id. */
  readonly #jobs = new Map<string, Job>();

  constructor(deps: RepositoryWorkDeps) {
    this.#deps = deps;
    serveRequests(deps.calls, workCall, (request, reply) => this.#serve(request).then(reply));
  }

  /**
   * Resolves when the job is done, which may take hours. If the serving brick dies, the job
   * restarts on the brick that takes over the repository.
   */
  async ask<Name extends WorkName>(
    repository: SealedRepository,
    work: Extract<Work, { name: Name }>,
  ): Promise<AdminReply<WorkAnswer<Name>>> {
    const { host, calls, state } = this.#deps;
    const id = host.prng.fill(Buffer.alloc(16)).toString("hex");
    let fetched = Buffer.alloc(0);
    let crc = 0;
    let heardMs = host.clock.nowMs();
    for (;;) {
      const brick = workerBrickOf(state(), repository);
      if (brick === null && repository.brick !== 0) return nobodyServes(repository, "is down");
      const request = { id, repository: sealedOf(repository), work, fromBytes: fetched.length };
      const part = brick === null ? null : await sendRequest(calls, workCall, brick, request);
      if (part !== null) heardMs = host.clock.nowMs();
      else if (host.clock.nowMs() - heardMs >= silentMsMax)
        return nobodyServes(repository, "does not answer");
      if (part === null || part.wholeBytes === 0) {
        await pauseFor(host.clock, pollEveryMs);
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
    const { clock } = this.#deps.host;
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
    const isFull = this.#jobs.size >= workMax && !this.#forgetOldestAnswer();
    const outcome = isFull
      ? Promise.resolve(fault("unavailable", "the brick has too much to do; try again later"))
      : this.#do(repository, work);
    const job: Job = {
      answer: null,
      askedMs: this.#deps.host.clock.nowMs(),
      finished: outcome.then((done) => {
        job.answer = Buffer.from(JSON.stringify(done));
      }),
    };
    if (!isFull) this.#jobs.set(id, job);
    return job;
  }

  /** Evicts the oldest finished job, which is kept only for retries. False if there is none. */
  #forgetOldestAnswer(): boolean {
    const finished = [...this.#jobs].filter(([, { answer }]) => answer !== null);
    const [oldest] = finished.sort(([, a], [, b]) => a.askedMs - b.askedMs);
    return oldest !== undefined && this.#jobs.delete(oldest[0]);
  }

  #forgetOld(): void {
    const nowMs = this.#deps.host.clock.nowMs();
    for (const [id, { answer, askedMs }] of this.#jobs) {
      if (answer !== null && nowMs - askedMs >= forgetAfterMs) this.#jobs.delete(id);
    }
  }

  async #do(repository: SealedRepository, work: Work): Promise<WorkOutcome> {
    const access = this.#deps.keys.accessTo(repository);
    if (access === null) {
      return fault("unavailable", "the brick that works on it lacks its key; try again shortly");
    }
    try {
      return { ok: true, value: await this.#carryOut(repository, access, work) };
    } catch (error) {
      const text = storeFaultText(error, repository.address, this.#deps.self);
      const isElsewhere = work.name === "make" && isFolderOfAny(repository);
      const message = isElsewhere ? `${text}; if only one machine has it, give --brick` : text;
      return fault(faultCodeOf(error), message);
    }
  }

  async #carryOut(
    repository: SealedRepository,
    access: Parameters<BackupWorker["list"]>[0],
    work: Work,
  ): Promise<WorkAnswer<WorkName>> {
    const { worker, keys } = this.#deps;
    switch (work.name) {
      case "make": {
        const made = await worker.make(access, work.encrypt);
        const sealed = keys.seal(repository, made);
        if (sealed === null) throw new Error("its key was retired meanwhile; try again");
        return { sealed, isEncrypted: made.identity !== "" };
      }
      case "test":
        return worker.test(access);
      case "list":
        return worker.list(access);
      case "remove":
        await worker.remove(access, work.backup);
        return null;
      case "lock":
        await worker.lock(access, work.backup, work.untilMs);
        return null;
      case "prune":
        return worker.prune(access);
      case "verify":
        return worker.verify(access, work.share);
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
  const outcome = jsonCodec(workOutcome).decode(bytes);
  if (outcome?.ok === false) return outcome;
  const answer = workAnswers[name].safeParse(outcome?.value);
  if (answer.success) return { ok: true, value: answer.data as WorkAnswer<Name> };
  return fault("failed", "the brick that works on the repository gave no sensible answer");
}
