import { type Address, addressText, isWildcard } from "../../../brick/rpc/address.ts";
import {
  endpointAfter,
  endpointSchema,
  parseOptional,
  reachedEndpointSchema,
  UsageError,
} from "./options.ts";

/** The options of `endisk brick` and `endisk up` that open the port for other sites. */

export interface SitePort {
  readonly listen: Address;
  readonly advertise: Address;
}

export interface SitePortOptions {
  siteListen?: string;
  siteAdvertise?: string;
}

export const siteListenOption = [
  "--site-listen <HOST:PORT>",
  "address for mirroring with other sites, TCP and UDP; repeat it at every start (default: closed)",
] as const;

export const siteAdvertiseOption = [
  "--site-advertise <HOST:PORT>",
  "address at which other sites reach --site-listen, as behind NAT; repeat it at every start",
] as const;

export function sitePortOf({ siteListen, siteAdvertise }: SitePortOptions): SitePort | undefined {
  const listen = parseOptional("--site-listen", siteListen, endpointSchema);
  const advertise = parseOptional("--site-advertise", siteAdvertise, reachedEndpointSchema);
  if (listen === null) {
    if (advertise === null) return undefined;
    throw new UsageError("--site-advertise belongs to --site-listen, which is missing");
  }
  if (advertise === null && isWildcard(listen.host)) {
    throw new UsageError(
      `--site-listen ${siteListen} stands for every address of this machine: add --site-advertise HOST:PORT with the one that other sites reach`,
    );
  }
  return { listen, advertise: advertise ?? listen };
}

/** The arguments for the brick that is `by` ports after the first one. */
export function sitePortArgs(site: SitePort | undefined, by: number): string[] {
  if (site === undefined) return [];
  const [listen, advertise] = [site.listen, site.advertise].map((first) =>
    addressText(endpointAfter(first, by)),
  );
  return ["--site-listen", listen!, "--site-advertise", advertise!];
}
