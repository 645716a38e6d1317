import type { Socket, SocketOptions } from "node:dgram";
import { once } from "node:events";
import { siteBufferBytesWanted } from "../platform/site-network.ts";
import { type Address, parseAddress } from "../rpc/address.ts";
import { KiB, MiB } from "../sizes.ts";

/** It bounds the packets that count as sent, but are still in this machine. */
const sendBufferBytes = 32 * KiB;
/** Packets are refused while this much waits for the kernel. */
const sendQueueBytesMax = 16 * MiB;
const destinationsMax = 1024;

/** The UDP half of the network between sites. Its sockets are opened when they are first needed. */
export class SitePackets {
  receiveBufferBytes = 0;
  #receiver: ((packet: Buffer) => void) | null = null;
  /** The IP address that the last connection to each HOST:PORT has reached. */
  readonly #destinations = new Map<string, Address>();
  readonly #sockets = new Map<"receiver" | 4 | 6, Socket>();
  #isClosed = false;

  /** `host` is an IP address. */
  protected async bind({ host, port }: Address): Promise<void> {
    const socket = newSocket(host, { recvBufferSize: siteBufferBytesWanted });
    const bound = once(socket, "listening");
    socket.on("message", (packet) => this.#receiver?.(packet)).bind(port, host);
    await bound.catch((error: unknown) => {
      socket.close();
      throw error;
    });
    this.#sockets.set("receiver", socket);
    // Linux reports twice what it has granted, to account for its own overhead.
    this.receiveBufferBytes = socket.getRecvBufferSize() / 2;
  }

  /** Sends later packets for `address` to the machine that a connection to it has reached. */
  protected noteIp(address: string, ip: string): void {
    const known = this.#destinations;
    known.delete(address);
    known.set(address, { ...parseAddress(address), host: ip });
    if (known.size > destinationsMax) known.delete(known.keys().next().value!);
  }

  sendPacket(address: string, packet: Buffer, sent?: (isTaken: boolean) => void): void {
    const { host, port } = this.#destinations.get(address) ?? parseAddress(address);
    const socket = this.#isClosed ? null : this.#senderFor(host);
    if (socket === null || socket.getSendQueueSize() > sendQueueBytesMax)
      setImmediate(() => sent?.(false));
    else socket.send(packet, port, host, (error) => sent?.(error === null));
  }

  onPacket(receiver: (packet: Buffer) => void): void {
    this.#receiver = receiver;
  }

  protected closePackets(): void {
    this.#isClosed = true;
    for (const socket of this.#sockets.values()) socket.close();
    this.#sockets.clear();
  }

  #senderFor(ip: string): Socket {
    const family = ip.includes(":") ? 6 : 4;
    const socket = this.#sockets.get(family) ?? newSocket(ip, { sendBufferSize: sendBufferBytes });
    this.#sockets.set(family, socket);
    return socket;
  }
}

/** Errors are ignored here: a failed send reports to its callback, and packets may be lost. */
function newSocket(ip: string, sizes: Omit<SocketOptions, "type">): Socket {
  const { createSocket } = process.getBuiltinModule("node:dgram");
  return createSocket({ type: ip.includes(":") ? "udp6" : "udp4", ...sizes }).on("error", () => {});
}
