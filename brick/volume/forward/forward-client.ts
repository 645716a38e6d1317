import type { AttachmentRecord } from "../../cluster/cluster-state.ts";
import type { Platform } from "../../platform/platform.ts";
import { callWithRetries } from "../../rpc/call-with-retries.ts";
import type { CallReply, Calls, Reply } from "../../rpc/calls.ts";
import type { MessageKind } from "../../rpc/message.ts";
import { type BrickNumber, sectorBytes } from "../../sizes.ts";
import { type PortalStamp, unavailable } from "../gateway/operation.ts";
import { readBytesMax } from "../limits.ts";
import { slowCommandMs } from "../slow-commands.ts";
import type {
  Cancellable,
  CommandStep,
  VolumeAllocation,
  VolumeDone,
  VolumeFault,
  VolumeRead,
  VolumeTask,
} from "../volume.ts";
import {
  commandBytes,
  isTooLong,
  type VolumeChange,
  type VolumeCommand,
  type VolumeResult,
} from "../volume-command.ts";
import {
  type Asker,
  decodeConfirm,
  decodeForwardReply,
  decodePartReply,
  decodeRuns,
  encodeForward,
  encodeForwardFault,
  encodeForwardReply,
  encodePart,
  type ForwardReply,
  type ForwardRequest,
  forwardAllocationBytesMax,
  forwardBytesMax,
  forwardRunsMax,
  noPart,
  volumeAllocationMessage,
  volumeCancelMessage,
  volumeConfirmMessage,
  volumeReadMessage,
  volumeReadPartMessage,
} from "./forward-messages.ts";
import {
  type ChangePiece,
  changeMessages,
  cutRange,
  encodeChange,
  type Range,
} from "./forwarded-changes.ts";

/** The most messages in flight for one command that is too long for a single message. */
const piecesMax = 8;
/** The most attempts at a multi-message read, if the gateway keeps evicting its buffered data. */
const attemptsMax = 4;
/** Thousands of requests may be resent at once, and one search for slow commands serves all. */
const examineEveryMs = 20;
/** The news of a handover can overtake the old gateway's answers. They spare hosts a BUSY. */
const lastAnswerMsMax = 200;

/** `elsewhere` means that the command was not executed, and its gateway must be located again. */
export type Forwarded<T> = T | "elsewhere";

/** Where a command goes, and for which task. */
export interface ForwardTarget {
  readonly at: AttachmentRecord;
  readonly uuid: string;
  readonly task: VolumeTask | undefined;
  /** This portal's boot number and outage count when the command began. */
  readonly portal: PortalStamp;
}

interface CommandInFlight {
  readonly sinceMs: number;
  readonly uuid: string;
  readonly at: AttachmentRecord;
  readonly cancel: () => void;
}

/**
 * A host may log in at any brick, but only one gateway serves a volume. This is the portal's side:
 * it forwards commands to that gateway, with retries and cancellation.
 */
export class ForwardClient {
  readonly #platform: Platform;
  readonly #calls: Calls;
  readonly #timeoutMs: number;
  /** Whether the attachment with this epoch is still held. */
  readonly #stands: (uuid: string, epoch: number) => boolean;
  readonly #isUp: (at: AttachmentRecord) => boolean;
  #sequenceNext = 1;
  /** The id for the next read, by which a gateway knows a request that was resent. */
  #readNext = 1;
  /** The unanswered write commands, keyed by sequence number. */
  readonly #open = new Map<number, ForwardTarget>();
  /** Their numbers by volume, so that a slow volume holds back no other's low-water mark. */
  readonly #openByVolume = new Map<string, Set<number>>();
  /** Each gateway's latest clock reading. Writes echo it, so the gateway can bound their age. */
  readonly #gatewayTimes = new Map<BrickNumber, { boot: number; ms: number }>();
  /** Commands in flight, which end early when their gateway is gone. */
  readonly #inFlight = new Set<CommandInFlight>();
  readonly #waiting: (uuid: string, sinceMs: number) => void;
  readonly #answeredMs = new Map<BrickNumber, number>();
  #examinedMs = Number.NEGATIVE_INFINITY;

  constructor(deps: {
    platform: Platform;
    calls: Calls;
    timeoutMs: number;
    stands: (uuid: string, epoch: number) => boolean;
    /** Whether the process that had this attachment is still up. */
    isUp: (at: AttachmentRecord) => boolean;
    /** Called for slow commands, whenever a request is sent again. */
    waiting: (uuid: string, sinceMs: number) => void;
  }) {
    this.#platform = deps.platform;
    this.#calls = deps.calls;
    this.#timeoutMs = deps.timeoutMs;
    this.#stands = deps.stands;
    this.#isUp = deps.isUp;
    this.#waiting = deps.waiting;
    deps.calls.serve(volumeConfirmMessage, (from, body, reply, boot) =>
      this.#confirm({ from, boot }, body, reply),
    );
  }

