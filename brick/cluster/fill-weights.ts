import type { BrickNumber } from "../sizes.ts";
import type { ClusterState } from "./cluster-state.ts";
import { domainsOf } from "./failure-domain.ts";

/** Space that new chunks may take on a brick. */
export interface Space {
  readonly number: BrickNumber;
  readonly bytes: number;
  /** Equal for bricks that fail together. */
  readonly domain: string;
}

/** The weight of a brick that must have a copy of every chunk. */
const weightMax = 32;
/** Also a brick without space has its place in the order. */
const weightMin = 1 / 2 ** 20;

/**
 * The most that can be written when each byte needs space on `copies` different bricks: the largest
 * x for which the free space of the bricks, counted as at most x each, adds up to copies * x. Any
 * space beyond x on a large brick has no partner for the other copies.
 */
export function writableBytes(freeBytes: readonly number[], copies: number): number {
  const free = [...freeBytes].sort((a, b) => b - a);
  let rest = free.reduce((sum, bytes) => sum + bytes, 0);
  // The `taken` largest bricks count as x each, the others wholly: x = rest / (copies - taken).
  for (let taken = 0; taken < copies && taken < free.length; taken += 1) {
    const bytes = Math.floor(rest / (copies - taken));
    if (free[taken]! <= bytes) return bytes;
    rest -= free[taken]!;
  }
  return 0;
}

/**
 * The most that can be written to bricks with so many free bytes. Copies go to different failure
 * domains until too few of those have space, so a small domain fills up first. Only then can what
 * is left in the large ones take several copies.
 */
export function writableBytesOn(
  state: ClusterState,
  freeBytes: ReadonlyMap<BrickNumber, number>,
  copies: number,
): number {
  const { of } = domainsOf(state);
  const spaces = [...freeBytes].map(([number, bytes]) => ({ number, bytes, domain: of(number) }));
  const domains = bytesByDomain(spaces);
  const apartBytes = writableBytes([...domains.values()], copies);
  const left = spaces.map(({ bytes, domain }) => {
    const domainBytes = domains.get(domain)!;
    return domainBytes <= apartBytes ? 0 : bytes - (apartBytes * bytes) / domainBytes;
  });
  return apartBytes + writableBytes(left, copies);
}

function bytesByDomain(spaces: readonly Space[]): Map<string, number> {
  const domains = new Map<string, number>();
  for (const { domain, bytes } of spaces) domains.set(domain, (domains.get(domain) ?? 0) + bytes);
  return domains;
}

/**
 * Weights for rendezvous hashing with which all bricks become full at the same time, however large
 * they are. When x more bytes can be written, a brick with space for f of them must be among the
 * holders of a share s = f / x of all chunks, and of every chunk if f >= x.
 *
 * The order of the bricks for a key is that in which independent events with these rates occur
 * first. By the time t, an event of rate w has occurred with probability 1 - exp(-w t). So the
 * share s takes a rate in proportion to -ln(1 - s).
 *
 * Each failure domain has one copy before any has a second, so the shares are those of domains.
 * Within a domain the rates add up, and its bricks divide them by their space.
 */
export function fillWeights(spaces: readonly Space[], copies: number): Map<BrickNumber, number> {
  const domains = bytesByDomain(spaces);
  if (domains.size < Math.min(copies, spaces.length)) {
    const alone = spaces.map((space) => ({ ...space, domain: `${space.number}` }));
    return fillWeights(alone, copies);
  }
  // With as many copies as domains, each holds everything, and only the order is left to decide.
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
