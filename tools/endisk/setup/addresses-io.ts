import { once } from "node:events";
import { createServer } from "node:net";
import { type Address, addressText, parseAddress } from "../../../brick/rpc/address.ts";
import {
  blockedAmong,
  checkedAddressesMax,
  probePort,
} from "../../../control/api/blocked-ports-io.ts";
import { checkJoin } from "../../../control/api/client/join-client-io.ts";
import { whyUnreached } from "../../../control/api/client/unreached.ts";
import type { JoinToken } from "../../../control/api/join-token.ts";
import { CommandError, exitCode, exitOfFault } from "../../exit-codes.ts";
import { askLine } from "../client/standard-input-io.ts";
import { apiPortDefault, outerHosts, UsageError } from "../command-line/options.ts";
import { sayNote } from "../command-line/output-io.ts";
import { requireFree } from "../data-folder/free-address-io.ts";

/** Chooses the addresses of new bricks, and proves that no firewall is in their way. */

/** Each HOST:PORT. */
export type Addresses = Record<"listen" | "portal" | "api", string>;

export const defaultPorts = { listen: 3320, portal: 3260, api: apiPortDefault } as const;

/** The address of the first machine. If it has several, a person has to choose. */
export function chooseHost(): string {
  const hosts = outerHosts();
  if (hosts.length === 1) return hosts[0]!.host;
  if (hosts.length === 0) throw new UsageError("this machine has no network address yet");
  const list = hosts.map(({ host, device }) => `${host} (${device})`).join(", ");
  const several = `this machine has several addresses: ${list}`;
  if (!process.stdin.isTTY) throw new UsageError(`${several}; choose one with --address`);
  const answer = askLine(`endisk: ${several}.\nAt which one do the other machines reach it? `);
  const chosen = hosts.find(({ host, device }) => host === answer || device === answer);
  if (chosen !== undefined) return chosen.host;
  throw new UsageError(`${JSON.stringify(answer)} is none of ${list}`);
}

/** The address from which this machine reaches the API at `address`. */
export async function hostTowards(address: string): Promise<string> {
  const { answer, from } = await probePort(address);
  if (from !== undefined) return from;
  const why = whyUnreached(answer === "timeout" ? "ETIMEDOUT" : answer);
  const how = `check the address, and that its firewall opens TCP port ${parseAddress(address).port}`;
  throw new CommandError(exitCode.unavailable, `cannot reach ${address} (${why}); ${how}`);
}

/**
 * The default ports, or the next free ones.
 * @param taken Ports of this machine's bricks, which may be stopped. The chosen ones are added.
 */
export async function nextAddresses(
  hosts: { own: string; portal: string },
  taken: Set<number>,
): Promise<Addresses> {
  const next = (host: string, port: number) => nextFree({ host, port }, taken);
  return {
    api: await next(hosts.own, defaultPorts.api),
    listen: await next(hosts.own, defaultPorts.listen),
    portal: await next(hosts.portal, defaultPorts.portal),
  };
}

/** This address, or the next one whose port is free and not `taken`. The port is added there. */
export async function nextFree({ host, port }: Address, taken: Set<number>): Promise<string> {
  while (taken.has(port) || !(await isFree(host, port))) port += 1;
  taken.add(port);
  return addressText({ host, port });
}

/** The host of the first of these addresses that this machine has now. */
export async function firstHostHere(addresses: readonly string[]): Promise<string | undefined> {
  for (const { host } of addresses.map(parseAddress)) {
    if (await isFree(host, 0).catch(() => false)) return host;
  }
  return undefined;
}

export function portsOf(bricks: readonly Addresses[]): Set<number> {
  const used = bricks.flatMap(({ listen, portal, api }) => [listen, portal, api]);
  return new Set(used.map((address) => parseAddress(address).port));
}

async function isFree(host: string, port: number): Promise<boolean> {
  try {
    await requireFree({ host, port });
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EADDRINUSE") return false;
    throw error;
  }
}

/**
 * Checks the network in both directions, without using the token up. Bricks must reach each other.
 * The other ports get only a note, since a firewall may open them just for hosts and people.
 * @throws CommandError if the token is refused, or a port between bricks is blocked.
 */
export async function requireOpenPorts(
  cluster: { address: string; token: JoinToken },
  ports: { needed: readonly string[]; wanted: readonly string[] },
): Promise<void> {
  const { blocked, peerAddresses } = await askToConnect(cluster, [
    ...ports.needed,
    ...ports.wanted,
  ]);
  const unreached = await blockedAmong(peerAddresses);
  const from = parseAddress(cluster.address).host;
  const inward = `${from} cannot connect to ${blocked.join(", ")}`;
  const faults = [
    ...(ports.needed.some((address) => blocked.includes(address)) ? [inward] : []),
    ...(unreached.length > 0 ? [`this machine cannot connect to ${unreached.join(", ")}`] : []),
  ];
  if (faults.length > 0) {
    const how = "open these TCP ports in the firewall, and repeat this command with the same token";
    throw new CommandError(exitCode.unavailable, `${faults.join("; ")}: ${how}`);
  }
  if (blocked.length > 0) sayNote(`${inward}: make sure that hosts and administrators can`);
}

/** Listens at the addresses while a brick of the cluster connects to them. */
async function askToConnect(
  { address, token }: { address: string; token: JoinToken },
  addresses: readonly string[],
) {
  const servers = addresses.map((own) =>
    createServer((socket) => socket.destroy()).listen(parseAddress(own)),
  );
  try {
    await Promise.all(servers.map((server) => once(server, "listening")));
    const found = { blocked: [] as string[], peerAddresses: [] as string[] };
    for (let at = 0; at < addresses.length; at += checkedAddressesMax) {
      const reply = await checkJoin(address, token, addresses.slice(at, at + checkedAddressesMax));
      if (!reply.ok) throw new CommandError(exitOfFault(reply.fault), reply.fault.message);
      found.blocked.push(...reply.value.blocked);
      found.peerAddresses = reply.value.peerAddresses;
    }
    return found;
  } finally {
    await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  }
}
