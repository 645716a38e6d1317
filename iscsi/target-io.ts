import { randomBytes } from "node:crypto";
import type net from "node:net";
import { isSocketClosedByPeer } from "../brick/platform/linux/c-library-io.ts";
import { peerUserOf } from "../brick/platform/linux/socket-owner-io.ts";
import { createTcpServer } from "../brick/platform/linux/tcp-server-io.ts";
import { adoptSocket, descriptorOf, type OnRead } from "../brick/rpc/adopt-socket-io.ts";
import { plainAddress } from "../brick/rpc/ip-address.ts";
import { listenHost } from "../brick/rpc/listen-host-io.ts";
import { Turns } from "../brick/rpc/turns-io.ts";
import {
  closeNow,
  connectionLost,
  openConnection,
  receiveBytes,
  receiveChunk,
} from "./connection.ts";
import { connectionToEvict, isSmallLogin, isStranger } from "./session/admission.ts";
import { admitTasks, noteUnsent } from "./session/scsi-task.ts";
import type { Connection, PortalGroup } from "./session/session-state.ts";
import { strangerReadBytes, unsentBytesMax } from "./wire/limits.ts";
import { bhsBytes } from "./wire/pdu.ts";

/** The sockets of a portal. All PDUs queued for an initiator are sent in one gathered write. */

export interface TargetListener {
  readonly address: string;
  readonly connections: ReadonlySet<Connection>;
  /** Stops listening and closes every socket. */
  close(): Promise<void>;
}

export function realSecretBytes(lengthBytes: number): Buffer {
  return randomBytes(lengthBytes);
}

/** A lone response calls `wake` twice: when it is queued, and after its command was read. */
const singleResponseWakes = 2;
/** How long a closing socket may take to send what is still queued. */
const lingerMs = 2_000;
/** All strangers read into this buffer. Their bytes are copied out of it at once. */
const strangerBuffer = Buffer.alloc(strangerReadBytes);

export async function listenTarget(
  portalGroup: PortalGroup,
  listen: string,
): Promise<TargetListener> {
  const connections = new Set<Connection>();
  const sockets = new Set<net.Socket>();
  const turns = new Turns();
  const server = createTcpServer((socket) => {
    evictSurplus(portalGroup, connections, 1);
    const driven = driveSocket(portalGroup, socket, connections, turns);
    sockets.add(driven);
    driven.once("close", () => sockets.delete(driven));
  });
  const at = listen.lastIndexOf(":");
  const host = await listenHost(listen.slice(0, at).replace(/^\[(.*)\]$/, "$1"));
  return new Promise((resolve, reject) => {
    server.once("error", reject);
    server.listen({ host, port: Number(listen.slice(at + 1)) }, () => {
      server.off("error", reject);
      server.on("error", (error) =>
        portalGroup.log(`iscsi: portal ${listen}: ${error.message}`, "warn"),
      );
      const { port } = server.address() as net.AddressInfo;
      resolve({
        address: `${listen.slice(0, at)}:${port}`,
        connections,
        close: () => closeServer(server, sockets),
      });
    });
  });
}

function evictSurplus(group: PortalGroup, connections: Set<Connection>, added: number): void {
  for (;;) {
    const evicted = connectionToEvict(connections, group.connectionLimits, added);
    if (evicted === undefined) return;
    closeNow(evicted, "too many logins at once");
  }
}

function closeServer(server: net.Server, sockets: ReadonlySet<net.Socket>): Promise<void> {
  return new Promise((resolve) => {
    server.close(() => resolve());
    for (const socket of sockets) socket.destroy();
  });
}

