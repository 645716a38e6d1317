import { randomBytes } from "node:crypto";
import { createRequire } from "node:module";
import net from "node:net";
import { assert } from "../assert.ts";
import { giveBack } from "../memory/lent-memory.ts";
import type { Message } from "../platform/platform.ts";
import { type BrickNumber, KiB } from "../sizes.ts";
import { addressText } from "./address.ts";
import { adoptSocket, type OnRead } from "./adopt-socket-io.ts";
import { addressGroups } from "./eviction.ts";
import {
  encodeFrameHeader,
  type FrameFault,
  FrameReader,
  frameHeaderBytes,
  keepaliveType,
} from "./frame.ts";
import {
  Handshake,
  type HandshakeIdentity,
  type HandshakeStep,
  handshakeRecordBytes,
  nonceBytes,
  type RefusalReason,
} from "./handshake.ts";

const requireHere = createRequire(import.meta.url);

/** Time for the whole handshake, from the TCP connection to the last step of TLS. */
export const handshakeDeadlineMs = 2000;
export const keepaliveEveryMs = 1000;
/** A connection that was silent for this long is dead: keepalives would have arrived. */
export const silenceMsMax = 6000;
/** Buffers up to this size are copied next to the header: cheaper than another writev entry. */
const copiedPartBytesMax = 2 * KiB;
/** The size of the send buffers for headers and small bodies. Their bytes are never reused. */
const sendSlabBytes = 64 * KiB;

export interface ConnectionEvents {
  authenticated(connection: Connection): void;
  message(connection: Connection, message: Message): void;
  closed(connection: Connection, why: CloseReason): void;
}

export type CloseReason =
  | { code: "closed"; detail: string }
  | { code: "deadline" }
  | { code: "refused"; reason: RefusalReason; tlsError?: string }
  | { code: "fault"; fault: ConnectionFault };

type ConnectionFault =
  | FrameFault
  | { code: "frame_from"; from: BrickNumber }
  /** The bytes were altered in transit. */
  | { code: "tls_record" };

interface Accepted {
  readonly accepted: net.Socket;
  /** For a port with several identities: chooses one by the hello, or null to keep the default. */
  readonly identityFor?: ((hello: Buffer) => HandshakeIdentity | null) | undefined;
}

