import { assert } from "../assert.ts";
import { NumberMap } from "../memory/number-map.ts";
import { joined, totalBytes } from "../memory/parts.ts";
import { type Codec, LocalMessage } from "../platform/codec.ts";
import type { Message, Platform, TimerHandle } from "../platform/platform.ts";
import { type BrickNumber, KiB } from "../sizes.ts";
import { type FeatureLevels, hasFeature, ownLevels } from "./feature-level.ts";
import { messageBodyBytesMax } from "./frame.ts";
import type { MessageKind, RequestRow } from "./message.ts";

export type CallFault =
  /** No answer in time. The request may or may not have been carried out. */
  | { code: "timeout" }
  /** Too many calls are in flight. */
  | { code: "busy" }
  /** The cluster's feature level is too low: some brick's version lacks this message type. */
  | { code: "level" };

/** The body of a received message. It has several parts only if this brick sent it to itself. */
export class Received {
  readonly ok = true;
  /** Frees the body's buffer; see `Message.release`. */
  readonly release: (() => void) | null;
  readonly #body: readonly Buffer[];
  readonly #localBody: LocalMessage | null;

  constructor(
    body: readonly Buffer[],
    release: (() => void) | null = null,
    localBody: LocalMessage | null = null,
  ) {
    this.release = release;
    this.#body = body;
    this.#localBody = localBody;
  }

  get parts(): readonly Buffer[] {
    return this.#localBody === null ? this.#body : this.#localBody.encoded();
  }

  get body(): Buffer {
    return joined(this.parts);
  }

  /** The decoded message, or null if it is malformed. */
  read<T>(codec: Codec<T>): T | null {
    const local = this.#localBody;
    return local?.codec === codec ? (local.value as T) : codec.decode(this.body);
  }
}

export type CallReply = Received | { ok: false; fault: CallFault };

/** Sends the reply to a request. See `Message` for `release` and `sealedParts`. */
export type Reply = (
  body: readonly Buffer[] | LocalMessage,
  release?: () => void,
  sealedParts?: number,
) => void;

/** The boot of a brick that has made a request, and the request's number. */
export interface Caller {
  readonly brick: BrickNumber;
  readonly boot: number;
  readonly request: number;
}

/** Serves one request. `reply` may be called once, at any time, or never. */
export type CallHandler = (from: BrickNumber, body: Buffer, reply: Reply, boot: number) => void;

/** Like `CallHandler`, for large requests: gets the body in parts, and may release its memory. */
export type DataHandler = (
  from: BrickNumber,
  received: Received,
  reply: Reply,
  boot: number,
) => void;

const nothing: readonly Buffer[] = [];

/**
 * From this length on, a message with chunks is a bulk message. Chunks never change, so their order
 * is free. Map entries, the ends of rounds and forwarded commands do rely on theirs.
 */
const bulkBytesMin = 96 * KiB;
/** Calls in flight from this brick; more fail with `busy`. */
const callsOutstandingMax = 65_536;
/** Deadlines are checked this often, so a call may time out this much late. */
const sweepEveryMs = 50;

interface Outstanding {
  to: BrickNumber;
  type: number;
  deadlineMs: number;
  done: (reply: CallReply) => void;
}

/**
 * The network delivers one-way messages and may lose them. This class adds requests and replies,
 * with request numbers and timeouts. The data path uses `call` and `serve`, whose callbacks avoid a
 * promise per call; all else uses `request` and `handle`. A reply is accepted only from the brick
 * that was called, and only by the boot that sent the request.
 */
export class Calls {
  /**
   * The cluster's feature level as this brick knows it. Messages of later levels are not sent, but
   * they are served when another brick sends them first.
   */
  level = 1;
  /** If set, called for each incoming message; the message is dropped if it returns true. */
  isIgnored: ((from: BrickNumber) => boolean) | null = null;
  readonly #platform: Platform;
  /** This brick's number, or null if unknown. Messages to it are not encoded. */
  readonly #self: BrickNumber | null;
  readonly #levels: FeatureLevels;
  readonly #handlers = new Map<number, DataHandler>();
  readonly #outstanding = new NumberMap<Outstanding>();
  #requestNext: number;
  /** The newest boot number seen from each brick. */
  readonly #boots = new NumberMap<number>();
  #deadlineTimer: TimerHandle | null = null;
  #isClosed = false;