function driveSocket(
  portalGroup: PortalGroup,
  accepted: net.Socket,
  connections: Set<Connection>,
  turns: Turns,
): net.Socket {
  let wakes = 0;
  let wakesBefore = 0;
  const flushQueued = () => {
    wakesBefore = wakes;
    wakes = 0;
    flush(connection, socket);
  };
  // Send a single response at once. If the last write had several responses, more are likely to
  // follow, so batch those of the whole tick.
  const wake = (): void => {
    wakes += 1;
    if (wakes > 1) return;
    if (wakesBefore > singleResponseWakes) portalGroup.clock.soon(flushQueued);
    else queueMicrotask(flushQueued);
  };
  const remote = { address: accepted.remoteAddress ?? "?", port: accepted.remotePort ?? 0 };
  const localHost = plainHost(accepted.localAddress ?? "127.0.0.1");
  const isClosedByHost = () => {
    const fd = descriptorOf(socket);
    return fd === null || isSocketClosedByPeer(fd);
  };
  const user = peerUserOf(accepted);
  const ends = { remote, localHost, isOwner: user === 0 || user === process.geteuid?.() };
  const connection = openConnection(portalGroup, ends, wake, isClosedByHost);
  connections.add(connection);
  let isPaced = true;
  const onread: OnRead = {
    buffer: () => (isPaced ? strangerBuffer : connection.stream.receiveBuffer()),
    callback: (count) => {
      if (isPaced) {
        const bytes = Buffer.from(strangerBuffer.subarray(0, count));
        isPaced = isStranger(connection);
        if (isPaced) {
          receiveInTurns({ connection, connections, socket, turns }, bytes);
          return false;
        }
        receiveChunk(connection, bytes);
      } else receiveBytes(connection, count);
      if (connection.outbox.queuedBytes > 0 || connection.closing !== null) wake();
      return true;
    },
  };
  const socket = adoptSocket(accepted, onread);
  socket.setNoDelay(true);
  socket.on("drain", () => {
    noteUnsent(connection, 0);
    if (socket.isPaused()) socket.resume();
    if (connection.session === null || connection.session.ended) return;
    admitTasks(connection.session);
    wake();
  });
  socket.on("end", () => socket.destroy());
  // "close" follows every error and does the cleanup.
  socket.on("error", () => {});
  socket.on("close", () => {
    connections.delete(connection);
    noteUnsent(connection, 0);
    connectionLost(connection);
  });
  socket.resume();
  return socket;
}

/**
 * Handles a stranger's bytes with one answer in each turn, and then reads on. The next request
 * waits until the last answer has left, so an initiator that does not read fills no memory.
 */
function receiveInTurns(
  stranger: {
    connection: Connection;
    connections: Set<Connection>;
    socket: net.Socket;
    turns: Turns;
  },
  bytes: Buffer,
): void {
  const { connection, connections, socket, turns } = stranger;
  if (socket.destroyed) return;
  const withdraw = turns.take(connection.address, () => {
    socket.off("close", withdraw);
    if (socket.writableLength > 0 && connection.closing === null) {
      socket.write("", () => receiveInTurns(stranger, bytes));
      return;
    }
    let at = 0;
    // No PDU is shorter than its header, so each step completes at most one.
    do {
      receiveChunk(connection, bytes.subarray(at, at + bhsBytes));
      at += bhsBytes;
    } while (at < bytes.length && connection.outbox.queuedBytes === 0);
    if (connection.outbox.queuedBytes > 0 || connection.closing !== null) connection.wake();
    // It may have outgrown the place in which it was accepted.
    if (!isSmallLogin(connection)) evictSurplus(connection.portalGroup, connections, 0);
    if (at < bytes.length) receiveInTurns(stranger, bytes.subarray(at));
    else socket.resume();
  });
  socket.once("close", withdraw);
}

/**
 * An address as an initiator can use it: without the IPv6 prefix of an IPv4 address, and without
 * the zone of a link-local address, which has a meaning on this machine only.
 */
function plainHost(host: string): string {
  return plainAddress(host).replace(/%.*$/, "");
}

function flush(connection: Connection, socket: net.Socket): void {
  const { portalGroup } = connection;
  if (connection.closing === "now") return void socket.destroy();
  if (socket.destroyed || socket.writableEnded) return;
  const buffers = connection.outbox.takeBuffers();
  const whenSent = connection.outbox.takeSentCallbacks();
  const last = buffers.pop();
  if (last !== undefined) {
    const sent = () => {
      for (const action of whenSent) action();
    };
    socket.cork();
    for (const buffer of buffers) socket.write(buffer);
    socket.write(last, whenSent.length > 0 ? sent : undefined);
    socket.uncork();
    portalGroup.metrics?.stages?.took(connection.answerStage, connection.answerSinceMs);
    connection.answerSinceMs = 0;
  }
  // Without a "drain" to come, nothing would take these bytes off the budget again.
  noteUnsent(connection, socket.writableNeedDrain ? socket.writableLength : 0);
  if (connection.closing === "afterFlush") {
    socket.setTimeout(lingerMs, () => socket.destroy());
    socket.end();
  } else if (connection.unsentBytes > unsentBytesMax && !isStranger(connection)) {
    socket.pause();
  }
}
