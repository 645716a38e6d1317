import type { Socket } from "node:dgram";
import { once } from "node:events";
import { isIP } from "node:net";
import { type Address, parseAddress } from "../rpc/address.ts";
import { KiB, MiB } from "../sizes.ts";

/** It bounds the packets that count as sent, but are still in this machine. */
const sendBufferBytes = 32 * KiB;
const receiveBufferBytesWanted = 4 * MiB;
/** Packets are refused while this much waits for the kernel. */
const sendQueueBytesMax = 16 * MiB;
const destinationsMax = 1024;

/** The UDP half of the network between sites. Its sockets are opened when they are first needed. */
export class SitePackets {
  receiver: ((packet: Buffer) => void) | null = null;
  receiveBufferBytes = 0;
  /** The IP address and port for each HOST:PORT. Null while its host name is being looked up. */
  readonly #destinations = new Map<string, Address | null>();
  readonly #sockets = new Map<"receiver" | 4 | 6, Socket>();
  #isClosed = false;

  /** `host` is an IP address. */
  async bind({ host, port }: Address): Promise<void> {
    const socket = newSocket(host, { recvBufferSize: receiveBufferBytesWanted });
    const bound = once(socket, "listening");
    socket.on("message", (packet) => this.receiver?.(packet)).bind(port, host);
    await bound.catch((error: unknown) => {
      socket.close();
      throw error;
    });
    this.#sockets.set("receiver", socket);
    // Linux reports twice what it has granted, to account for its own overhead.
    this.receiveBufferBytes = socket.getRecvBufferSize() / 2;
  }

  /** Sends later packets for `address` to the machine that a connection to it has reached. */
  noteIp(address: string, ip: string | null): void {
    const known = this.#destinations;
    known.delete(address);
    known.set(address, ip === null ? null : { host: ip, port: parseAddress(address).port });
    if (known.size > destinationsMax) known.delete(known.keys().next().value!);
  }

  send(address: string, packet: Buffer, sent?: (isTaken: boolean) => void): void {
    if (!this.#destinations.has(address)) this.#resolve(address);
    const to = this.#destinations.get(address);
    const socket = to && !this.#isClosed ? this.#senderFor(to.host) : null;
    if (socket === null || socket.getSendQueueSize() > sendQueueBytesMax)
      setImmediate(() => sent?.(false));
    else socket.send(packet, to!.port, to!.host, (error) => sent?.(error === null));
  }

  close(): void {
    this.#isClosed = true;
    for (const socket of this.#sockets.values()) socket.close();
    this.#sockets.clear();
  }

  /** A name that cannot be looked up stays unknown until a connection to it succeeds. */
  #resolve(address: string): void {
    const { host } = parseAddress(address);
    this.noteIp(address, isIP(host) ? host : null);
    if (isIP(host)) return;
    process.getBuiltinModule("node:dns").lookup(host, (error, ip) => {
      if (error === null) this.noteIp(address, ip);
    });
  }

  #senderFor(ip: string): Socket {
    const family = ip.includes(":") ? 6 : 4;
    const socket = this.#sockets.get(family) ?? newSocket(ip, { sendBufferSize: sendBufferBytes });
    this.#sockets.set(family, socket);
    return socket;
  }
}

/** Errors are ignored here: a failed send reports to its callback, and packets may be lost. */
function newSocket(
  ip: string,
  sizes: { recvBufferSize?: number; sendBufferSize?: number },
): Socket {
  const type = ip.includes(":") ? "udp6" : "udp4";
  return process
    .getBuiltinModule("node:dgram")
    .createSocket({ type, ...sizes })
    .on("error", () => {});
}