  constructor(platform: Platform, self: BrickNumber | null = null, levels = ownLevels) {
    this.#platform = platform;
    this.#self = self;
    this.#levels = levels;
    // Late replies from before a restart must not match new requests, so request numbers start from
    // the clock. They can collide only within the same 17 minutes, at over 4096 calls a
    // millisecond, or when the wall clock goes back.
    this.#requestNext = (Math.floor(platform.clock.wallMs()) % 2 ** 20) * 2 ** 12;
    platform.network.onMessage((from, message) => this.#receive(from, message));
  }

  /** Resolves to the reply, or to null if the call fails or the reply is malformed. */
  request<Request, Answer>(
    to: BrickNumber,
    row: RequestRow<Request, Answer>,
    request: NoInfer<Request>,
    timeoutMs = row.timeoutMs,
  ): Promise<Answer | null> {
    return new Promise((resolve) => {
      this.call(to, row, row.request.encode(request), timeoutMs, (reply) => {
        resolve(reply.ok ? row.reply.decode(reply.body) : null);
      });
    });
  }

  /**
   * Serves decoded messages, and ignores malformed ones. The handler may reply later, or never.
   * A reply that no frame can hold is dropped, since hosts and tenants decide the size of some.
   */
  handle<Request, Answer = never>(
    row: MessageKind & { readonly request: Codec<Request>; readonly reply?: Codec<Answer> },
    handler: (request: Request, reply: (value: Answer) => void, from: BrickNumber) => unknown,
  ): void {
    this.serveData(row, (from, received, reply) => {
      const request = received.read(row.request);
      const answer = (value: Answer) => {
        const body = row.reply!.encode(value);
        if (totalBytes(body) <= messageBodyBytesMax) reply(body);
        else this.#platform.trace("call.refused", { code: "too_long", messageType: row.type });
      };
      if (request !== null) handler(request, answer, from);
    });
  }

  /** Registers the handler of a message's bytes, for requests and one-way messages alike. */
  serve(kind: MessageKind, handler: CallHandler): void {
    this.serveData(kind, (from, { body }, reply, boot) => handler(from, body, reply, boot));
  }

  serveData({ type }: MessageKind, handler: DataHandler): void {
    assert(!this.#handlers.has(type), `message type ${type} has a handler already`);
    this.#handlers.set(type, handler);
  }

  call(
    to: BrickNumber,
    kind: MessageKind,
    body: readonly Buffer[] | LocalMessage,
    timeoutMs: number,
    done: (reply: CallReply) => void,
    release?: () => void,
    sealedParts?: number,
  ): void {
    const request = this.expectReply(to, kind, timeoutMs, done);
    if (request === 0) release?.();
    else this.#send(to, { type: kind.type, request, reply: false }, body, release, sealedParts);
  }

  /**
   * Begins a call without sending it, for a request that a third brick passes on to `to`, which
   * answers with `replyTo`. Returns the request number, or 0 if the call is refused.
   */
  expectReply(
    to: BrickNumber,
    kind: MessageKind,
    timeoutMs: number,
    done: (reply: CallReply) => void,
  ): number {
    if (this.#isTooNew(kind)) return this.#refuse("level", done);
    if (this.#outstanding.size >= callsOutstandingMax) return this.#refuse("busy", done);
    const request = this.#requestNumber();
    const deadlineMs = this.#platform.clock.nowMs() + timeoutMs;
    this.#outstanding.set(request, { to, type: kind.type, deadlineMs, done });
    this.#deadlineTimer ??= this.#platform.clock.after(sweepEveryMs, () => this.#expireCalls());
    return request;
  }

  /** The function that answers this caller's request. */
  replyTo({ brick, boot, request }: Caller, { type }: Pick<MessageKind, "type">): Reply {
    return (body, release, sealedParts) => {
      // No reply to a one-way message, or to a restarted sender, which may have reused the number.
      if (request === 0 || boot < (this.#boots.get(brick) ?? 0)) release?.();
      else this.#send(brick, { type, request, reply: true }, body, release, sealedParts);
    };
  }

  #send(
    to: BrickNumber,
    { type, request, reply }: Pick<Message, "type" | "request" | "reply">,
    body: readonly Buffer[] | LocalMessage,
    release: (() => void) | undefined,
    sealedParts?: number,
  ): void {
    const message: Message = { type, request, reply, boot: 0, body: nothing };
    if (!(body instanceof LocalMessage)) message.body = body;
    else if (to === this.#self) message.localBody = body;
    else message.body = body.encoded();
    if (release !== undefined) message.release = release;
    if (sealedParts !== undefined) {
      message.sealedParts = sealedParts;
      const isLong = totalBytes(message.body) >= bulkBytesMin;
      if (isLong && hasFeature(this, "bulkConnections")) message.isBulk = true;
    }
    this.#platform.network.send(to, message);
  }

  #refuse(code: "level" | "busy", done: (reply: CallReply) => void): 0 {
    this.#platform.trace("call.refused", { code });
    this.#platform.clock.soon(() => done({ ok: false, fault: { code } }));
    return 0;
  }

  /** Sends a one-way message, which gets no reply. */
  tell(
    to: BrickNumber,
    kind: MessageKind,
    body: readonly Buffer[],
    release?: () => void,
    sealedParts?: number,
  ): void {
    if (this.#isTooNew(kind)) release?.();
    else this.#send(to, { type: kind.type, request: 0, reply: false }, body, release, sealedParts);
  }

  /** Drops all further requests and replies, also those that this brick sends to itself. */
  close(): void {
    this.#isClosed = true;
  }

  #isTooNew({ type, level }: MessageKind): boolean {
    return (this.#levels.messages.get(type) ?? level) > this.level;
  }

  #requestNumber(): number {
    do {
      this.#requestNext = this.#requestNext >= 0xffff_ffff ? 1 : this.#requestNext + 1;
    } while (this.#outstanding.has(this.#requestNext));
    return this.#requestNext;
  }

  #receive(from: BrickNumber, message: Message): void {
    if (this.#isClosed || this.isIgnored?.(from)) return;
    const received = new Received(message.body, message.release ?? null, message.localBody ?? null);
    const { boot } = message;
    if (boot > (this.#boots.get(from) ?? 0)) this.#boots.set(from, boot);
    if (message.reply) {
      const waiting = this.#outstanding.get(message.request);
      if (waiting === undefined || waiting.to !== from) return;
      this.#outstanding.delete(message.request);
      waiting.done(received);
      return;
    }
    const { type, request } = message;
    const reply = this.replyTo({ brick: from, boot, request }, message);
    // An unknown type comes from a newer build. It is ignored, and the sender's call times out.
    this.#handlers.get(type)?.(from, received, reply, boot);
  }

  #expireCalls(): void {
    this.#deadlineTimer = null;
    const nowMs = this.#platform.clock.nowMs();
    const expired: Outstanding[] = [];
    for (const [request, waiting] of this.#outstanding) {
      if (waiting.deadlineMs > nowMs) continue;
      this.#outstanding.delete(request);
      expired.push(waiting);
      this.#platform.trace("call.timeout", { brick: waiting.to, messageType: waiting.type });
    }
    if (this.#outstanding.size > 0) {
      this.#deadlineTimer = this.#platform.clock.after(sweepEveryMs, () => this.#expireCalls());
    }
    for (const waiting of expired) waiting.done({ ok: false, fault: { code: "timeout" } });
  }
}
