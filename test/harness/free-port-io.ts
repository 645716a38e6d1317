import { randomInt } from "node:crypto";
import { once } from "node:events";
import { createServer, type ListenOptions, type Server } from "node:net";
import { succeeds } from "./wait-io.ts";

/**
 * A port must stay free while its program starts or is down, although other tests run at the same
 * time. So ports lie below those that Linux gives to outgoing connections, and a process reserves
 * them until it exits, by an abstract socket that is named after them.
 */

export const portsPerBlock = 40;
const attemptsMax = 100;

/** Reserves a free port. */
export function freePort(): Promise<number> {
  return reserve(1, () => randomInt(30_000, 32_768));
}

/** Reserves `portsPerBlock` consecutive free ports, and returns the first. */
export function freePortBlock(): Promise<number> {
  // fetch() refuses some ports, of which 10080 is the highest.
  return reserve(portsPerBlock, () => 10_400 + portsPerBlock * randomInt(490));
}

async function reserve(count: number, pickFirst: () => number): Promise<number> {
  for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
    const first = pickFirst();
    if (!(await succeeds(listen({ path: `\0endisk-test-ports-${first}` })))) continue;
    const probes = Array.from({ length: count }, async (_, at) => {
      await once((await listen({ host: "127.0.0.1", port: first + at })).close(), "close");
    });
    if (await succeeds(Promise.all(probes))) return first;
  }
  throw new Error("no free ports found");
}

async function listen(options: ListenOptions): Promise<Server> {
  const server = createServer().listen(options);
  await once(server, "listening");
  return server.unref();
}
