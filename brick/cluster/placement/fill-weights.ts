import type { BrickNumber } from "../../sizes.ts";
import { brickOf, type ClusterState } from "../cluster-state.ts";
import { isOutOfSpace } from "../space/brick-space.ts";
import { type DomainOf, domainsFor, domainsOf, isLasting } from "./failure-domain.ts";

/** Space that new chunks may take on a brick. */
export interface Space {
  readonly number: BrickNumber;
  readonly bytes: number;
  /** The brick's failure domain. */
  readonly domain: string;
}

/** The weight of a brick that must have a copy of every chunk. */
const weightMax = 32;
/** A brick without free space still needs a positive weight to get a position in the order. */
const weightMin = 1 / 2 ** 20;

/**
 * How much data can still be written if each byte needs `copies` different bricks. This is the
 * largest x with sum(min(free, x)) >= copies * x, since no brick can hold more than one copy.
 */
export function writableBytes(freeBytes: readonly number[], copies: number): number {
  const free = [...freeBytes].sort((a, b) => b - a);
  let rest = free.reduce((sum, bytes) => sum + bytes, 0);
  // Try capping the `taken` largest bricks at x each. Then x = rest / (copies - taken).
  for (let taken = 0; taken < copies && taken < free.length; taken += 1) {
    const bytes = rest / (copies - taken);
    if (free[taken]! <= bytes) return Math.floor(bytes);
    rest -= free[taken]!;
  }
  return 0;
}

/**
 * The most that can be written, given each brick's free bytes. Copies go to different failure
 * domains until too few of those have space, so small domains fill up first. After that, the space
 * left in large domains takes several copies, within `secondDomainBytes`. `freeBytes` must list
 * full bricks too, because a domain that it leaves out counts as down.
 */
export function writableBytesOn(
  state: ClusterState,
  freeBytes: ReadonlyMap<BrickNumber, number>,
  copies: number,
): number {
  const spaces = spacesIn(domainsFor(state, copies), freeBytes);
  const domains = bytesByDomain(spaces);
  const apartBytes = writableBytes([...domains.values()], copies);
  const left = new Map(
    spaces.map(({ number, bytes, domain }) => {
      const domainBytes = domains.get(domain)!;
      return [number, domainBytes <= apartBytes ? 0 : bytes - (apartBytes * bytes) / domainBytes];
    }),
  );
  const limitOf = (free: typeof freeBytes) =>
    copies < 2 ? Number.POSITIVE_INFINITY : secondDomainBytes(state, free);
  const togetherBytes = Math.min(writableBytes([...left.values()], copies), limitOf(left));
  // With fewer racks than copies, `apartBytes` counts machines, and may exceed the limit too.
  return Math.min(apartBytes + togetherBytes, limitOf(freeBytes));
}

/**
 * The bytes of these bricks outside their largest failure domain. Every chunk needs a copy there,
 * so this limits the data. Infinite without `strictOf`, or if only one domain takes part in writes.
 */
export function secondDomainBytes(
  state: ClusterState,
  bytesByBrick: ReadonlyMap<BrickNumber, number>,
): number {
  const { strictOf } = domainsOf(state);
  if (strictOf === null) return Number.POSITIVE_INFINITY;
  const lasting = spacesIn(strictOf, bytesByBrick).filter(({ number }) => {
    const brick = brickOf(state, number);
    return brick !== undefined && isLasting(brick) && !isOutOfSpace(brick);
  });
  const [, ...smaller] = [...bytesByDomain(lasting).values()].sort((a, b) => b - a);
  if (smaller.length === 0) return Number.POSITIVE_INFINITY;
  return Math.floor(smaller.reduce((sum, bytes) => sum + bytes, 0));
}

function spacesIn(of: DomainOf, bytesByBrick: ReadonlyMap<BrickNumber, number>): Space[] {
  return [...bytesByBrick].map(([number, bytes]) => ({ number, bytes, domain: of(number) }));
}

function bytesByDomain(spaces: readonly Space[]): Map<string, number> {
  const domains = new Map<string, number>();
  for (const { domain, bytes } of spaces) domains.set(domain, (domains.get(domain) ?? 0) + bytes);
  return domains;
}

/**
 * Computes rendezvous-hashing weights so that bricks of any size fill up at the same time. If x
 * more bytes can be written, a brick with f bytes free must hold a share s = f / x of all chunks,
 * or every chunk if f >= x.
 *
 * A key's brick order is the order in which independent events occur, with the weights as their
 * rates. An event of rate w has occurred by time t with probability 1 - exp(-w t). So a share s
 * needs a rate proportional to -ln(1 - s).
 *
 * Each failure domain gets one copy before any gets a second, so shares are computed per domain. A
 * domain's rate is divided among its bricks in proportion to their free space.
 */
export function fillWeights(spaces: readonly Space[], copies: number): Map<BrickNumber, number> {
  const domains = bytesByDomain(spaces);
  if (domains.size < Math.min(copies, spaces.length)) {
    const alone = spaces.map((space) => ({ ...space, domain: `${space.number}` }));
    return fillWeights(alone, copies);
  }
  // Assume fewer copies than domains, or else every domain would get the maximum weight.
  const copiesApart = Math.max(1, Math.min(copies, domains.size - 1));
  const possibleBytes = Math.max(1, writableBytes([...domains.values()], copiesApart));
  return new Map(
    spaces.map(({ number, bytes, domain }) => {
      const domainBytes = Math.max(1, domains.get(domain)!);
      const share = Math.min(1, domainBytes / possibleBytes);
      const rate = Math.min(weightMax, -Math.log(1 - share));
      return [number, Math.max(weightMin, (rate * bytes) / domainBytes)];
    }),
  );
}
