import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { failureDomain } from "../../brick/cluster/placement/failure-domain.ts";
import { Placement } from "../../brick/cluster/placement/placement.ts";
import type { BrickNumber } from "../../brick/sizes.ts";

/** A brick that may hold replicas. */
interface Holder {
  readonly number: BrickNumber;
  readonly weight: number;
  readonly domain: string;
}

/**
 * The preferred bricks for each shard when every brick is up. The shards of one family (a volume
 * and its clones) get the same bricks, and families are spread evenly over all bricks.
 */
export function shardOrders(
  { shards, shardSpan }: ClusterState,
  holders: readonly Holder[],
): (shard: number) => readonly BrickNumber[] {
  let orders: BrickNumber[][] | undefined;
  return (number) => {
    orders ??= familyOrders(holders, Math.ceil(shards.length / shardSpan));
    return orders[Math.floor(number / shardSpan)]!;
  };
}

/** The last result of `familyOrders`. It costs families × bricks, and its input rarely changes. */
let last = { input: "", orders: [] as BrickNumber[][] };

function familyOrders(holders: readonly Holder[], count: number): BrickNumber[][] {
  const input = JSON.stringify([count, holders]);
  if (last.input !== input) {
    const keys = Array.from({ length: count }, (_, at) => familyKey(at));
    last = { input, orders: balancedOrders(new Placement(holders), holders, keys) };
  }
  return last.orders;
}

/**
 * Ranks the bricks for each placement key, so that each brick's share of first and second ranks is
 * proportional to its weight. Lower ranks follow `placement`. Hashing alone is too uneven for so
 * few keys: some bricks would hold the backup replicas of several busy volumes, and others none.
 */
export function balancedOrders(
  placement: Placement,
  holders: readonly Holder[],
  keys: readonly Buffer[],
): BrickNumber[][] {
  const known = new Map(holders.map((holder) => [holder.number, holder]));
  const firstCounts = new Map<BrickNumber, number>();
  const secondCounts = new Map<BrickNumber, number>();
  const domainOf = (brick: BrickNumber) => failureDomain(brick, known.get(brick)!.domain);
  return keys.map((key) => {
    const order = placement.order(key);
    if (order.length < 2) return order;
    const first = pickLeastUsed(order, firstCounts, known);
    const others = order.filter((other) => other !== first);
    const apart = others.filter((other) => domainOf(other) !== domainOf(first));
    const second = pickLeastUsed(apart.length > 0 ? apart : others, secondCounts, known);
    return [first, second, ...others.filter((other) => other !== second)];
  });
}

/**
 * Picks the brick chosen least often relative to its weight, the lowest number on a tie. So
 * consecutive keys, which belong to volumes created together, get different bricks.
 */
function pickLeastUsed(
  from: readonly BrickNumber[],
  counts: Map<BrickNumber, number>,
  known: ReadonlyMap<BrickNumber, Holder>,
): BrickNumber {
  const shareWith = (brick: BrickNumber) =>
    ((counts.get(brick) ?? 0) + 1) / known.get(brick)!.weight;
  let best = from[0]!;
  for (const brick of from) {
    const more = shareWith(brick) - shareWith(best);
    if (more < 0 || (more === 0 && brick < best)) best = brick;
  }
  counts.set(best, (counts.get(best) ?? 0) + 1);
  return best;
}

/** The placement key of a volume family. A multiplicative hash scatters consecutive numbers. */
function familyKey(number: number): Buffer {
  const key = Buffer.alloc(8);
  key.writeUInt32BE(Math.imul(number + 1, 0x9e3779b1) >>> 0, 0);
  key.writeUInt32BE(number, 4);
  return key;
}
