import { type TcpCounts, tcpCounts } from "../../../brick/platform/linux/tcp-counts-io.ts";
import { parseAddress } from "../../../brick/rpc/address.ts";
import { Connection } from "../../../brick/rpc/connection-io.ts";
import { inquiryMessage } from "../../../brick/rpc/message.ts";
import type { RealNetwork } from "../../../brick/rpc/network-io.ts";
import type { LinkFinding, Paths } from "../../../brick/rpc/paths.ts";
import { type BrickNumber, KiB, MiB } from "../../../brick/sizes.ts";
import { probePort } from "../../../control/api/blocked-ports-io.ts";

/**
 * Judges links by the kernel's counts of lost packets. The peer's kernel acknowledges packets
 * while its process is starved, and TCP yields on a full link, so neither looks like a bad one.
 */

/** A link is bad if it loses more than this share of its packets. */
const lostShareMax = 0.1;
/** A probe fails no sooner than this: TCP repairs the losses of one burst much faster. */
const failsAfterMs = 1000;
const checkEveryMs = 250;
/** An inquiry that takes longer is dropped by the peer. */
const probeMsMax = 4000;
/** Enough packets to measure the loss, also if they are jumbo frames. */
const probePackets = 80;
const probeBytesMax = 768 * KiB;
/** A link whose other connections move this much meanwhile is full rather than bad. */
const busyBytesPerMs = MiB / 1000;
/** Any path carries packets with so many bytes of data. */
const smallPacketBytesMax = 1200;

export class RealPaths implements Paths {
  readonly #network: RealNetwork;
  readonly #counted = new WeakMap<Connection, TcpCounts>();

  constructor(network: RealNetwork) {
    this.#network = network;
  }

  retransmitting(): BrickNumber[] {
    return this.#network.connections().flatMap((connection) => {
      const [before, now] = [this.#counted.get(connection), tcpCounts(connection.socket)];
      if (now === null) return [];
      this.#counted.set(connection, now);
      const lost = now.lostPackets - (before?.lostPackets ?? 0);
      const sent = now.sentPackets - (before?.sentPackets ?? 0);
      return lost > sent * lostShareMax ? connection.peer : [];
    });
  }

  probe(peer: BrickNumber, address: string, question: Buffer): Promise<LinkFinding> {
    const { promise, resolve } = Promise.withResolvers<LinkFinding>();
    let handshakeBytes = Infinity;
    let waitedMs = 0;
    const movedBefore = this.#movedBytes(peer);
    const isBad = (counts: TcpCounts | null) =>
      losesPackets(counts) &&
      this.#movedBytes(peer) - movedBefore < busyBytesPerMs * (waitedMs + checkEveryMs);
    const end = (finding: LinkFinding) => {
      resolve(finding);
      connection.close({ code: "closed", detail: "the probe is over" });
    };
    const timer = setInterval(() => {
      waitedMs += checkEveryMs;
      const counts = tcpCounts(connection.socket);
      if (waitedMs >= failsAfterMs && isBad(counts) && counts!.unackedBytes > 0) {
        const hasPassed = counts!.ackedBytes - handshakeBytes > smallPacketBytesMax;
        end(hasPassed || counts!.unackedBytes <= smallPacketBytesMax ? "lossy" : "mtu");
      } else if (waitedMs >= probeMsMax) end(null);
    }, checkEveryMs).unref();
    const connection: Connection = new Connection(
      { ...this.#network.identity(), isInquiry: true, deadlineMs: probeMsMax },
      {
        authenticated: () => {
          const counts = tcpCounts(connection.socket);
          const { ackedBytes = 0, unackedBytes = 0, packetBytes = KiB } = counts ?? {};
          handshakeBytes = ackedBytes + unackedBytes;
          const bytes = Math.min(probePackets * packetBytes, probeBytesMax);
          connection.send([inquiryMessage(Buffer.concat([question], bytes))]);
        },
        message: () => end(isBad(tcpCounts(connection.socket)) ? null : "sound"),
        closed: () => {
          clearInterval(timer);
          resolve(null);
        },
      },
      { peer, ...parseAddress(address) },
    );
    return promise;
  }

  #movedBytes(peer: BrickNumber): number {
    return this.#network
      .connections()
      .flatMap((it) => (it.peer === peer ? (tcpCounts(it.socket) ?? []) : []))
      .reduce((sum, counts) => sum + counts.ackedBytes + counts.receivedBytes, 0);
  }

  async isOpen(address: string): Promise<boolean> {
    return (await probePort(address)).answer === "open";
  }
}

/** One packet proves nothing: the peer may yet report it as a duplicate. */
function losesPackets(counts: TcpCounts | null): boolean {
  return counts !== null && counts.lostPackets > Math.max(1, counts.sentPackets * lostShareMax);
}