/** One TCP connection to a peer: first the handshake, then frames both ways. */
export class Connection {
  /** For an accepted connection, 0 until the peer has proved its number. */
  peer: BrickNumber;
  readonly dialed: boolean;
  authenticated = false;
  /** The cluster secret that the peer has proved; null until then. */
  secret: Buffer | null = null;
  encrypted = false;
  /** True if this is a one-off connection for a single request (`Inquiries` in host.ts). */
  isInquiry = false;
  /** True if this connection is for bulk messages (bulk-connections-io.ts). */
  isBulk: boolean;
  lastReceivedMs = performance.now();
  lastSentMs = performance.now();
  /** Saved on connect, because a closed socket no longer reports its remote address. */
  readonly remoteAddress: string;
  /** Its groups for eviction. A connection that this brick has dialed is never evicted. */
  readonly groups: readonly string[];
  #identity: HandshakeIdentity;
  #identityFor: Accepted["identityFor"];
  readonly #events: ConnectionEvents;
  readonly #reader = new FrameReader();
  readonly #onread: OnRead = {
    buffer: () => this.#reader.nextBuffer(),
    callback: (count) => {
      this.#noteReceived(count);
      return true;
    },
  };
  #socket: net.Socket;
  readonly #deadline: NodeJS.Timeout;
  #handshake: Handshake | null;
  #closed = false;
  #ending = false;
  #why: CloseReason = { code: "closed", detail: "by the peer" };
  /** The slab begins empty and counts as full, so the first message allocates it. */
  #sendSlab = Buffer.alloc(0);
  #sendAt = sendSlabBytes;

  /** Dials `peer` at the address, or adopts an accepted socket that has not been read yet. */
  constructor(
    identity: HandshakeIdentity,
    events: ConnectionEvents,
    end: { peer: BrickNumber; host: string; port: number } | Accepted,
  ) {
    this.#identity = identity;
    this.#identityFor = "peer" in end ? undefined : end.identityFor;
    this.#events = events;
    this.dialed = "peer" in end;
    this.isBulk = identity.isBulk === true;
    this.peer = "peer" in end ? end.peer : 0;
    this.#handshake = new Handshake(
      identity,
      randomBytes(nonceBytes),
      "peer" in end ? end.peer : null,
    );
    const host = "peer" in end ? end.host : end.accepted.remoteAddress;
    const port = "peer" in end ? end.port : end.accepted.remotePort;
    this.groups = this.dialed ? [] : addressGroups(host ?? "");
    this.remoteAddress =
      host === undefined ? "a caller that has left" : addressText({ host, port: port! });
    const onread = this.#onread;
    this.#socket =
      "peer" in end
        ? net.connect({ host: end.host, port: end.port, noDelay: true, onread })
        : adoptSocket(end.accepted, onread);
    const { deadlineMs = handshakeDeadlineMs } = identity;
    this.#deadline = setTimeout(() => this.close({ code: "deadline" }), deadlineMs);
    this.#watch(this.#socket);
    if (this.dialed) {
      const handshake = this.#handshake;
      this.#socket.on("connect", () => this.#socket.write(handshake.hello()));
    } else {
      this.#socket.setNoDelay(true);
      this.#socket.resume();
    }
    this.#socket.setKeepAlive(true, 10_000);
  }

  get usable(): boolean {
    return this.authenticated && !this.#closed && !this.#ending;
  }

  get isClosed(): boolean {
    return this.#closed;
  }

  /** The IP address of the other end, while the connection is open. */
  get remoteIp(): string | undefined {
    return this.#socket.remoteAddress;
  }

  /** For the kernel's statistics only. */
  get socket(): net.Socket {
    return this.#socket;
  }

  /** Bytes written to the socket that the kernel has not taken yet. */
  get waitingBytes(): number {
    return this.#socket.writableLength;
  }

  /** Sends the messages in one write, and releases their memory when it has ended. */
  send(messages: readonly Message[]): void {
    assert(this.usable);
    const buffers = this.#encodeMessages(messages);
    this.lastSentMs = performance.now();
    const released = messages.filter((message) => message.release !== undefined);
    const written = () => {
      for (const message of released) message.release?.();
    };
    if (buffers.length > 1) this.#socket.cork();
    const last = buffers.pop()!;
    for (const buffer of buffers) this.#socket.write(buffer);
    this.#socket.write(last, released.length > 0 ? written : undefined);
    this.#socket.uncork();
  }

  /** Closes the connection if it is dead and `mayTimeOut`, or sends a keepalive if it is quiet. */
  check(nowMs: number, mayTimeOut: boolean): void {
    if (mayTimeOut && nowMs - this.lastReceivedMs > silenceMsMax) {
      this.close({ code: "closed", detail: "silence" });
    } else if (this.usable && nowMs - this.lastSentMs >= keepaliveEveryMs) this.keepalive();
  }

  keepalive(): void {
    this.send([{ type: keepaliveType, request: 0, reply: false, boot: 0, body: [] }]);
  }

  /** Closes after everything has been sent. Still receives until the peer closes as well. */
  end(): void {
    if (this.#ending || this.#closed) return;
    this.#ending = true;
    this.#why = { code: "closed", detail: "another connection took over" };
    this.#socket.end();
  }

  close(why: CloseReason): void {
    if (this.#closed) return;
    this.#why = why;
    this.#socket.destroy();
    this.#noteClosed();
  }

  #watch(socket: net.Socket): void {
    socket.on("error", (error: NodeJS.ErrnoException) => {
      if (error.code?.startsWith("ERR_SSL") !== true) {
        this.close({ code: "closed", detail: error.message });
      } else if (this.authenticated) {
        this.close({ code: "fault", fault: { code: "tls_record" } });
      } else {
        this.close({ code: "refused", reason: "proof", tlsError: error.code });
      }
    });
    socket.on("close", () => {
      // Ignore the close of the plain socket that TLS has replaced.
      if (socket === this.#socket) this.#noteClosed();
    });
  }

  #noteClosed(): void {
    if (this.#closed) return;
    this.#closed = true;
    clearTimeout(this.#deadline);
    this.#events.closed(this, this.#why);
  }

  #noteReceived(count: number): void {
    if (this.#closed) return;
    this.lastReceivedMs = performance.now();
    this.#reader.noteReceived(count);
    while (this.#handshake !== null) {
      const record = this.#reader.takeBytes(handshakeRecordBytes);
      if (record === null) return;
      const chosen = this.#identityFor?.(record);
      this.#identityFor = undefined;
      if (chosen) {
        this.#identity = chosen;
        this.#handshake = new Handshake(chosen, randomBytes(nonceBytes), null);
      }
      if (!this.#takeHandshakeRecord(this.#handshake, record)) return;
    }
    while (!this.#closed) {
      const frame = this.#reader.nextFrame();
      if (frame === null) return;
      if ("code" in frame) {
        this.close({ code: "fault", fault: frame });
        return;
      }
      const { type, request, reply, boot, from } = frame.header;
      if (from !== this.peer) {
        this.close({ code: "fault", fault: { code: "frame_from", from } });
        return;
      }
      if (type === keepaliveType) continue;
      const { body, lent } = frame;
      const message: Message = { type, request, reply, boot, body: [body] };
      if (lent) message.release = () => giveBack(body);
      this.#events.message(this, message);
    }
  }

  /** Processes one handshake message. Returns false if the connection must close. */
  #takeHandshakeRecord(handshake: Handshake, record: Buffer): boolean {
    let next = handshake.receive(record);
    // Bytes that arrive between the handshake and TLS were injected by a third party.
    if (next.type === "encrypt" && !this.#reader.isEmpty) next = handshake.refuse("malformed");
    if (next.type === "refused") {
      this.#why = { code: "refused", reason: next.reason };
      // An unauthenticated peer gets only the reason, and then the socket is closed.
      if (next.record !== null) this.#socket.write(next.record);
      this.#handshake = null;
      this.#socket.destroySoon();
      this.#noteClosed();
      return false;
    }
    this.isInquiry = handshake.isInquiry;
    this.isBulk = handshake.isBulk;
    if (next.record !== null) this.#socket.write(next.record);
    if (next.type === "encrypt") this.#encrypt(next);
    if (next.type === "done") this.#begin(next);
    return true;
  }

  #encrypt(proven: Extract<HandshakeStep, { type: "encrypt" }>): void {
    // Loaded when it is needed, because Node's TLS takes 3 MiB.
    const tls = requireHere("./tls-socket-io.ts") as typeof import("./tls-socket-io.ts");
    this.encrypted = true;
    this.#socket = new tls.SharedKeySocket(this.#socket, {
      key: proven.key,
      isServer: !this.dialed,
      onread: this.#onread,
      proven: () => this.#begin(proven),
    });
    this.#watch(this.#socket);
  }

  /** Switches to frames once the peer is authenticated. */
  #begin({ peer, frameVersion }: { peer: BrickNumber; frameVersion: number }): void {
    clearTimeout(this.#deadline);
    this.peer = peer;
    this.#reader.version = frameVersion;
    this.authenticated = true;
    this.secret = this.#handshake!.secret;
    this.#handshake = null;
    this.#events.authenticated(this);
  }

  /** The bytes of the messages in order. Large parts are not copied. */
  #encodeMessages(messages: readonly Message[]): Buffer[] {
    const buffers: Buffer[] = [];
    let runAt = this.#sendAt;
    const endRun = () => {
      if (this.#sendAt > runAt) buffers.push(this.#sendSlab.subarray(runAt, this.#sendAt));
      runAt = this.#sendAt;
    };
    const reserve = (bytes: number) => {
      if (this.#sendAt + bytes <= sendSlabBytes) return;
      endRun();
      this.#sendSlab = Buffer.allocUnsafeSlow(sendSlabBytes);
      this.#sendAt = runAt = 0;
    };
    const sender = { from: this.#identity.self, version: this.#reader.version };
    for (const message of messages) {
      reserve(frameHeaderBytes);
      encodeFrameHeader(message, sender, this.#sendSlab, this.#sendAt);
      this.#sendAt += frameHeaderBytes;
      for (const part of message.body) {
        if (part.length > copiedPartBytesMax) {
          endRun();
          buffers.push(part);
        } else {
          reserve(part.length);
          this.#sendAt += part.copy(this.#sendSlab, this.#sendAt);
        }
      }
    }
    endRun();
    return buffers;
  }
}
