import type { Host } from "../../host/host.ts";
import { callWithRetries } from "../../rpc/call-with-retries.ts";
import type { Calls } from "../../rpc/calls.ts";
import { messageType } from "../../rpc/message-types.ts";
import type { BrickNumber } from "../../sizes.ts";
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
} from "./forward-messages.ts";
import { changeMessages, decodeChange } from "./forwarded-changes.ts";
import { ForwardedReads } from "./forwarded-reads.ts";

/** The most writes per sender that are remembered to detect duplicates. More are refused. */
const rememberedMax = 65_536;

/**
 * A write that may have been in transit for longer than this is first confirmed with its portal.
 * The host may have timed it out meanwhile and written the same sectors through another portal.
 */
export const unconfirmedMsMax = 100;
/** How long to wait for the portal to confirm a write. Overlapping commands wait meanwhile. */
const confirmTimeoutMs = 2500;

type Reply = (parts: readonly Buffer[]) => void;

/** A forwarded command that changes the volume. `answer` is null while it is in flight. */
interface Change {
  task: VolumeTask;
  answer: readonly Buffer[] | null;
  waiting: Reply[];
}

/** The write commands that another brick has forwarded since it last booted. */
interface Sender {
  boot: number;
  lowWater: number;
  readonly changes: Map<number, Change>;
}

/** The gateway's side of forwarding: executes other portals' commands, each change only once. */
export class ForwardService {
  readonly #gateway: (uuid: string, epoch: number) => Gateway | undefined;
  readonly #host: Host;
  readonly #calls: Calls;
  readonly #senders = new Map<BrickNumber, Sender>();
  readonly longReads: ForwardedReads;

  constructor(
    host: Host,
    calls: Calls,
    gateway: (uuid: string, epoch: number) => Gateway | undefined,
  ) {
    this.#gateway = gateway;
    this.#host = host;
    this.#calls = calls;
    this.longReads = new ForwardedReads(host, gateway);
    calls.serve(messageType.volumeRead, (from, body, reply, boot) =>
      this.#read({ from, boot }, body, reply),
    );
    calls.serve(messageType.volumeReadPart, (from, body, reply, boot) =>
      this.#readPart({ from, boot }, body, reply),
    );
    calls.serve(messageType.volumeAllocation, (from, body, reply, boot) =>
      this.#allocation({ from, boot }, body, reply),
    );
    for (const type of Object.keys(changeMessages) as VolumeChange["type"][]) {
      calls.serve(changeMessages[type], (from, body, reply, boot) =>
        this.#change({ from, boot }, body, reply, type),
      );
    }
    calls.serve(messageType.volumeCancel, (from, body, reply, boot) =>
      this.#cancel({ from, boot }, body, reply),
    );
  }

  #find(body: Buffer, reply: Reply): { request: ForwardRequest; gateway: Gateway } | null {
    const decoded = decodeForward(body);
    if (decoded === null) return null;
    const { request } = decoded;
    const gateway = this.#gateway(request.uuid, request.epoch);
    if (gateway !== undefined) return { request, gateway };
    reply(encodeForwardFault({ code: "elsewhere" }));
    return null;
  }

  #read(asker: Asker, body: Buffer, reply: Reply): void {
    const found = this.#find(body, reply);
    if (found === null) return;
    const { offsetBytes, lengthBytes } = found.request;
    found.gateway.read(offsetBytes, lengthBytes, originOf(asker, found.request)).then((result) => {
      reply(result.ok ? encodeForwardReply(result.buffers) : encodeForwardFault(result.fault));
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
    const found = this.#find(body, reply);
    if (found === null) return;
    const { request, gateway } = found;
    const { offsetBytes, lengthBytes, runsMax } = request;
    const origin = originOf(asker, request);
    gateway.allocation(offsetBytes, lengthBytes, runsMax, origin).then((result) => {
      reply(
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
    const origin = originOf(asker, request);
    const change: Change = { task: origin.task, answer: null, waiting: [reply] };
    sender.changes.set(sequence, change);
    const gateway = this.#gateway(uuid, epoch);
    if (gateway === undefined) {
      finish(change, encodeForwardFault({ code: "elsewhere" }));
      return;
    }
    gateway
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
    const gatewayMs = Math.floor(this.#host.clock.nowMs());
    if (request.gatewayMs > 0 && gatewayMs - request.gatewayMs < unconfirmedMsMax) return undefined;
    const body = [encodeConfirm({ boot, sequence: request.sequence, gatewayMs })];
    const question = {
      to: from,
      type: messageType.volumeConfirm,
      body,
      timeoutMs: confirmTimeoutMs,
    };
    return (done) => {
      callWithRetries(this.#host, this.#calls, question, (answer) => {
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

  /** The sender's recent writes, or null to drop a request that is stale or over the limit. */
  #sender({ from, boot }: Asker, request: ForwardRequest): Sender | null {
    let sender = this.#senders.get(from);
    if (sender === undefined || boot > sender.boot) {
      sender = { boot, lowWater: 1, changes: new Map() };
      this.#senders.set(from, sender);
    }
    if (boot < sender.boot || request.sequence < sender.lowWater) return null;
    for (; sender.lowWater < request.lowWater && sender.changes.size > 0; sender.lowWater += 1) {
      sender.changes.delete(sender.lowWater);
    }
    sender.lowWater = Math.max(sender.lowWater, request.lowWater);
    return sender.changes.size < rememberedMax ? sender : null;
  }
}

function originOf({ from, boot }: Asker, request: ForwardRequest) {
  const { nexus, noticeNext, absences } = request;
  return { task: new VolumeTask(nexus, noticeNext), portal: { brick: from, boot, absences } };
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
