import type { BrickNumber } from "../../sizes.ts";
import type { BrickRecord, ClusterState } from "../cluster-state.ts";

/**
 * Bricks fail together by rack (any domain that the operator names) and by machine. Copies go to
 * different racks. With only one rack they go to different machines, and with only one machine to
 * different bricks. Copies that have to share a rack go to different machines in it.
 */

/** Maps a brick to the name of its failure domain. */
export type DomainOf = (brick: BrickNumber) => string;

/** A level at which copies are kept apart, and the number of its domains that hold data. */
interface Tier {
  readonly of: DomainOf;
  readonly count: number;
}

interface Domains {
  /** Map a brick to its rack, its machine and itself. A machine without a rack is its own rack. */
  readonly levels: readonly [DomainOf, DomainOf, DomainOf];
  /** Maps a brick to its failure domain, at the level that is used to separate copies. */
  readonly of: DomainOf;
  /** The number of failure domains with a brick that holds data and is not leaving the cluster. */
  readonly count: number;
  /** Whether some domain has several bricks. If not, counting bricks is enough. */
  readonly isShared: boolean;
  /** The failure domains if they are shared, then the machines if those divide them further. */
  readonly tiers: readonly Tier[];
  /**
   * The domains of which none may get all copies for lack of space: racks, or else machines. There
   * must be three, of which two keep data. With only two there is no quorum to protect, and a small
   * second machine must not stop the writes of the first. Null if there are no such domains, or if
   * each has one brick, so that counting copies is enough.
   */
  readonly strictOf: DomainOf | null;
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
  // A machine is in one rack: that of its oldest brick which names one.
  const named = members.filter(({ domain, status }) => domain && status !== "failed").reverse();
  const racks = new Map(named.map((brick) => [machine(brick), brick.domain]));
  const rack = (brick: BrickRecord) => {
    const name = racks.get(machine(brick)) ?? brick.domain;
    return name === "" ? machine(brick) : `domain ${name}`;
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
  const count = countOf(lasting, of);
  const tiers = isShared ? [{ of, count }] : [];
  const machines = { of: levels[1], count: countOf(lasting, levels[1]) };
  if (count < machines.count && machines.count < lasting.length) tiers.push(machines);
  const present = members.filter(
    (brick) => !["failed", "joining"].includes(brick.status) || hasTimedOut(brick),
  );
  const dataBricks = present.filter(({ spare }) => !spare);
  const strict = levels.find((it) => countOf(present, it) > 2 && countOf(lasting, it) > 1);
  const strictOf = strict && countOf(dataBricks, strict) < dataBricks.length ? strict : null;
  return { levels, of, count, isShared, tiers, strictOf };
}

/** The domains that each take one of so many copies: machines, if there are too few racks. */
export function domainsFor(state: ClusterState, copies: number): DomainOf {
  const { of, tiers } = domainsOf(state);
  return tiers.find(({ count }) => count >= copies)?.of ?? of;
}

/** Whether the brick is a long-term data holder: up or temporarily down, and not a spare. */
export function isLasting({ status, spare }: BrickRecord): boolean {
  return (status === "up" || status === "down") && !spare;
}

/**
 * Whether the brick counts as lost because it stayed down. Only an operator may weaken what writes
 * get, so they need as many bricks and failure domains as before, until the brick is removed.
 */
export function hasTimedOut({ status, rebuildSinceMs }: BrickRecord): boolean {
  return status === "failed" && rebuildSinceMs !== undefined;
}

/** A brick's domain key. A brick without a named domain gets a unique key, starting with NUL. */
export function failureDomain(number: BrickNumber, domain: string): string {
  return domain === "" ? `\0${number}` : domain;
}

/**
 * Goes round the failure domains: the first item of each, then the second of each, and so on. It
 * otherwise keeps the order. The items in `kept` count as taken already.
 */
function distinctDomainsFirst<T>(
  order: readonly T[],
  domainOf: (item: T) => string,
  kept: readonly T[] = [],
): T[] {
  const counts = new Map<string, number>();
  const rounds: T[][] = [];
  for (const domain of kept.map(domainOf)) counts.set(domain, (counts.get(domain) ?? 0) + 1);
  for (const item of order) {
    const domain = domainOf(item);
    const round = counts.get(domain) ?? 0;
    counts.set(domain, round + 1);
    while (rounds.length <= round) rounds.push([]);
    rounds[round]!.push(item);
  }
  return ([] as T[]).concat(...rounds);
}

/** Like `distinctDomainsFirst`. With `machineOf`, no machine comes twice before all have come. */
export function apartFirst<T>(
  order: readonly T[],
  domainOf: (item: T) => string,
  machineOf: ((item: T) => string) | undefined,
  kept: readonly T[] = [],
): T[] {
  // The first pass keeps a machine's second brick from taking the turn of its rack.
  const passes = machineOf === undefined ? [domainOf] : [machineOf, domainOf, machineOf];
  return passes.reduce((items, of) => distinctDomainsFirst(items, of, kept), order as T[]);
}

/** Stably reorders the bricks so that those in failure domains without a copy come first. */
export function spreadOverDomains(
  state: ClusterState,
  kept: readonly BrickNumber[],
  order: readonly BrickNumber[],
): BrickNumber[] {
  const { of, tiers } = domainsOf(state);
  return apartFirst(order, of, tiers[1]?.of, kept);
}

/** The number of failure domains that the bricks are in. */
export function domainCount(
  state: ClusterState,
  bricks: readonly BrickNumber[],
  of = domainsOf(state).of,
): number {
  return new Set(bricks.map(of)).size;
}

/** Whether the copies would span fewer racks or machines `after` a move than `before`. */
export function isCloser(
  state: ClusterState,
  before: readonly BrickNumber[],
  after: readonly BrickNumber[],
): boolean {
  return domainsOf(state).tiers.some(
    ({ of }) => domainCount(state, after, of) < domainCount(state, before, of),
  );
}

/**
 * Whether `holders` span fewer than two of the domains of `strictOf`, although the `available`
 * bricks span two. Writes are refused rather than accept that, and drains and raises wait.
 */
export function lacksSecondDomain(
  state: ClusterState,
  holders: readonly BrickNumber[],
  copies: number,
  available: readonly BrickNumber[],
): boolean {
  const of = domainsOf(state).strictOf;
  if (of === null || copies < 2) return false;
  const areApart = (bricks: readonly BrickNumber[]) =>
    bricks.some((brick) => of(brick) !== of(bricks[0]!));
  return !areApart(holders) && areApart(available);
}

/** Whether `some` of `all` bricks are too few for the copies, or lack a second failure domain. */
export function areTooFew(
  state: ClusterState,
  some: readonly BrickRecord[],
  copies: number,
  all: readonly BrickRecord[],
): boolean {
  return (
    some.length < Math.min(copies, all.length) ||
    lacksSecondDomain(state, numbersOf(some), copies, numbersOf(all))
  );
}

export function numbersOf(bricks: readonly BrickRecord[]): BrickNumber[] {
  return bricks.map(({ number }) => number);
}

/** Whether the bricks that hold the copies span fewer racks or machines than they could. */
export function areTogether(
  state: ClusterState,
  holders: readonly BrickNumber[],
  copies: number,
): boolean {
  return crowdedTiers(state, holders, copies).length > 0;
}

function crowdedTiers(state: ClusterState, holders: readonly BrickNumber[], copies: number) {
  return domainsOf(state).tiers.filter(
    ({ of, count }) => domainCount(state, holders, of) < Math.min(copies, count),
  );
}

/** The `bricks` that would part copies which `areTogether`: by rack, or else by machine. */
export function inOtherDomains(
  state: ClusterState,
  holders: readonly BrickNumber[],
  copies: number,
  bricks: readonly BrickNumber[],
): BrickNumber[] {
  for (const { of } of crowdedTiers(state, holders, copies)) {
    const apart = bricks.filter((brick) => !holders.some((holder) => of(holder) === of(brick)));
    if (apart.length > 0) return apart;
  }
  return [];
}
