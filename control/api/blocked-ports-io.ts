import { connect } from "node:net";
import { parseAddress } from "../../brick/rpc/address.ts";

/** The most addresses that one request may have a brick connect to. */
export const checkedAddressesMax = 48;
/** A firewall that drops packets never answers. This leaves time to send a lost SYN again. */
const connectMsMax = 3500;

/** Those of the addresses, each HOST:PORT, that take no TCP connection from this machine. */
export async function blockedAmong(addresses: readonly string[]): Promise<string[]> {
  const probes = await Promise.all(addresses.map(probePort));
  return addresses.filter((_, at) => probes[at]!.answer !== "open");
}

/**
 * Connects, and closes at once. `answer` is "open", "timeout" or an errno, and `from` is this
 * machine's address on the way there.
 */
export function probePort(address: string): Promise<{ answer: string; from?: string }> {
  const { promise, resolve } = Promise.withResolvers<{ answer: string; from?: string }>();
  const socket = connect({ ...parseAddress(address), timeout: connectMsMax });
  socket.on("connect", () => resolve({ answer: "open", from: socket.localAddress! }));
  socket.on("timeout", () => resolve({ answer: "timeout" }));
  socket.on("error", ({ code }: NodeJS.ErrnoException) => resolve({ answer: code ?? "failed" }));
  return promise.finally(() => socket.destroy());
}
