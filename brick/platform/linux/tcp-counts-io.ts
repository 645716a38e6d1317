import type { Socket } from "node:net";
import { descriptorOf } from "../../rpc/adopt-socket-io.ts";
import { cFunction } from "./c-function.ts";

const getsockopt = cFunction(
  "int getsockopt(int file, int level, int name, void *out, void *size)",
);

/** Linux's IPPROTO_TCP and TCP_INFO, and the start of a `struct tcp_info` (linux/tcp.h). */
const [tcpLevel, tcpInfo] = [6, 11];
const words = new Uint32Array(56);
const longs = new BigUint64Array(words.buffer);

/** What the kernel has moved on a connection so far. */
export interface TcpCounts {
  /** The most data in one packet. */
  readonly packetBytes: number;
  /** Packets with data, including those that were sent again. */
  readonly sentPackets: number;
  /**
   * Packets that were sent again, less those that the peer has reported as duplicates (RFC 2883).
   * A process that reads late delays its acknowledgements: on loopback, a quarter were sent twice.
   */
  readonly lostPackets: number;
  readonly ackedBytes: number;
  readonly receivedBytes: number;
  /** Bytes that have left, and are not acknowledged. */
  readonly unackedBytes: number;
}

/** Null if the socket is closed, or if the system does not tell. */
export function tcpCounts(socket: Socket | undefined): TcpCounts | null {
  const fd = socket === undefined ? null : descriptorOf(socket);
  const size = Uint32Array.of(words.byteLength);
  if (fd === null || getsockopt?.(fd, tcpLevel, tcpInfo, words, size) !== 0) return null;
  if (size[0]! < words.byteLength) return null;
  const bytesAt = (offset: number) => Number(longs[offset / 8]);
  const [ackedBytes, sentBytes, resentBytes] = [bytesAt(120), bytesAt(200), bytesAt(208)];
  const [resentPackets, duplicatePackets] = [words[100 / 4]!, words[216 / 4]!];
  return {
    packetBytes: words[16 / 4]!,
    sentPackets: words[156 / 4]!,
    lostPackets: Math.max(0, resentPackets - duplicatePackets),
    ackedBytes,
    receivedBytes: bytesAt(128),
    unackedBytes: Math.max(0, sentBytes - resentBytes - ackedBytes),
  };
}
