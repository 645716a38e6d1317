import dns from "node:dns/promises";
import { isIP } from "node:net";
import { hostname, networkInterfaces } from "node:os";

/**
 * Debian and others put the machine's own name into /etc/hosts with a loopback address. A listener
 * at that name would be out of reach of the machines that know it by the same name. Which address
 * they mean cannot be known here, so it listens on all.
 *
 * Loopback addresses, `localhost` and other aliases of 127.0.0.1 stay on loopback.
 */

/** Debian keeps this address for the machine's own name. */
const ownNameAddress = "127.0.1.1";

/** The host to listen on, for one that was given. Rejects with Node's error if it is unknown. */
export async function listenHost(host: string): Promise<string> {
  const address = await loopbackAddressOf(host);
  const isOwnName = address === ownNameAddress || firstLabel(host) === firstLabel(hostname());
  if (address === null || !isOwnName) return host;
  const own = Object.values(networkInterfaces()).flat();
  return own.some((it) => it?.family === "IPv6") ? "::" : "0.0.0.0";
}

/** The loopback address that a name means on this machine, though it does not say so; else null. */
export async function loopbackAddressOf(host: string): Promise<string | null> {
  // The resolver also reads 127.000.001.001 as an address, and portals trust that as loopback.
  const isAddress = isIP(host) !== 0 || /^[\d.]+$/.test(host);
  if (isAddress || /(^|[.-])(localhost|loopback)\d?(\.|$)/i.test(host)) return null;
  const { address } = await dns.lookup(host);
  return address === "::1" || address.startsWith("127.") ? address : null;
}

function firstLabel(name: string): string {
  return name.toLowerCase().split(".")[0]!;
}
