import type { ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import { adoptSocket } from "../../brick/rpc/adopt-socket-io.ts";
import { addressGroups } from "../../brick/rpc/eviction.ts";
import { plainAddress } from "../../brick/rpc/ip-address.ts";
import type { Turns } from "../../brick/rpc/turns-io.ts";
import { KiB } from "../../brick/sizes.ts";

/**
 * Node's TLS and HTTP parser work through all that a socket has received, however much that is. So
 * they never get the socket. They get a stream that hands over one small read at a time, when it is
 * the turn of the connection's address.
 */

/** All connections read into this buffer. Their bytes are copied out of it at once. */
const readBuffer = Buffer.alloc(4 * KiB);

export interface ApiConnectionDeps {
  readonly turns: Turns;
  /** A connection is closed if it neither sends nor reads for this long, unless it is served. */
  readonly silentMsMax: number;
  /** Is called with the first byte. Returns the stream that carries HTTP: this one, or TLS. */
  begin(stream: Duplex, firstByte: number): Duplex;
  closed(): void;
}

export class ApiConnection {
  readonly remoteAddress: string;
  readonly localAddress: string;
  /** The address of the present request's client, which differs behind a proxy. */
  address: string;
  /** Its groups for eviction. Strangers are one group, so that they cannot evict the others. */
  groups: readonly string[];
  /** The reply to the present request. */
  #reply: ServerResponse | null = null;
  readonly #deps: ApiConnectionDeps;
  readonly #socket: Socket;
  readonly #stream: Duplex;
  #http: Duplex | null = null;
  #withdraw = () => {};

  /** `accepted` must not have been read yet. */
  constructor(accepted: Socket, deps: ApiConnectionDeps) {
    this.#deps = deps;
    this.remoteAddress = plainAddress(accepted.remoteAddress ?? "");
    this.localAddress = plainAddress(accepted.localAddress ?? "");
    this.address = this.remoteAddress;
    this.groups = strangerGroups(this.address);
    const socket = adoptSocket(accepted, {
      buffer: () => readBuffer,
      callback: (count) => {
        const bytes = Buffer.from(readBuffer.subarray(0, count));
        this.#withdraw = deps.turns.take(this.remoteAddress, () => this.#handOver(bytes));
        return false;
      },
    });
    this.#socket = socket;
    this.#stream = new Duplex({
      readableHighWaterMark: 1,
      read: () => void socket.resume(),
      write: (bytes, _encoding, done) => void socket.write(bytes, done),
      final: (done) => void socket.end(done),
    });
    for (const stream of [socket, this.#stream]) {
      stream.on("error", () => this.close());
      stream.on("close", () => this.close());
    }
    socket.setNoDelay(true);
    socket.setTimeout(deps.silentMsMax);
    socket.on("timeout", () => {
      if (!this.isServed) this.close();
    });
    socket.resume();
  }

  /** Whether a request waits for the end of its answer. */
  get isServed(): boolean {
    return this.#reply?.writableEnded === false;
  }

  /** Bytes of answers that wait in memory, because the caller has not read the earlier ones. */
  get unsentBytes(): number {
    return this.#http?.writableLength ?? 0;
  }

  /** Each request begins as that of a stranger. */
  beginRequest(reply: ServerResponse, address: string): void {
    this.#reply = reply;
    this.address = address;
    this.groups = strangerGroups(address);
  }

  /** Notes the account that the present request has proven. */
  noteAccount(account: string): void {
    this.groups = ["known", account];
  }

  close(): void {
    this.#withdraw();
    this.#socket.destroy();
    this.#stream.destroy();
    this.#deps.closed();
  }

  #handOver(bytes: Buffer): void {
    this.#http ??= this.#deps.begin(this.#stream, bytes[0]!);
    this.#stream.push(bytes);
  }
}

function strangerGroups(address: string): string[] {
  return ["stranger", ...addressGroups(address)];
}