  /** Answers a gateway that asks whether the host is still waiting for a delayed write. */
  #confirm({ from, boot }: Asker, body: Buffer, reply: Reply): void {
    const request = decodeConfirm(body);
    if (request === null) return;
    this.#gatewayTimes.set(from, { boot, ms: request.gatewayMs });
    const target = this.#open.get(request.sequence);
    const isWanted = target?.portal.boot === request.boot && target.task?.isAbandoned() !== true;
    reply(isWanted ? encodeForwardReply([]) : encodeForwardFault({ code: "cancelled" }));
  }

  /** Fails the commands in flight whose gateway is gone, unless their answer is on its way. */
  onState(): void {
    for (const [uuid, open] of this.#openByVolume)
      if (open.size === 0) this.#openByVolume.delete(uuid);
    for (const asking of [...this.#inFlight]) {
      if (this.#stands(asking.uuid, asking.at.epoch)) continue;
      this.#inFlight.delete(asking);
      if (!this.#isUp(asking.at)) asking.cancel();
      else this.#platform.clock.after(lastAnswerMsMax, asking.cancel);
    }
  }

  /** The uuids of the volumes with a command in flight that was forwarded by `atMs`. */
  waitingSince(atMs: number): string[] {
    return [...this.#inFlight].filter(({ sinceMs }) => sinceMs <= atMs).map(({ uuid }) => uuid);
  }

  /** Whether the brick has answered any forwarded command within `slowCommandMs`. */
  isAnswering(brick: BrickNumber): boolean {
    const answeredMs = this.#answeredMs.get(brick) ?? Number.NEGATIVE_INFINITY;
    return this.#platform.clock.nowMs() - answeredMs < slowCommandMs;
  }

  run(target: ForwardTarget, command: VolumeCommand): Promise<Forwarded<VolumeResult>> {
    if (isTooLong(command, commandBytes(command))) return tooLong;
    if (command.type === "read") return this.#read(target, command);
    if (command.type === "allocation") return this.#allocation(target, command);
    return this.#change(target, command);
  }

  async #read(
    target: ForwardTarget,
    { offsetBytes, lengthBytes }: Range,
  ): Promise<Forwarded<VolumeRead>> {
    const range = { offsetBytes, lengthBytes };
    if (lengthBytes > readBytesMax) return tooLong;
    if (lengthBytes <= forwardBytesMax) return this.#readShort(target, range);
    return this.#readLong(target, range);
  }

  async #readShort(target: ForwardTarget, range: Range): Promise<Forwarded<VolumeRead>> {
    const reply = await this.#ask(target, volumeReadMessage, this.#readRequest(target, range));
    if (reply === null) return "elsewhere";
    if (!reply.ok) return faultOf(reply);
    const isWhole = reply.data.length === range.lengthBytes;
    return isWhole ? { ok: true, buffers: [reply.data] } : "elsewhere";
  }

  /** The gateway reads the whole range at once; the parts are fetched message by message. */
  async #readLong(target: ForwardTarget, range: Range): Promise<Forwarded<VolumeRead>> {
    for (let attempts = 0; attempts < attemptsMax; attempts += 1) {
      const result = await this.#fetchParts(target, range);
      if (result !== "torn") return result;
    }
    return fail(unavailable("the gateway did not keep what it had read"));
  }

  /** Returns `torn` if the parts came from two different executions of the read. */
  async #fetchParts(target: ForwardTarget, range: Range): Promise<Forwarded<VolumeRead> | "torn"> {
    const request = this.#readRequest(target, range);
    const buffers: Buffer[] = [];
    let attempt: number | null = null;
    let end: Forwarded<VolumeRead> | "torn" | null = null;
    const parts = cutRange({ offsetBytes: 0, lengthBytes: range.lengthBytes }, forwardBytesMax);
    await runBounded(parts, async ({ offsetBytes, lengthBytes }) => {
      if (end !== null) return;
      const part = offsetBytes / forwardBytesMax;
      const type = volumeReadPartMessage;
      const reply = await this.#ask(target, type, request, [encodePart(part)]);
      const taken = reply?.ok ? decodePartReply(reply.data) : null;
      if (reply !== null && !reply.ok) end ??= faultOf(reply);
      else if (taken === null || taken.data.length !== lengthBytes) end ??= "elsewhere";
      else if (taken.attempt !== (attempt ??= taken.attempt)) end ??= "torn";
      else buffers[part] = taken.data;
    });
    // The parts hold their replies, and a VERIFY makes any number of reads with one task.
    if (target.task !== undefined) target.task.inFlight = null;
    const over = [encodeForward(request), encodePart(noPart)];
    this.#calls.tell(target.at.brick, volumeReadPartMessage, over);
    return end ?? { ok: true, buffers };
  }

  async #allocation(
    target: ForwardTarget,
    command: Extract<VolumeCommand, { type: "allocation" }>,
  ): Promise<Forwarded<VolumeAllocation>> {
    const { offsetBytes } = command;
    const sectors = Math.min(command.lengthBytes, forwardAllocationBytesMax) / sectorBytes;
    const runsMax = Math.min(command.runsMax, forwardRunsMax);
    const range = { offsetBytes, lengthBytes: sectors };
    const request = { ...this.#readRequest(target, range), runsMax };
    const reply = await this.#ask(target, volumeAllocationMessage, request);
    if (reply === null) return "elsewhere";
    if (!reply.ok) return faultOf(reply);
    const runs = decodeRuns(reply.data);
    return runs === null ? "elsewhere" : { ok: true, runs };
  }

  async #change(target: ForwardTarget, command: VolumeChange): Promise<Forwarded<VolumeDone>> {
    const { task } = target;
    const cancels = new Set<() => void>();
    if (task !== undefined) {
      const cancel = () => {
        for (const cancelPiece of [...cancels]) cancelPiece();
      };
      task.inFlight = { cancel };
    }
    const type = changeMessages[command.type];
    const replies = await runBounded(encodeChange(command), (piece, index) => {
      if (task?.isAbandoned()) return Promise.resolve<ForwardReply>(fail({ code: "cancelled" }));
      return this.#changePiece(target, piece, index, type, cancels);
    });
    if (task !== undefined) task.inFlight = null;
    return outcomeOf(replies);
  }

  /**
   * Resends the change until it is answered; the gateway deduplicates by sequence number. On a
   * timeout the change is cancelled first, so that it cannot commit after its failure is reported.
   */
  async #changePiece(
    target: ForwardTarget,
    { range, data }: ChangePiece,
    index: number,
    type: MessageKind,
    cancels: Set<() => void>,
  ): Promise<ForwardReply> {
    const sequence = this.#sequenceNext;
    this.#sequenceNext += 1;
    this.#open.set(sequence, target);
    const open = this.#openByVolume.get(target.uuid) ?? new Set();
    this.#openByVolume.set(target.uuid, open.add(sequence));
    const request = this.#request(target, range, sequence, index);
    const { brick } = target.at;
    const reply = await new Promise<ForwardReply>((resolve) => {
      const cancel = () => {
        sending.stop();
        end();
        this.#cancel(brick, request, resolve);
      };
      const end = () => {
        cancels.delete(cancel);
        this.#inFlight.delete(asking);
      };
      cancels.add(cancel);
      const asking = this.#begin(target, cancel);
      const body = [encodeForward(request), ...data];
      const sending = this.#send(brick, type, body, (answer, sendings) => {
        end();
        const decoded = answer.ok ? decodeForwardReply(answer.body) : null;
        if (decoded !== null) resolve(sendings > 1 ? unlessGone(decoded) : decoded);
        else this.#cancel(brick, request, (ended) => resolve(asTimeout(ended, target.task)));
      });
    });
    this.#open.delete(sequence);
    open.delete(sequence);
    return reply;
  }

  #cancel(
    brick: BrickNumber,
    request: ForwardRequest,
    resolve: (reply: ForwardReply) => void,
  ): void {
    if (!this.#stands(request.uuid, request.epoch)) {
      resolve(fail(unavailable("the gateway that had the write is gone; it may have landed")));
      return;
    }
    const body = [encodeForward(request)];
    this.#calls.call(brick, volumeCancelMessage, body, volumeCancelMessage.timeoutMs, (answer) => {
      const decoded = answer.ok ? decodeForwardReply(answer.body) : null;
      if (decoded !== null) resolve(decoded);
      else this.#platform.clock.after(100, () => this.#cancel(brick, request, resolve));
    });
  }

  #ask(
    target: ForwardTarget,
    type: MessageKind,
    request: ForwardRequest,
    data: readonly Buffer[] = [],
  ): Promise<ForwardReply | null> {
    const { at, task } = target;
    return new Promise((resolve) => {
      const asking = this.#begin(target, () => {
        this.#inFlight.delete(asking);
        sending.stop();
        resolve(null);
      });
      // A read may wait for a limit, and an abort need not wait with it.
      if (task !== undefined) task.inFlight = alsoCancelling(task.inFlight, asking);
      const body = [encodeForward(request), ...data];
      const sending = this.#send(at.brick, type, body, (answer) => {
        this.#inFlight.delete(asking);
        if (task?.inFlight === asking) task.inFlight = null;
        resolve(answer.ok ? decodeForwardReply(answer.body) : null);
      });
    });
  }

  #send(
    to: BrickNumber,
    type: MessageKind,
    body: readonly Buffer[],
    done: (reply: CallReply, sendings: number) => void,
  ) {
    return callWithRetries(
      this.#platform,
      this.#calls,
      { to, type, body, timeoutMs: this.#timeoutMs, onRetry: this.#reportSlow },
      (reply, sendings) => {
        if (reply.ok) this.#answeredMs.set(to, this.#platform.clock.nowMs());
        done(reply, sendings);
      },
    );
  }

  readonly #reportSlow = (): void => {
    const nowMs = this.#platform.clock.nowMs();
    if (nowMs - this.#examinedMs < examineEveryMs) return;
    this.#examinedMs = nowMs;
    for (const { uuid, sinceMs } of this.#inFlight) {
      if (nowMs - sinceMs >= slowCommandMs) this.#waiting(uuid, sinceMs);
    }
  };

  #begin({ uuid, at }: ForwardTarget, cancel: () => void): CommandInFlight {
    const asking = { uuid, at, cancel, sinceMs: this.#platform.clock.nowMs() };
    this.#inFlight.add(asking);
    return asking;
  }

  #readRequest(target: ForwardTarget, range: Range): ForwardRequest {
    this.#readNext += 1;
    return this.#request(target, range, this.#readNext - 1);
  }

  #request(
    { at, uuid, task, portal: { absences } }: ForwardTarget,
    range: Range,
    sequence: number,
    piece = 0,
  ): ForwardRequest {
    const lowWater = this.#openByVolume.get(uuid)?.values().next().value ?? this.#sequenceNext;
    const sender = { nexus: task?.nexus ?? null, noticeNext: task?.noticeNext ?? 0, absences };
    const told = this.#gatewayTimes.get(at.brick);
    const gatewayMs = told?.boot === at.boot ? told.ms : 0;
    return {
      uuid,
      epoch: at.epoch,
      ...range,
      sequence,
      lowWater,
      runsMax: 0,
      step: stepOf(task, piece),
      ...sender,
      gatewayMs,
    };
  }
}

