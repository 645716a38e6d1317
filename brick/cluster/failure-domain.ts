import type { BrickNumber } from "../sizes.ts";
import type { BrickRecord, ClusterState } from "./cluster-state.ts";

/**
 * Bricks fail together by rack (any domain that the operator names), and by machine. Copies are
 * kept apart at the widest level that divides the bricks: in different racks, or if there is only
 * one, on different machines, or if there is only one, on different bricks.
 */

/** Maps a brick to the name of its failure domain. */
export type DomainOf = (brick: BrickNumber) => string;

interface Domains {
  /** Racks, machines and bricks. A machine without a rack counts as a rack of its own. */
  readonly levels: readonly [DomainOf, DomainOf, DomainOf];
  /** The level at which copies are kept apart. */
  readonly of: DomainOf;
  /** The number of domains at that level whose bricks hold data and are expected to stay. */
  readonly count: number;
  /** Whether some domain has several bricks. If not, counting bricks is enough. */
  readonly isShared: boolean;
}

/** Cached by the state's immutable `bricks` table, because every write needs it. */
const known = new WeakMap<ClusterState["bricks"], Domains>();

export function domainsOf(state: ClusterState): Domains {
  let domains = known.get(state.bricks);
  if (domains === undefined) {
    domains = findDomains(Object.values(state.bricks));
    known.set(state.bricks, domains);
  }
  return domains;
}

function findDomains(bricks: readonly BrickRecord[]): Domains {
  const members = bricks.filter(({ status }) => status !== "removed");
  const alone = (number: BrickNumber) => `brick ${number}`;
  const machine = (brick: BrickRecord) =>
    brick.machine === undefined ? alone(brick.number) : `machine ${brick.machine.id}`;
  const rack = (brick: BrickRecord) => {
    // All bricks of a machine are in the same rack, even if it was set for only one of them.
    const isNeighbour = (other: BrickRecord) => machine(other) === machine(brick);
    const name =
      brick.domain || members.find((member) => member.domain && isNeighbour(member))?.domain;
    return name === undefined ? machine(brick) : `domain ${name}`;
  };
  const level = (textOf: (brick: BrickRecord) => string): DomainOf => {
    const texts = new Map(bricks.map((brick) => [brick.number, textOf(brick)]));
    return (number) => texts.get(number) ?? alone(number);
  };
  const levels = [level(rack), level(machine), level(({ number }) => alone(number))] as const;
  const countOf = (some: readonly BrickRecord[], of: DomainOf) =>
    new Set(some.map(({ number }) => of(number))).size;
  const lasting = bricks.filter(isLasting);
  const of = levels.find((domainOf) => countOf(lasting, domainOf) > 1) ?? levels[2];
  const isShared = countOf(members, of) < members.length;
  return { levels, of, count: countOf(lasting, of), isShared };
}

/** Whether the brick holds data and is expected to stay. */
export function isLasting({ status, spare }: BrickRecord): boolean {
  return (status === "up" || status === "down") && !spare;
}

/** A brick's domain key. A brick without a named domain gets a unique key, starting with NUL. */
export function failureDomain(number: BrickNumber, domain: string): string {
  return domain === "" ? `\0${number}` : domain;
}

/**
 * Stably reorders the items so that one from each failure domain comes first. Domains that `kept`
 * already covers get no such priority.
 */
export function distinctDomainsFirst<T>(
  order: readonly T[],
  domainOf: (item: T) => string,
  kept: readonly T[] = [],
): T[] {
  const met = new Set(kept.map(domainOf));
  const first: T[] = [];
  const repeated: T[] = [];
  for (const item of order) {
    const domain = domainOf(item);
    (met.has(domain) ? repeated : first).push(item);
    met.add(domain);
  }
  return [...first, ...repeated];
}

/** Stably reorders the bricks so that those in failure domains without a copy come first. */
export function spreadOverDomains(
  state: ClusterState,
  kept: readonly BrickNumber[],
  order: readonly BrickNumber[],
): BrickNumber[] {
  return distinctDomainsFirst(order, domainsOf(state).of, kept);
}

/** The number of failure domains that the bricks are in. */
export function domainCount(state: ClusterState, bricks: readonly BrickNumber[]): number {
  return new Set(bricks.map(domainsOf(state).of)).size;
}

/** Whether the holders span fewer failure domains than this many copies could. */
export function areTogether(
  state: ClusterState,
  holders: readonly BrickNumber[],
  copies: number,
): boolean {
  const { isShared, count } = domainsOf(state);
  return isShared && domainCount(state, holders) < Math.min(copies, count);
}

/** The bricks whose failure domain contains none of the holders. */
export function inOtherDomains(
  state: ClusterState,
  holders: readonly BrickNumber[],
  bricks: readonly BrickNumber[],
): BrickNumber[] {
  const { of } = domainsOf(state);
  return bricks.filter((brick) => !holders.some((holder) => of(holder) === of(brick)));
}
