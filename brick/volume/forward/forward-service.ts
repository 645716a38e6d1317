import { type ClusterState, keptVolume } from "../../cluster/cluster-state.ts";
import type { Platform } from "../../platform/platform.ts";
import { callWithRetries } from "../../rpc/call-with-retries.ts";
import type { Calls } from "../../rpc/calls.ts";
import { type BrickNumber, sectorBytes } from "../../sizes.ts";
import type { Gateway } from "../gateway/gateway.ts";
import { type Origin, unavailable } from "../gateway/operation.ts";
import { VolumeTask } from "../volume.ts";
import type { VolumeChange } from "../volume-command.ts";
import {
  type Asker,
  decodeForward,
  decodeForwardReply,
  decodePart,
  encodeConfirm,
  encodeForwardFault,
  encodeForwardReply,
  encodeRuns,
  type ForwardFault,
  type ForwardRequest,
  volumeAllocationMessage,
  volumeCancelMessage,
  volumeConfirmMessage,
  volumeReadMessage,
  volumeReadPartMessage,
} from "./forward-messages.ts";
import { changeMessages, decodeChange } from "./forwarded-changes.ts";
import { ForwardedReads, readName } from "./forwarded-reads.ts";

/** The most writes per sender and volume remembered to detect duplicates. More are dropped. */
export const rememberedMax = 65_536;

/**
 * A write that may have been in transit for longer than this is first confirmed with its portal.
 * The host may have timed it out meanwhile and written the same sectors through another portal.
 */
export const unconfirmedMsMax = 100;

type Reply = (parts: readonly Buffer[]) => void;

/** A forwarded command that changes the volume. `answer` is null while it is in flight. */
interface Change {
  task: VolumeTask;
  answer: readonly Buffer[] | null;
  waiting: Reply[];
}

/** The write commands for one volume that another brick has forwarded since it last booted. */
interface Sender {
  boot: number;
  /** The attachment of the first of them. A state that is older may not know the volume yet. */
  readonly epoch: number;
  lowWater: number;
  readonly changes: Map<number, Change>;
}

/** The gateway's side of forwarding: executes other portals' commands, each change only once. */
export class ForwardService {
  readonly #gateway: (uuid: string, epoch: number) => Gateway | undefined;
  readonly #platform: Platform;
  readonly #calls: Calls;
  /** The senders by volume, so that a volume whose writes wait fills no other volume's table. */
  readonly #senders = new Map<string, Map<BrickNumber, Sender>>();
  /** Whom to answer for each unanswered read of a limited volume, by its sender and id. */
  readonly #throttledReads = new Map<string, Reply[]>();
  readonly longReads: ForwardedReads;

  constructor(
    platform: Platform,
    calls: Calls,
    gateway: (uuid: string, epoch: number) => Gateway | undefined,
  ) {
    this.#gateway = gateway;
    this.#platform = platform;
    this.#calls = calls;
    this.longReads = new ForwardedReads(platform, gateway);
    calls.serve(volumeReadMessage, (from, body, reply, boot) =>
      this.#read({ from, boot }, body, reply),
    );
    calls.serve(volumeReadPartMessage, (from, body, reply, boot) =>
      this.#readPart({ from, boot }, body, reply),
    );
    calls.serve(volumeAllocationMessage, (from, body, reply, boot) =>
      this.#allocation({ from, boot }, body, reply),
    );
    for (const type of Object.keys(changeMessages) as VolumeChange["type"][]) {
      calls.serve(changeMessages[type], (from, body, reply, boot) =>
        this.#change({ from, boot }, body, reply, type),
      );
    }
    calls.serve(volumeCancelMessage, (from, body, reply, boot) =>
      this.#cancel({ from, boot }, body, reply),
    );
  }

  /** Forgets the writes to volumes that have been destroyed. */
  onState(state: ClusterState): void {
    for (const [uuid, senders] of this.#senders) {
      if (keptVolume(state, uuid) !== undefined) continue;
      const isKnown = ({ epoch }: Sender) => epoch < state.attachmentEpochNext;
      if ([...senders.values()].every(isKnown)) this.#senders.delete(uuid);
    }
  }