function stepOf(task: VolumeTask | undefined, piece: number): CommandStep {
  if (task?.step === "later" || piece >= piecesMax) return "later";
  return piece === 0 ? "first" : "beside";
}

/** Lets one abort end all parts of a long read. */
function alsoCancelling(earlier: Cancellable | null, part: Cancellable): Cancellable {
  if (earlier === null) return part;
  return {
    cancel() {
      earlier.cancel();
      part.cancel();
    },
  };
}

/** Combines the replies to a write that took several messages. It succeeds only if all did. */
function outcomeOf(replies: readonly ForwardReply[]): Forwarded<VolumeDone> {
  const faults = replies.flatMap((reply) => (reply.ok ? [] : [reply.fault]));
  if (faults.length === 0) return { ok: true };
  if (faults.length === replies.length && faults.every(({ code }) => code === "elsewhere")) {
    return "elsewhere";
  }
  const worst = faults.find((fault) => fault.code !== "elsewhere" && fault.code !== "cancelled");
  if (worst !== undefined) return fail(worst);
  if (faults.some(({ code }) => code === "cancelled")) return fail({ code: "cancelled" });
  return fail(unavailable("the gateway moved while part of the write was on its way"));
}

function faultOf({ fault }: Extract<ForwardReply, { ok: false }>) {
  return fault.code === "elsewhere" ? "elsewhere" : fail(fault);
}

