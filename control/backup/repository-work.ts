import type { BackupWorker } from "../../brick/backup/worker/backup-worker.ts";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { workerBrickOf } from "../../brick/cluster/worker-brick.ts";
import { crc32 } from "../../brick/crc32.ts";
import type { Host } from "../../brick/host/host.ts";
import { pauseFor } from "../../brick/host/pause.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import { messageType } from "../../brick/rpc/message-types.ts";
import { type BrickNumber, MiB } from "../../brick/sizes.ts";
import type { AdminFaultCode, AdminReply } from "../api/api.ts";
import type { RepositoryKeys, SealedRepository } from "./repository-keys.ts";
import { faultCodeOf, storeFaultText } from "./store-fault.ts";
import {
  answerHeadBytes,
  type Work,
  type WorkAnswer,
  type WorkName,
  type WorkOutcome,
  workAnswers,
  workOutcome,
  workRequest,
} from "./work-messages.ts";

export interface RepositoryWorkDeps {
  readonly host: Host;
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly worker: BackupWorker;
  readonly keys: RepositoryKeys;
  state(): ClusterState;
}

/** A brick that was asked answers within this, perhaps that it is not finished. */
const answerWithinMs = 1000;
const askTimeoutMs = 5000;
const againMs = 200;
/** A brick that does not answer for this long is not waited for any more. */
const silentMsMax = 15_000;
/** Work whose answer nobody has fetched for this long is forgotten. */
const forgetAfterMs = 60_000;
/** Pieces of work that a brick has at the same time; more are refused. */
const workMax = 32;
const partBytesMax = MiB;

interface Begun {
  /** null: it is not finished. */
  answer: Buffer | null;
  readonly finished: Promise<void>;
  askedMs: number;
}

/** Has work on repositories done by the brick that serves them, and does it for other bricks. */
export class RepositoryWork {
  readonly #deps: RepositoryWorkDeps;
  /** Work that this brick does, by id. */
  readonly #begun = new Map<string, Begun>();

  constructor(deps: RepositoryWorkDeps) {
    this.#deps = deps;
    deps.calls.serve(messageType.backupWork, (_from, body, reply) => {
      this.#serve(body).then((answer) => {
        if (answer !== null) reply(answer);
      });
    });
  }

  /**
   * Resolves when the work is done, which may take hours. If the brick dies meanwhile, the next one
   * that serves the repository begins the work anew.
   */
  async ask<Name extends WorkName>(
    repository: SealedRepository,
    work: Extract<Work, { name: Name }>,
  ): Promise<AdminReply<WorkAnswer<Name>>> {
    const { host, state } = this.#deps;
    const id = host.prng.fill(Buffer.alloc(16)).toString("hex");
    let fetched = Buffer.alloc(0);
    let sum = 0;
    let heardMs = host.clock.nowMs();
    for (;;) {
      const brick = workerBrickOf(state(), repository);
      if (brick === null && repository.brick !== 0) return nobodyServes(repository, "is down");
      const request = {
        id,
        repository: sealedOf(repository),
        work,
        fromBytes: fetched.length,
      };
      const answer = brick === null ? null : await this.#askBrick(brick, request);
      if (answer !== null) heardMs = host.clock.nowMs();
      else if (host.clock.nowMs() - heardMs >= silentMsMax)
        return nobodyServes(repository, "does not answer");
      const wholeBytes = answer?.readUInt32BE(0) ?? 0;
      if (wholeBytes === 0) {
        await pauseFor(host.clock, againMs);
        continue;
      }
      const isSame = fetched.length === 0 || sum === answer!.readUInt32BE(4);
      sum = answer!.readUInt32BE(4);
      // A brick that has restarted did the work again, and its answer is another one.
      fetched = isSame
        ? Buffer.concat([fetched, answer!.subarray(answerHeadBytes)])
        : Buffer.alloc(0);
      if (fetched.length === wholeBytes) return decodeOutcome(work.name as Name, fetched);
    }
  }

  /** null: no answer. */
  #askBrick(brick: BrickNumber, request: object): Promise<Buffer | null> {
    const body = [Buffer.from(JSON.stringify(request))];
    return new Promise((resolve) => {
      this.#deps.calls.call(brick, messageType.backupWork, body, askTimeoutMs, (reply) => {
        resolve(reply.ok && reply.body.length >= answerHeadBytes ? reply.body : null);
      });
    });
  }

  async #serve(body: Buffer): Promise<Buffer[] | null> {
    const request = workRequest.safeParse(parsed(body)).data;
    if (request === undefined) return null;
    const { clock } = this.#deps.host;
    this.#forgetOld();
    const { id, repository, work, fromBytes } = request;
    const begun = this.#begun.get(id) ?? this.#begin(id, repository, work);
    begun.askedMs = clock.nowMs();
    if (begun.answer === null) {
      await Promise.race([begun.finished, pauseFor(clock, answerWithinMs)]);
    }
    const head = Buffer.alloc(answerHeadBytes);
    if (begun.answer === null) return [head];
    head.writeUInt32BE(begun.answer.length);
    head.writeUInt32BE(crc32(begun.answer), 4);
    return [head, begun.answer.subarray(fromBytes, fromBytes + partBytesMax)];
  }

  #begin(id: string, repository: SealedRepository, work: Work): Begun {
    const isFull = this.#begun.size >= workMax && !this.#forgetOldestAnswer();
    const outcome = isFull
      ? Promise.resolve(fault("unavailable", "the brick has too much to do; try again later"))
      : this.#do(repository, work);
    const begun: Begun = {
      answer: null,
      askedMs: this.#deps.host.clock.nowMs(),
      finished: outcome.then((done) => {
        begun.answer = Buffer.from(JSON.stringify(done));
      }),
    };
    if (!isFull) this.#begun.set(id, begun);
    return begun;
  }

  /** Answers are kept only in case one gets lost, so they give way to new work. false: none. */
  #forgetOldestAnswer(): boolean {
    const finished = [...this.#begun].filter(([, { answer }]) => answer !== null);
    const [oldest] = finished.sort(([, one], [, other]) => one.askedMs - other.askedMs);
    return oldest !== undefined && this.#begun.delete(oldest[0]);
  }

  #forgetOld(): void {
    const nowMs = this.#deps.host.clock.nowMs();
    for (const [id, { answer, askedMs }] of this.#begun) {
      if (answer !== null && nowMs - askedMs >= forgetAfterMs) this.#begun.delete(id);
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

/** Whether any brick may be asked to work on a folder. */
function isFolderOfAny({ address, brick }: SealedRepository): boolean {
  return address.startsWith("/") && brick === 0;
}

/** Without what the brick that serves it has no use for. */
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
  const outcome = workOutcome.safeParse(parsed(bytes)).data;
  if (outcome?.ok === false) return outcome;
  const answer = workAnswers[name].safeParse(outcome?.value);
  if (answer.success) return { ok: true, value: answer.data as WorkAnswer<Name> };
  return fault("failed", "the brick that works on the repository gave no sensible answer");
}

function parsed(bytes: Buffer): unknown {
  try {
    return JSON.parse(bytes.toString("utf8"));
  } catch {
    return null;
  }
}