  /** Returns null if the request is malformed, is answered, or repeats one that still waits. */
  #find(asker: Asker, body: Buffer, reply: Reply) {
    const decoded = decodeForward(body);
    if (decoded === null) return null;
    const { request } = decoded;
    const gateway = this.#gateway(request.uuid, request.epoch);
    if (gateway === undefined) {
      reply(encodeForwardFault({ code: "elsewhere" }));
      return null;
    }
    const origin = originOf(asker, request);
    const isThrottled = gateway.attached.throttle.appliesTo(origin.task);
    const answer = isThrottled ? this.#answerOnce(readName(asker, request), reply) : reply;
    return answer && { request, gateway, origin, answer };
  }

  /** A read that waits is resent. It must not be charged again, so it shares the first answer. */
  #answerOnce(name: string, reply: Reply): Reply | null {
    if (this.#throttledReads.get(name)?.push(reply) !== undefined) return null;
    const replies = [reply];
    this.#throttledReads.set(name, replies);
    return (parts) => {
      this.#throttledReads.delete(name);
      for (const waiting of replies) waiting(parts);
    };
  }

  #read(asker: Asker, body: Buffer, reply: Reply): void {
    const found = this.#find(asker, body, reply);
    if (found === null) return;
    const { request, gateway, origin, answer } = found;
    void gateway.read(request.offsetBytes, request.lengthBytes, origin).then((result) => {
      answer(result.ok ? encodeForwardReply(result.buffers) : encodeForwardFault(result.fault));
    });
  }

  #readPart(asker: Asker, body: Buffer, reply: Reply): void {
    const decoded = decodeForward(body);
    const part = decoded === null ? null : decodePart(decoded.data);
    if (decoded === null || part === null) return;
    const { request } = decoded;
    this.longReads.ask(asker, request, originOf(asker, request), part, reply);
  }

  #allocation(asker: Asker, body: Buffer, reply: Reply): void {
    const found = this.#find(asker, body, reply);
    if (found === null) return;
    const { request, gateway, origin, answer } = found;
    const { offsetBytes, lengthBytes: sectors, runsMax } = request;
    void gateway.allocation(offsetBytes, sectors * sectorBytes, runsMax, origin).then((result) => {
      answer(
        result.ok
          ? encodeForwardReply([encodeRuns(result.runs)])
          : encodeForwardFault(result.fault),
      );
    });
  }

  #change(asker: Asker, body: Buffer, reply: Reply, type: VolumeChange["type"]): void {
    const decoded = decodeForward(body);
    if (decoded === null) return;
    const { request, data } = decoded;
    const command = decodeChange(type, request, data);
    const sender = command === null ? null : this.#sender(asker, request);
    if (command === null || sender === null) return;
    const { sequence, uuid, epoch } = request;
    const known = sender.changes.get(sequence);
    if (known !== undefined) {
      answerWhenDone(known, reply);
      return;
    }
    // The limit spares resends and cancels: only their answers let the table empty again.
    if (sender.changes.size >= rememberedMax) return;
    const origin = originOf(asker, request);
    const change: Change = { task: origin.task, answer: null, waiting: [reply] };
    sender.changes.set(sequence, change);
    const gateway = this.#gateway(uuid, epoch);
    if (gateway === undefined) {
      finish(change, encodeForwardFault({ code: "elsewhere" }));
      return;
    }
    void gateway
      .run(command, { ...origin, confirm: this.#confirmation(asker, request) })
      .then((result) =>
        finish(change, result.ok ? encodeForwardReply([]) : encodeForwardFault(result.fault)),
      );
  }

  /**
   * Returns a function that asks the portal whether the host still waits for the write, or
   * undefined if the write is recent. The request carries this brick's time, which the portal
   * echoes in its next writes. That bounds their age without comparing two clocks.
   */
  #confirmation({ from, boot }: Asker, request: ForwardRequest): Origin["confirm"] {
    const gatewayMs = Math.floor(this.#platform.clock.nowMs());
    if (request.gatewayMs > 0 && gatewayMs - request.gatewayMs < unconfirmedMsMax) return undefined;
    const body = [encodeConfirm({ boot, sequence: request.sequence, gatewayMs })];
    const question = {
      to: from,
      type: volumeConfirmMessage,
      body,
      timeoutMs: volumeConfirmMessage.timeoutMs,
    };
    return (done) => {
      callWithRetries(this.#platform, this.#calls, question, (answer) => {
        const reply = answer.ok ? decodeForwardReply(answer.body) : null;
        if (reply === null) done(unavailable("its portal did not confirm it in time"));
        else done(reply.ok ? null : { code: "cancelled" });
      });
    };
  }

  /** Cancels a forwarded write. If the write arrives after its cancel, it is not executed. */
  #cancel(asker: Asker, body: Buffer, reply: Reply): void {
    const request = decodeForward(body)?.request;
    if (request === undefined) return;
    const sender = this.#sender(asker, request);
    if (sender === null) return;
    const change = sender.changes.get(request.sequence);
    if (change === undefined) {
      const fault: ForwardFault = { code: "cancelled" };
      const answer = encodeForwardFault(fault);
      sender.changes.set(request.sequence, { task: new VolumeTask(), answer, waiting: [] });
      reply(answer);
      return;
    }
    change.task.cancel();
    answerWhenDone(change, reply);
  }

  /** The sender's recent writes, or null to drop a stale request. */
  #sender({ from, boot }: Asker, request: ForwardRequest): Sender | null {
    let senders = this.#senders.get(request.uuid);
    if (senders === undefined) this.#senders.set(request.uuid, (senders = new Map()));
    let sender = senders.get(from);
    if (sender === undefined || boot > sender.boot) {
      sender = { boot, epoch: request.epoch, lowWater: 1, changes: new Map() };
      senders.set(from, sender);
    }
    if (boot < sender.boot || request.sequence < sender.lowWater) return null;
    sender.lowWater = Math.max(sender.lowWater, request.lowWater);
    for (const sequence of sender.changes.keys()) {
      if (sequence >= sender.lowWater) break;
      sender.changes.delete(sequence);
    }
    return sender;
  }
}

function originOf({ from, boot }: Asker, request: ForwardRequest) {
  const { nexus, noticeNext, absences } = request;
  const task = new VolumeTask(nexus, noticeNext);
  task.step = request.step;
  return { task, portal: { brick: from, boot, absences } };
}

function answerWhenDone(change: Change, reply: Reply): void {
  if (change.answer !== null) reply(change.answer);
  else change.waiting.push(reply);
}

function finish(change: Change, answer: readonly Buffer[]): void {
  change.answer = answer;
  const { waiting } = change;
  change.waiting = [];
  for (const reply of waiting) reply(answer);
}
