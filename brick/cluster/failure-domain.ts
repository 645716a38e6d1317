import type { BrickNumber } from "../sizes.ts";
import type { BrickRecord, ClusterState } from "./cluster-state.ts";

/**
 * Bricks fail together by rack (any domain that the operator names), and by machine. Copies are
 * kept apart at the widest level that divides the bricks: in different racks, or if there is only
 * one, on different machines, or if there is only one, on different bricks.
 */

/** Gives bricks that fail together the same text. */
export type DomainOf = (brick: BrickNumber) => string;

interface Domains {
  /** Racks, machines and bricks. A machine without a rack is one of its own. */
  readonly levels: readonly [DomainOf, DomainOf, DomainOf];
  /** The level at which copies are kept apart. */
  readonly of: DomainOf;
  /** The number of its domains with bricks that hold data and are expected to stay. */
  readonly count: number;
  /** Whether some domain has several bricks. If not, counting bricks is enough. */
  readonly isShared: boolean;
}

/** Cached by the immutable `bricks` of a state, because every write asks. */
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
    // A machine is in one rack, even if only one of its bricks was told so.
    const isNeighbour = (other: BrickRecord) => machine(other) === machine(brick);
    const name = brick.domain || members.find((one) => one.domain && isNeighbour(one))?.domain;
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
  const of = levels.find((one) => countOf(lasting, one) > 1) ?? levels[2];
  const isShared = countOf(members, of) < members.length;
  return { levels, of, count: countOf(lasting, of), isShared };
}

/** Whether the brick holds data and is expected to stay. */
export function isLasting({ status, spare }: BrickRecord): boolean {
  return (status === "up" || status === "down") && !spare;
}

/** Equal for bricks that fail together. No name begins with NUL, so unnamed domains differ. */
export function failureDomain(number: BrickNumber, domain: string): string {
  return domain === "" ? `\0${number}` : domain;
}

/**
 * Puts one item of each failure domain first, except domains that `kept` has already, and then the
 * others. Both parts stay in the given order.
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

/** The bricks in the given order, but those first whose failure domain holds no copy yet. */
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

/** Whether so many copies could be in more failure domains than these holders are. */
export function areTogether(
  state: ClusterState,
  holders: readonly BrickNumber[],
  copies: number,
): boolean {
  const { isShared, count } = domainsOf(state);
  return isShared && domainCount(state, holders) < Math.min(copies, count);
}

/** Those of the bricks whose failure domain has none of the holders. */
export function inOtherDomains(
  state: ClusterState,
  holders: readonly BrickNumber[],
  bricks: readonly BrickNumber[],
): BrickNumber[] {
  const { of } = domainsOf(state);
  return bricks.filter((brick) => !holders.some((holder) => of(holder) === of(brick)));
}
