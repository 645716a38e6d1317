import { randomBytes } from "node:crypto";
import net from "node:net";
import { isSocketClosedByPeer } from "../brick/machine/c-library-io.ts";
import { adoptSocket, descriptorOf, type OnRead } from "../brick/rpc/adopt-socket-io.ts";
import { closeNow, connectionLost, openConnection, receiveBytes } from "./connection.ts";
import { admitConnection } from "./session/admission.ts";
import { admitTasks } from "./session/scsi-task.ts";
import type { Connection, PortalGroup } from "./session/session-state.ts";
import { unsentBytesMax } from "./wire/limits.ts";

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

export function listenTarget(portalGroup: PortalGroup, listen: string): Promise<TargetListener> {
  const connections = new Set<Connection>();
  const sockets = new Set<net.Socket>();
  const server = net.createServer({ noDelay: true, pauseOnConnect: true }, (socket) => {
    const address = socket.remoteAddress ?? "?";
    const admission = admitConnection(connections, portalGroup.connectionLimits);
    if (admission === "refused") {
      const why = `${portalGroup.connectionLimits.transientMax} connections are being closed`;
      portalGroup.audit.write(`iscsi: ${address} is refused: ${why}`, portalGroup.clock.nowMs());
      socket.destroy();
      return;
    }
    if (admission !== "admitted") {
      const { transientMax } = portalGroup.connectionLimits;
      closeNow(admission.evict, `more than ${transientMax} logins at once`);
    }
    const driven = driveSocket(portalGroup, socket, connections);
    sockets.add(driven);
    driven.once("close", () => sockets.delete(driven));
  });
  const at = listen.lastIndexOf(":");
  const host = listen.slice(0, at).replace(/^\[(.*)\]$/, "$1");
  return new Promise((resolve, reject) => {
    server.once("error", reject);
    server.listen({ host, port: Number(listen.slice(at + 1)) }, () => {
      server.off("error", reject);
      server.on("error", (error) => portalGroup.log(`iscsi: portal ${listen}: ${error.message}`));
      const { port } = server.address() as net.AddressInfo;
      resolve({
        address: `${listen.slice(0, at)}:${port}`,
        connections,
        close: () => closeServer(server, sockets),
      });
    });
  });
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
  const connection = openConnection(portalGroup, { remote, localHost }, wake, isClosedByHost);
  connections.add(connection);
  const onread: OnRead = {
    buffer: () => connection.stream.receiveBuffer(),
    callback: (count) => {
      receiveBytes(connection, count);
      if (connection.outbox.queuedBytes > 0 || connection.closing !== null) wake();
      return true;
    },
  };
  const socket = adoptSocket(accepted, onread);
  socket.setNoDelay(true);
  socket.on("drain", () => {
    connection.unsentBytes = socket.writableLength;
    socket.resume();
    if (connection.session === null || connection.session.ended) return;
    admitTasks(connection.session);
    wake();
  });
  socket.on("end", () => socket.destroy());
  // "close" follows every error and does the cleanup.
  socket.on("error", () => {});
  socket.on("close", () => {
    connections.delete(connection);
    connectionLost(connection);
  });
  socket.resume();
  return socket;
}

/**
 * An address as an initiator can use it: without the IPv6 prefix of an IPv4 address, and without
 * the zone of a link-local address, which has a meaning on this machine only.
 */
function plainHost(host: string): string {
  return host.replace(/^::ffff:(?=\d+\.)/i, "").replace(/%.*$/, "");
}

function flush(connection: Connection, socket: net.Socket): void {
  const { portalGroup } = connection;
  if (socket.destroyed || socket.writableEnded) return;
  if (connection.closing === "now") return void socket.destroy();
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
  connection.unsentBytes = socket.writableLength;
  if (connection.closing === "afterFlush") {
    socket.setTimeout(lingerMs, () => socket.destroy());
    socket.end();
  } else if (connection.unsentBytes > unsentBytesMax) {
    socket.pause();
  }
}
