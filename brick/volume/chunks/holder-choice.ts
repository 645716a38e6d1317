import { isReachable } from "../../cluster/cluster-state.ts";
import { areSiblings, shareMachine } from "../../cluster/placement/machines.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { ChunkContext } from "./chunk-context.ts";
import type { ReadSource } from "./read-queues.ts";

/**
 * Chooses the holder to read from. The usual one is this brick, or else a sibling, or else one that
 * the key picks. A read leaves a usual holder that is busy for one that will answer clearly sooner.
 */

/** Leaving costs CPU time and other gateways' bandwidth, so it must cut the wait by this factor. */
const gainMin = 1.5;

/** A seek takes longer than a round trip, so far flash comes before a spinning sibling. */
const rank = { own: 0, sibling: 1, flash: 2, spinning: 3, other: 4, slow: 5, bypassed: 6 } as const;

/** The holder to ask for so many bytes, or null if none is reachable. `turn` breaks ties. */
export function chooseHolder(
  context: ChunkContext,
  holders: readonly BrickNumber[],
  { turn, bytes }: { readonly turn: number; readonly bytes: number },
): BrickNumber | null {
  const nowMs = context.platform.clock.nowMs();
  const { reads } = context.health;
  const { bricks } = context.state();
  const usual = usualHolder(context, holders, turn, nowMs);
  if (usual === undefined) return null;
  if (!reads.isBusy(usual, nowMs)) return usual;
  let chosen = usual;
  let waitMsMax = reads.waitMs(sourceOf(context, usual), bytes, nowMs) / gainMin;
  for (const brick of holders) {
    if (brick === usual || !isReachable(bricks[brick])) continue;
    const waitMs = reads.waitMs(sourceOf(context, brick), bytes, nowMs);
    if (waitMs >= waitMsMax || rankOf(context, brick, nowMs) > rank.other) continue;
    chosen = brick;
    waitMsMax = waitMs;
  }
  return chosen;
}

/** The reachable holder to ask while none is busy. */
function usualHolder(
  context: ChunkContext,
  holders: readonly BrickNumber[],
  turn: number,
  nowMs: number,
): BrickNumber | undefined {
  const { self } = context;
  const { bricks } = context.state();
  // Most reads end here, and sorting would cost each of them CPU time.
  const isOwn = holders.includes(self) && isReachable(bricks[self]);
  if (isOwn && rankOf(context, self, nowMs) === rank.own) return self;
  const order = holders.filter((brick) => isReachable(bricks[brick])).sort((a, b) => a - b);
  order.push(...order.splice(0, turn % order.length));
  return order.sort((a, b) => rankOf(context, a, nowMs) - rankOf(context, b, nowMs))[0];
}

/** All holders: `first`, then the others from the best to the worst. */
export function holdersFrom(
  context: ChunkContext,
  holders: readonly BrickNumber[],
  first: BrickNumber | null,
): BrickNumber[] {
  const nowMs = context.platform.clock.nowMs();
  const placeOf = (brick: BrickNumber) => (brick === first ? -1 : rankOf(context, brick, nowMs));
  return holders.toSorted((a, b) => placeOf(a) - placeOf(b));
}

export function sourceOf(context: ChunkContext, brick: BrickNumber): ReadSource {
  return { brick, isFar: !shareMachine(context.state(), context.self, brick) };
}

function rankOf(context: ChunkContext, brick: BrickNumber, nowMs: number): number {
  const state = context.state();
  if (state.bricks[brick]?.isBypassed) return rank.bypassed;
  if (context.health.isSlow(brick, nowMs)) return rank.slow;
  if (brick === context.self) return rank.own;
  const deviceClass = state.bricks[brick]?.deviceClass;
  if (!areSiblings(state, context.self, brick))
    return deviceClass === "ssd" ? rank.flash : rank.other;
  return deviceClass === "hdd" ? rank.spinning : rank.sibling;
}
