import { isWildcard, parseAddress, withHostFor } from "../../../brick/rpc/address.ts";

/** Where a brick listens, and the portal address that discovery reports. */
export interface BrickAddresses {
  readonly listen: string;
  readonly portal: string;
  readonly announce: string;
  readonly api: string;
}

/**
 * The addresses that a brick reports to the cluster. A wildcard API address gets the host of
 * `listen`. A wildcard portal address is kept, and replaced later by one that the asking initiator
 * can reach.
 */
export function advertisedAddresses({ listen, announce, api }: BrickAddresses) {
  return { peer: listen, portal: announce, api: withHostFor(api, parseAddress(listen).host) };
}

/** Why the addresses cannot work, or null if they can. */
export function addressFault({ listen, portal, announce, api }: BrickAddresses): string | null {
  const options = new Map<string, string>();
  for (const [option, address] of Object.entries({ listen, portal, api })) {
    const other = options.get(address);
    options.set(address, option);
    if (other === undefined) continue;
    return `--${other} and --${option} are both ${address}: give each a port of its own`;
  }
  if (!parseAddress(listen).host.includes(":")) return null;
  for (const [option, address] of [
    ["--portal", announce],
    ["--api", api],
  ] as const) {
    const { host, port } = parseAddress(address);
    if (!isWildcard(host) || host.includes(":")) continue;
    const why = `takes IPv4 alone, but the other bricks know this machine by IPv6, as ${listen}`;
    return `${option} ${address} ${why}: write [::]:${port}`;
  }
  return null;
}
