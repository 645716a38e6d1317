import { type ClusterState, isReachable } from "../../brick/cluster/cluster-state.ts";
import { hasBadLinks } from "../../brick/cluster/placement/bypass.ts";
import { domainsOf } from "../../brick/cluster/placement/failure-domain.ts";
import type { BadLink } from "../../brick/rpc/link-watch.ts";
import type { LinkFault } from "../../brick/rpc/paths.ts";
import type { BrickNumber } from "../../brick/sizes.ts";

/**
 * A bad link has two ends, and each blames the other. A brick is at fault if its links to most
 * other failure domains are bad, and to two at least. Other bad links are left to the relay.
 */

/** In a large cluster, links to this many domains are proof enough. */
const domainsMax = 4;

/** The bricks at fault, given the bad links that each brick reports. */
export function blameForLinks(
  state: ClusterState,
  reports: ReadonlyMap<BrickNumber, readonly BadLink[]>,
): Map<BrickNumber, LinkFault> {
  const blamed = new Map<BrickNumber, LinkFault>();
  if (reports.size === 0) return blamed;
  const ends = [...reports].flatMap(([brick, links]) =>
    links.flatMap(({ peer, fault }) => [
      { brick, peer, fault },
      { brick: peer, peer: brick, fault },
    ]),
  );
  const members = Object.values(state.bricks).filter(
    ({ status }) => status !== "removed" && status !== "failed",
  );
  const domainOf = domainsOf(state).of;
  const otherCount = new Set(members.map(({ number }) => domainOf(number))).size - 1;
  const proofCount = Math.max(2, Math.min(domainsMax, (otherCount >> 1) + 1));
  const suspects = [...Map.groupBy(ends, ({ brick }) => brick)].filter(([it]) => state.bricks[it]);
  // A brick that is blamed explains its links, so they do not count against their other ends.
  const wasBlamed = (brick: BrickNumber) => Number(hasBadLinks(state.bricks[brick]!));
  suspects.sort(([a, ofA], [b, ofB]) => wasBlamed(b) - wasBlamed(a) || ofB.length - ofA.length);
  for (const [brick, own] of suspects) {
    const links = own.filter(({ peer }) => !blamed.has(peer) && domainOf(peer) !== domainOf(brick));
    if (new Set(links.map(({ peer }) => domainOf(peer))).size < proofCount) continue;
    const mtuCount = links.filter(({ fault }) => fault === "mtu").length;
    blamed.set(brick, 2 * mtuCount > links.length ? "mtu" : "lossy");
  }
  return blamed;
}

/** Bricks that are up, one in each of a few failure domains apart from those of a link's ends. */
export function bystandersOf(state: ClusterState, ends: readonly BrickNumber[]): BrickNumber[] {
  const domainOf = domainsOf(state).of;
  const taken = new Set(ends.map(domainOf));
  const found: BrickNumber[] = [];
  for (const brick of Object.values(state.bricks)) {
    if (found.length === domainsMax) break;
    if (!isReachable(brick) || taken.has(domainOf(brick.number))) continue;
    taken.add(domainOf(brick.number));
    found.push(brick.number);
  }
  return found;
}