function fail(fault: VolumeFault): { ok: false; fault: VolumeFault } {
  return { ok: false, fault };
}

/**
 * A restarted gateway has forgotten which changes it executed. So after a resend, `elsewhere` no
 * longer proves that the change was not executed, and becomes `unavailable`.
 */
function unlessGone(reply: ForwardReply): ForwardReply {
  if (reply.ok || reply.fault.code !== "elsewhere") return reply;
  return fail(unavailable("the gateway is gone, or has moved; the write may have landed"));
}

/** Reports a cancel as `unavailable` if it was caused by a timeout and not by the task. */
function asTimeout(reply: ForwardReply, task: VolumeTask | undefined): ForwardReply {
  if (reply.ok || reply.fault.code !== "cancelled" || task?.cancelled) return reply;
  return fail(unavailable("the gateway did not answer in time"));
}

const tooLong = Promise.resolve(fail(unavailable("the range is longer than one command may be")));

/** Runs all pieces, at most `piecesMax` at a time, and returns the results in order. */
async function runBounded<Piece, T>(
  pieces: readonly Piece[],
  run: (piece: Piece, index: number) => Promise<T>,
): Promise<T[]> {
  const results = new Array<T>(pieces.length);
  let next = 0;
  const worker = async () => {
    while (next < pieces.length) {
      const index = next;
      next += 1;
      results[index] = await run(pieces[index]!, index);
    }
  };
  await Promise.all(Array.from({ length: Math.min(piecesMax, pieces.length) }, worker));
  return results;
}
