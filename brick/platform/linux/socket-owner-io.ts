import { readFileSync } from "node:fs";
import type { Socket } from "node:net";
import { ipv6Groups, isLoopbackAddress, plainAddress } from "../../rpc/ip-address.ts";
import { cFunction } from "./c-function.ts";

/**
 * Every local user can connect from a loopback address, so the address proves nothing. The kernel
 * knows who owns the socket at the other end, and tells through sock_diag(7). Some kernels and
 * sandboxes lack that. There, /proc lists all sockets, which takes much longer.
 */

const openSocket = cFunction("int socket(int domain, int type, int protocol)");
const send = cFunction("long send(int file, void *bytes, size_t size, int flags)");
const receive = cFunction("long recv(int file, void *bytes, size_t size, int flags)");
const close = cFunction("int close(int file)");

/** Linux's AF_NETLINK, SOCK_DGRAM with SOCK_NONBLOCK and SOCK_CLOEXEC, and NETLINK_SOCK_DIAG. */
const netlink = [16, 2 | 0o4000 | 0o2000000, 4];
const [sockDiagByFamily, requestFlag] = [20, 1];
const [ipv4Family, ipv6Family, tcp, established] = [2, 10, 6, 1];
/** The places in a `struct nlmsghdr` and the `struct inet_diag_msg` that follows it. */
const replyAt = { type: 4, state: 17, user: 80, end: 88 };
/** The index of `lo`. A lookup with it also finds the sockets that are bound to that interface. */
const loopbackInterface = 1;
/** The id that a user namespace shows for every user outside it. */
const overflowUser = 65534;

type Ends = Record<"remoteAddress" | "localAddress", string> &
  Record<"remotePort" | "localPort", number>;

/** The kernel answers alike if it lacks the socket or sock_diag, so only a success tells. */
let hasSockDiag = false;

/** The user who owns the other end of a connection, or null if that is not known to be one here. */
export function peerUserOf({ remoteAddress, remotePort, localAddress, localPort }: Socket) {
  if (!remoteAddress || !remotePort || !localAddress || !localPort) return null;
  const ends = { remoteAddress, remotePort, localAddress, localPort };
  let user = diagnosedUserOf(ends);
  hasSockDiag ||= user !== null;
  if (!hasSockDiag && isLoopbackAddress(remoteAddress)) user = listedUserOf(ends);
  const isAmbiguous = user === overflowUser && !/ 4294967295$/m.test(procText("self/uid_map"));
  return isAmbiguous ? null : user;
}

export function diagnosedUserOf(ends: Ends): number | null {
  const file: number = openSocket?.(...netlink) ?? -1;
  if (file < 0) return null;
  const [request, reply] = [requestFor(ends), Buffer.alloc(1024)];
  // The kernel answers within the call that sends the request.
  send!(file, request, request.length, 0);
  const replyBytes = receive!(file, reply, reply.length, 0);
  close!(file);
  const isFound =
    replyBytes >= replyAt.end && reply.readUInt16LE(replyAt.type) === sockDiagByFamily;
  // A socket that its owner has closed is reported as root's.
  return isFound && reply[replyAt.state] === established ? reply.readUInt32LE(replyAt.user) : null;
}

/** A `struct nlmsghdr` and a `struct inet_diag_req_v2` that names the socket of the peer. */
function requestFor({ remoteAddress, remotePort, localAddress, localPort }: Ends): Buffer {
  const [source, destination] = [bytesOf(remoteAddress), bytesOf(localAddress)];
  const request = Buffer.alloc(72);
  request.writeUInt32LE(request.length, 0);
  request.writeUInt16LE(sockDiagByFamily, 4);
  request.writeUInt16LE(requestFlag, 6);
  request.writeUInt8(source.length === 4 ? ipv4Family : ipv6Family, 16);
  request.writeUInt8(tcp, 17);
  request.writeUInt16BE(remotePort, 24);
  request.writeUInt16BE(localPort, 26);
  source.copy(request, 28);
  destination.copy(request, 44);
  request.writeUInt32LE(loopbackInterface, 60);
  // INET_DIAG_NOCOOKIE: any socket with these addresses.
  return request.fill(0xff, 64);
}

/** The columns of a row: slot, its own end, the other end, state, three counters, user. */
export function listedUserOf({ remoteAddress, remotePort, localAddress, localPort }: Ends) {
  const [own, other] = [listedEnd(remoteAddress, remotePort), listedEnd(localAddress, localPort)];
  const row = new RegExp(`: ${own} ${other} 0${established}(?: +\\S+){3} +(\\d+) `, "i");
  const user = row.exec(procText("net/tcp") + procText("net/tcp6"))?.[1];
  return user === undefined ? null : Number(user);
}

/** A pattern for an end as /proc shows it. An IPv6 socket shows an IPv4 address as a mapped one. */
function listedEnd(address: string, port: number): string {
  const bytes = bytesOf(address).swap32();
  const mapped = bytes.length === 4 ? "(?:0{16}ffff0000)?" : "";
  return `${mapped}${bytes.toString("hex")}:${port.toString(16).padStart(4, "0")}`;
}

function procText(path: string): string {
  try {
    return readFileSync(`/proc/${path}`, "latin1");
  } catch {
    return "";
  }
}

function bytesOf(address: string): Buffer {
  const plain = plainAddress(address);
  if (!plain.includes(":")) return Buffer.from(plain.split(".").map(Number));
  const groups = ipv6Groups(plain).map((group) => group.padStart(4, "0"));
  return Buffer.from(groups.join(""), "hex");
}
