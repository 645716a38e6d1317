import { assert } from "../../assert.ts";
import type { BrickNumber } from "../../sizes.ts";
import { type BrickRecord, brickOf, type ClusterState, usedShareOf } from "../cluster-state.ts";
import {
  freeBytesOf,
  isOutOfSpace,
  mayTake,
  paceOf,
  writableBytesOf,
} from "../space/brick-space.ts";
import { byClassRank, classRankOf, classUsedShare, type Wanted } from "./device-classes.ts";
import {
  apartFirst,
  type DomainOf,
  domainsFor,
  domainsOf,
  failureDomain,
  isLasting,
  spreadOverDomains,
} from "./failure-domain.ts";
import { fillWeights } from "./fill-weights.ts";
import { areSiblings } from "./machines.ts";

export { isLasting };

/**
 * Thresholds for avoiding a brick that is fuller than the rest. Its utilisation must exceed
 * `least`, below which imbalance does no harm, and exceed that of its device class by `above`.
 */
export interface Crowd {
  readonly least: number;
  readonly above: number;
  /** Caps `above` at this fraction of the cluster's free share. */
  readonly aboveFree?: number;
}
/** A brick this full stops taking a local copy of everything that its own gateway writes. */
const crowdedGateway: Crowd = { least: 1 / 2, above: 1 / 8, aboveFree: 1 / 8 };
/** The same, compared with the bricks of its own failure domain; see `isAheadInLargeDomain`. */
const crowdedInDomain: Crowd = { least: 0, above: 1 / 32 };

/** What is assumed when a chunk's volume is unknown. */
const usual: Wanted = { copies: 2 };

/** The bricks of one chunk are among this many neighbours on the ring; see `orderNear`. */
export const windowBricks = 16;

interface Candidate {
  readonly number: BrickNumber;
  readonly weight: number;
  /** The brick's failure domain. */
  readonly domain: string;
  /** The brick sorts after all others, whatever the key. */
  readonly last: boolean;
  /** A lower `classRankOf` sorts first, whatever the key. Failure domains matter more. */
  readonly rank: number;
  /** The brick sorts before all others of its rank, whatever the key. */
  readonly first: boolean;
  readonly seed: number;
  score: number;
}

/**
 * Weighted rendezvous hashing. A brick's score for a key does not depend on the other bricks, so a
 * brick that comes or goes moves only its own share. The score is -weight / ln(u), where u in (0,
 * 1) is a hash of key and brick: a brick then comes first in proportion to its weight.
 */
export class Placement {
  /** Its bricks, in no particular order. */
  readonly bricks: readonly BrickNumber[];
  readonly #candidates: Candidate[];
  readonly #ring: readonly Candidate[];
  readonly #domainCount: number;
  /** Whether the key alone does not decide the order. */
  readonly #isRanked: boolean;
  readonly #machineOf: ((candidate: Candidate) => string) | undefined;

