import { createHash } from "node:crypto";
import { isLoopback, parseAddress } from "../../../brick/rpc/address.ts";
import type { AttachGrant, GrantedPortal } from "../../../control/api/attach-protocol.ts";

/** More paths add sessions and failover time, and no safety. */
const portalsMax = 3;

interface HostPlace {
  /** The IP addresses of this machine. */
  readonly ownAddresses: readonly string[];
  /** Whether the cluster was reached at one of them. Only then are loopback portals of use. */
  readonly isClusterHere: boolean;
  /** The portals (HOST:PORT) that this host uses now. */
  readonly used: readonly string[];
}

/**
 * Chooses the portals of a volume, best first. Each is on another machine, as far as there are
 * machines. Those in use stay, then come the host's own machine, the bricks that are up, and those
 * on flash. The rest of the order depends on the volume, so that volumes spread over the bricks.
 */
export function choosePortals({ wwn, portals }: AttachGrant, place: HostPlace): GrantedPortal[] {
  const hostOf = ({ portalAddress }: GrantedPortal) => parseAddress(portalAddress).host;
  const rankOf = (portal: GrantedPortal) => {
    const wishes = [
      place.used.includes(portal.portalAddress),
      place.ownAddresses.includes(hostOf(portal)),
      portal.isUp,
      !portal.isLastChoice,
    ];
    const spread = createHash("sha256").update(`${wwn} ${portal.brick}`).digest("hex");
    return wishes.map((isMet) => (isMet ? 0 : 1)).join("") + spread;
  };
  const ranked = portals
    .filter((portal) => place.isClusterHere || !isLoopback(hostOf(portal)))
    .sort((a, b) => (rankOf(a) < rankOf(b) ? -1 : 1));
  const firsts = ranked.filter(
    (portal) => ranked.find(({ machine }) => machine === portal.machine) === portal,
  );
  return [...new Set([...firsts, ...ranked])].slice(0, portalsMax);
}
