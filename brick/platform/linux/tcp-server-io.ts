import { createServer, type Server, Socket, type SocketConstructorOpts } from "node:net";
import { descriptorOf } from "../../rpc/adopt-socket-io.ts";
import { threadCpuMs } from "../../rpc/turns-io.ts";
import { acceptWaiting } from "./c-library-io.ts";

/**
 * Node accepts one connection in each turn of the event loop. A busy brick has few turns, so a mild
 * flood would keep the kernel's queue full, and there no caller can be preferred to another. This
 * server takes several at a time, and so brings them to where a flood evicts only itself.
 */

const acceptsPerTurnMax = 16;
/** A command of a host takes many turns, so no further accept begins after this much CPU time. */
const acceptingMsMax = 2;

/** `accept` gets sockets that have not been read yet. */
export function createTcpServer(accept: (socket: Socket) => void, cpuMs = threadCpuMs): Server {
  const server = createServer({ pauseOnConnect: true }, (socket) => {
    const untilCpuMs = cpuMs() + acceptingMsMax;
    accept(socket);
    const listenerFd = descriptorOf(server);
    for (let count = 1; count < acceptsPerTurnMax && listenerFd !== null; count += 1) {
      const fd = cpuMs() < untilCpuMs ? acceptWaiting(listenerFd) : null;
      if (fd === null) return;
      accept(new Socket({ fd, pauseOnCreate: true } as SocketConstructorOpts));
    }
  });
  return server;
}