  constructor(
    bricks: readonly {
      number: BrickNumber;
      weight: number;
      domain: string;
      last?: boolean;
      rank?: number;
    }[],
    first: BrickNumber | null = null,
    machineOf?: DomainOf,
  ) {
    this.#machineOf = machineOf && (({ number }) => machineOf(number));
    this.#candidates = bricks.map(({ number, weight, domain, last = false, rank = 0 }) => {
      assert(weight > 0);
      const seed = Math.imul(number, 0x9e3779b1) >>> 0;
      const known = { number, weight, domain: failureDomain(number, domain), seed };
      return { ...known, last, rank, first: number === first, score: 0 };
    });
    this.#ring = this.#candidates.toSorted((a, b) => ringPlaceOf(a.number) - ringPlaceOf(b.number));
    this.bricks = this.#ring.map(numberOf);
    this.#domainCount = new Set(this.#candidates.map(domainOf)).size;
    this.#isRanked = this.#candidates.some(({ last, rank }) => last || rank > 0);
  }

  get size(): number {
    return this.#candidates.length;
  }

  /** Its bricks except these, in no particular order. */
  without(bricks: readonly BrickNumber[]): BrickNumber[] {
    return this.bricks.filter((number) => !bricks.includes(number));
  }

  /**
   * All bricks in the order in which they should hold this key: one of each failure domain first,
   * then a second of each. The same bricks give the same order on every machine.
   */
  order(key: Buffer): BrickNumber[] {
    this.#score(key);
    return this.#spread(this.#candidates.sort(this.#isRanked ? compareAll : compareScores));
  }

  /**
   * The order for storing a chunk. If any two bricks could share chunks, the loss of any two would
   * hit every large volume (Cidon et al., "Copysets", USENIX ATC 2013). So the bricks form a ring,
   * and a *window* of neighbours goes first. It begins at the earliest of the chunk's `holders`, or
   * else at the key's first brick. The others follow in the order of the ring.
   */
  orderNear(key: Buffer, holders: readonly BrickNumber[] = []): BrickNumber[] {
    if (this.size <= windowBricks) return this.order(key);
    this.#score(key);
    const best = this.#ring.reduce((a, b) => (compareAll(a, b) < 0 ? a : b));
    const place = earliestPlace(holders) ?? ringPlaceOf(best.number);
    const start = this.#ring.findIndex(({ number }) => ringPlaceOf(number) >= place);
    const ring =
      start < 0 ? this.#ring : [...this.#ring.slice(start), ...this.#ring.slice(0, start)];
    const window = ring.filter(({ first }, at) => first || at < windowBricks).sort(compareScores);
    const beyond = ring.filter(({ first }, at) => !first && at >= windowBricks);
    return this.#spread([...window, ...beyond].sort(compareRanks));
  }

  #score(key: Buffer): void {
    const first = key.readUInt32BE(0);
    const second = key.readUInt32BE(4);
    for (const candidate of this.#candidates) {
      candidate.score = scoreOf(unitOf(first, second, candidate), candidate);
    }
  }

  #spread(candidates: readonly Candidate[]): BrickNumber[] {
    if (this.#domainCount === candidates.length) return candidates.map(numberOf);
    const apart = apartFirst(candidates, domainOf, this.#machineOf);
    return (this.#isRanked ? apart.sort(compareLastOnly) : apart).map(numberOf);
  }

  /** The first `count` bricks of `order`. Among hundreds of bricks this avoids most of the work. */
  firstOfOrder(key: Buffer, count: number): BrickNumber[] {
    if (this.#isRanked || this.#domainCount < this.size) return this.order(key).slice(0, count);
    const first = key.readUInt32BE(0);
    const second = key.readUInt32BE(4);
    const best: Candidate[] = [];
    let scoreMin = 0;
    for (const candidate of this.#candidates) {
      const unit = unitOf(first, second, candidate);
      // No score exceeds weight / (1 - u), so most bricks are ruled out without a logarithm.
      if (candidate.weight < scoreMin * (1 - unit) && !candidate.first) continue;
      candidate.score = scoreOf(unit, candidate);
      let at = best.length;
      for (; at > 0 && compareScores(candidate, best[at - 1]!) < 0; at -= 1) {
        best[at] = best[at - 1]!;
      }
      best[at] = candidate;
      if (best.length > count) best.pop();
      scoreMin = best[count - 1]?.score ?? 0;
    }
    return best.map(numberOf);
  }
}

/**
 * The placement for copies made by repair: bricks that are up and not full, draining or spare. The
 * brick `first` is preferred if it qualifies.
 */
export function repairPlacement(
  state: ClusterState,
  wanted: Wanted,
  first: BrickNumber | null = null,
): Placement {
  return cached(state, `repair ${first}`, wanted, () =>
    placementOf(state, wanted, {
      eligible: takesNew,
      spaceOf: freeBytesOf,
      comesLast: isBypassed,
      first,
    }),
  );
}

/** Whether the brick's copies count. Those of a brick that is down do, until its rebuild begins. */
export function stays(state: ClusterState, number: BrickNumber): boolean {
  const brick = brickOf(state, number);
  return brick !== undefined && brick.status !== "draining" && isExpected(brick);
}

/** Whether the brick accepts new data: it is up, and not full, draining or a spare. */
export function takesNew(brick: BrickRecord): boolean {
  return brick.status === "up" && canTake(brick);
}

/** Whether the brick takes data that can wait or go elsewhere, as coding and rebalancing do. */
export function isOpenForUpkeep(brick: BrickRecord): boolean {
  return takesNew(brick) && !isBypassed(brick);
}

/**
 * Chooses one of the bricks by a hash of at least 8 bytes, a preferred one if there is any.
 * The choice lasts while other bricks come and go. Null if there is no brick.
 */
export function chooseBrick(
  bricks: readonly BrickRecord[],
  key: Buffer,
  isPreferred: (brick: BrickRecord) => boolean,
): BrickNumber | null {
  const among = bricks.some(isPreferred) ? bricks.filter(isPreferred) : bricks;
  const equal = among.map(({ number }) => ({ number, weight: 1, domain: "" }));
  return new Placement(equal).order(key)[0] ?? null;
}

function isBypassed(brick: BrickRecord): boolean {
  return brick.isBypassed === true;
}

function canTake(brick: BrickRecord): boolean {
  return brick.reachable && !brick.spare && mayTake(brick, "new");
}

/**
 * Where a write may go: like `repairPlacement`, plus draining bricks if there are too few others.
 * The write then has all its copies, and repair moves them later.
 */
export function writePlacement(
  state: ClusterState,
  wanted: Wanted,
  first: BrickNumber | null = null,
): Placement {
  const isDraining = ({ status }: BrickRecord) => status === "draining";
  return cached(state, `write ${first}`, wanted, () =>
    placementOf(state, wanted, {
      eligible: (brick) => takesNew(brick) || (isDraining(brick) && canTake(brick)),
      spaceOf: writableBytesOf,
      comesLast: (brick) => isDraining(brick) || isBypassed(brick),
      first,
    }),
  );
}

/**
 * Like `writePlacement`, but the gateway's own brick takes the first copy unless it is too full.
 * The gateway can then read locally, and equal keys still lead to the same other bricks.
 */
export function localCopyPlacement(
  state: ClusterState,
  wanted: Wanted,
  gateway: BrickNumber,
): Placement {
  return cached(state, `local copy ${gateway}`, wanted, () => {
    const brick = brickOf(state, gateway);
    const isFirst = brick !== undefined && takesLocalCopies(state, brick, wanted.copies);
    return writePlacement(state, wanted, isFirst ? gateway : null);
  });
}

/**
 * The brick for a chunk's local copy. Those on the gateway's machine that suit it best share them
 * by free space. If several classes suit alike, the gateway's own goes first.
 */
export function localBrickFor(
  state: ClusterState,
  wanted: Wanted,
  gateway: BrickNumber,
  key: Buffer,
): BrickNumber {
  const siblings = cached(state, `siblings ${gateway}`, wanted, () =>
    placementOf(
      state,
      { ...wanted, copies: 1 },
      {
        eligible: (brick) =>
          areSiblings(state, gateway, brick.number) &&
          !isBypassed(brick) &&
          takesLocalCopies(state, brick, wanted.copies),
        spaceOf: writableBytesOf,
        rankOf: (brick) =>
          2 * classRankOf(state, wanted.deviceClass, brick.number) +
          Number(brick.deviceClass !== brickOf(state, gateway)?.deviceClass),
      },
    ),
  );
  return (siblings.size > 1 ? siblings.order(key) : siblings.bricks)[0] ?? gateway;
}

/** A brick that is short of space does not: it could be full before its next report. */
function takesLocalCopies(state: ClusterState, brick: BrickRecord, copies: number): boolean {
  return (
    takesNew(brick) &&
    paceOf(brick) === "free" &&
    !isCrowded(brick, classUsedShare(state, brick), crowdedGateway) &&
    !isAheadInLargeDomain(state, brick, copies)
  );
}

/**
 * A failure domain with more than its part of the capacity may take several copies of a chunk once
 * others are full. That needs space on several of its bricks, so they must fill evenly.
 */
function isAheadInLargeDomain(state: ClusterState, brick: BrickRecord, copies: number): boolean {
  const { of } = domainsOf(state);
  const all = Object.values(state.bricks).filter(isLasting);
  const beside = all.filter(({ number }) => of(number) === of(brick.number));
  if (beside.length === all.length || !isLargeDomain(beside, all, copies)) return false;
  const alike = beside.filter(({ deviceClass }) => deviceClass === brick.deviceClass);
  return isCrowded(brick, usedShareOf(alike), crowdedInDomain);
}

/** Whether a failure domain has more capacity than one copy of all data can fill. */
export function isLargeDomain(domain: BrickRecord[], all: BrickRecord[], copies: number): boolean {
  const sumOf = (bricks: BrickRecord[]) => bricks.map(capacityBytes).reduce((a, b) => a + b, 0);
  return copies * sumOf(domain) > sumOf(all);
}

/** The placement for a chunk that may use reserved space. Full bricks are the last choice. */
export function reservePlacement(state: ClusterState, wanted: Wanted): Placement {
  return cached(state, "reserve", wanted, () =>
    placementOf(state, wanted, {
      eligible: ({ status, reachable, spare }) => status === "up" && reachable && !spare,
      spaceOf: writableBytesOf,
      comesLast: (brick) => brick.full || isBypassed(brick),
    }),
  );
}

/**
 * The brick order for data that replaces a chunk: bricks with pinned copies, then bricks with space
 * (which relieves full ones), then full bricks with the old chunk, then other full bricks.
 */
export function replacingOrder(
  state: ClusterState,
  wanted: Wanted,
  { key, holders }: { readonly key: Buffer; readonly holders: readonly BrickNumber[] },
  pins: readonly BrickNumber[] = [],
): BrickNumber[] {
  const rankOf = (brick: BrickNumber) =>
    brickOf(state, brick)!.full ? (holders.includes(brick) ? 1 : 2) : 0;
  const all = reservePlacement(state, wanted).orderNear(key, holders);
  const others = all.filter((brick) => !pins.includes(brick));
  others.sort((a, b) => rankOf(a) - rankOf(b));
  return [...pins, ...bypassedLast(state, spreadOverDomains(state, pins, others))];
}

/** Keeps the order, except that bypassed bricks become the last resort (bypass.ts). */
function bypassedLast(state: ClusterState, order: readonly BrickNumber[]): BrickNumber[] {
  const rankOf = (brick: BrickNumber) => (brickOf(state, brick)?.isBypassed ? 1 : 0);
  return order.toSorted((a, b) => rankOf(a) - rankOf(b));
}

/** The bricks near an old chunk's holders that take new data: by class, then the emptiest first. */
export function emptiestOrder(
  state: ClusterState,
  wanted: Wanted,
  { key, holders }: { readonly key: Buffer; readonly holders: readonly BrickNumber[] },
  spaceOf: (brick: BrickRecord) => number,
): BrickNumber[] {
  const near = repairPlacement(state, wanted).orderNear(key, holders).slice(0, windowBricks);
  const spaces = new Map(near.map((brick) => [brick, spaceOf(brickOf(state, brick)!)]));
  near.sort((a, b) => spaces.get(b)! - spaces.get(a)!);
  return bypassedLast(state, byClassRank(state, wanted.deviceClass, near));
}

/**
 * Where chunks belong in the long run. Only the capacities decide, so rebalancing never moves a
 * copy back. Class ranks would not do: they change as the bricks fill.
 */
export function lastingPlacement(state: ClusterState, copies: number): Placement {
  const rule = { eligible: isLasting, spaceOf: capacityBytes, rankOf: () => 0 };
  return cached(state, "lasting", { copies }, () => placementOf(state, { copies }, rule));
}

/** Where new fragments go. Within a class rank, only the capacities decide. */
export function fragmentPlacement(state: ClusterState, wanted: Wanted): Placement {
  return cached(state, "fragments", wanted, () =>
    placementOf(state, wanted, { eligible: isLasting, spaceOf: capacityBytes }),
  );
}

export function isCrowded(
  brick: BrickRecord,
  clusterShare: number,
  { least, above, aboveFree = 1 }: Crowd,
): boolean {
  // Tolerate less imbalance as the cluster fills up.
  const marginShare = Math.min(above, (1 - clusterShare) * aboveFree);
  const isAbove = usedShareOf([brick]) > Math.max(least, clusterShare + marginShare);
  return isAbove || isOutOfSpace(brick);
}

/**
 * Where a chunk may be found: on every brick that has not failed or been removed. The order does
 * not depend on how full the bricks are, since that changes after a chunk was stored.
 */
export function readPlacement(state: ClusterState): Placement {
  return cached(state, "read", usual, () =>
    placementOf(state, usual, { eligible: mayHoldChunks, spaceOf: capacityBytes, rankOf: () => 0 }),
  );
}

/** Whether the brick may still hold chunks, and so must be checked before declaring one lost. */
export function mayHoldChunks(brick: BrickRecord): boolean {
  return brick.status !== "failed" && brick.status !== "removed";
}

/** Whether the brick runs, or upkeep waits for its return instead of working around it. */
export function isExpected(brick: BrickRecord): boolean {
  return mayHoldChunks(brick) && brick.rebuildSinceMs === undefined;
}

function capacityBytes(brick: BrickRecord): number {
  return brick.capacityBytes;
}

/** Placements by rule, cached for each immutable table of bricks. */
const placements = new WeakMap<ClusterState["bricks"], Map<string, Placement>>();

function cached(
  { bricks }: ClusterState,
  kind: string,
  { copies, deviceClass }: Wanted,
  make: () => Placement,
): Placement {
  const rule = `${kind} ${copies} ${deviceClass}`;
  let known = placements.get(bricks);
  if (known === undefined) {
    known = new Map();
    placements.set(bricks, known);
  }
  let placement = known.get(rule);
  if (placement === undefined) {
    placement = make();
    known.set(rule, placement);
  }
  return placement;
}

interface PlacementRule {
  readonly eligible: (brick: BrickRecord) => boolean;
  readonly spaceOf: (brick: BrickRecord) => number;
  readonly comesLast?: (brick: BrickRecord) => boolean;
  /** Replaces `classRankOf`. */
  readonly rankOf?: (brick: BrickRecord) => number;
  readonly first?: BrickNumber | null;
}

function placementOf(
  state: ClusterState,
  { copies, deviceClass }: Wanted,
  { eligible, spaceOf, comesLast = () => false, rankOf, first = null }: PlacementRule,
): Placement {
  const bricks = Object.values(state.bricks)
    .filter(eligible)
    .map((brick) => {
      const last = comesLast(brick);
      // Bricks that come last are a fallback, so their space does not count in the weights.
      const bytes = last ? 0 : spaceOf(brick);
      const domain = domainsFor(state, copies)(brick.number);
      const rank = rankOf?.(brick) ?? classRankOf(state, deviceClass, brick.number);
      return { number: brick.number, domain, bytes, last, rank };
    });
  const ranks = [...Map.groupBy(bricks, ({ rank }) => rank).values()];
  const weights = new Map(ranks.flatMap((alike) => [...fillWeights(alike, copies)]));
  const { of, tiers } = domainsOf(state);
  return new Placement(
    bricks.map((brick) => ({
      ...brick,
      domain: of(brick.number),
      weight: weights.get(brick.number)!,
    })),
    first,
    tiers[1]?.of,
  );
}

/** A hash, so that neighbours on the ring are not the bricks of one machine or rack. */
function ringPlaceOf(number: BrickNumber): number {
  return mix32(number);
}

/** The place on the ring at which the shortest arc with all these bricks begins. */
function earliestPlace(bricks: readonly BrickNumber[]): number | undefined {
  const places = bricks.filter((number) => number !== 0).map(ringPlaceOf);
  const arcFrom = (start: number) => Math.max(...places.map((place) => (place - start) >>> 0));
  return places.toSorted((a, b) => arcFrom(a) - arcFrom(b))[0];
}

function unitOf(first: number, second: number, { seed }: Candidate): number {
  // Two rounds of the murmur3 finaliser over key and brick: 32 well-mixed bits.
  const mixed = mix32(mix32(first ^ seed) ^ second);
  return (mixed + 0.5) / 2 ** 32;
}

function scoreOf(unit: number, { first, weight }: Candidate): number {
  return first ? Number.POSITIVE_INFINITY : -weight / Math.log(unit);
}

function mix32(word: number): number {
  let mixed = Math.imul(word ^ (word >>> 16), 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return (mixed ^ (mixed >>> 16)) >>> 0;
}

function compareScores(a: Candidate, b: Candidate): number {
  return b.score - a.score || a.number - b.number;
}

function compareAll(a: Candidate, b: Candidate): number {
  return compareRanks(a, b) || compareScores(a, b);
}

function compareRanks(a: Candidate, b: Candidate): number {
  return compareLastOnly(a, b) || a.rank - b.rank;
}

/** Needs a stable sort, which keeps the order within each of the two groups. */
function compareLastOnly(a: Candidate, b: Candidate): number {
  return Number(a.last) - Number(b.last);
}

function domainOf({ domain }: Candidate): string {
  return domain;
}

function numberOf({ number }: Candidate): BrickNumber {
  return number;
}
