import { brickOf, type ClusterState, isReachable } from "../../cluster/cluster-state.ts";
import { isSteady } from "../../cluster/epochs.ts";
import { isRefilling } from "../../cluster/losses.ts";
import { isExpected } from "../../cluster/placement/placement.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { Superblock } from "../../store/superblock.ts";
import { allKeys, type Heal } from "./heal.ts";

/** A GC epoch, and how many chunks had been found missing and been healed before it began. */
interface Round {
  readonly epoch: number;
  /** The bricks that must stay up throughout, even if they are declared lost meanwhile. */
  readonly bricks: readonly BrickNumber[];
  readonly notedCount: number;
  readonly healedCount: number;
  readonly droppedCount: number;
}

/**
 * A brick does not know which chunks it lacks if it starts from an older copy of its folder, with a
 * damaged log, or before it has healed earlier damage. Nor does it once its heal queue overflows.
 * GC marks reveal those chunks, and the brick then fetches them (heal.ts). It keeps requesting GC
 * epochs until one finds nothing that can be healed.
 *
 * The fragments of lost data are missing in every round, and may fill the queue each time. The
 * search then goes through the keys in parts that fit.
 */
export class Refill {
  readonly #self: BrickNumber;
  readonly #boot: number;
  #hasUnhealedDamage: boolean;
  #droppedCount = 0;
  #round: Round | null = null;

  constructor(superblock: Pick<Superblock, "brick" | "boot" | "hasUnhealedDamage">) {
    this.#self = superblock.brick;
    this.#boot = superblock.boot;
    this.#hasUnhealedDamage = superblock.hasUnhealedDamage;
  }

  /** True until a search has found what damage has cost, and what can be healed is healed. */
  get hasUnhealedDamage(): boolean {
    return this.#hasUnhealedDamage;
  }

  /** Returns the GC epoch to request, "done" if nothing is left to fetch, or null to wait. */
  update(state: ClusterState, heal: Heal): number | "done" | null {
    const { notedCount, droppedCount, queuedCount, counters } = heal;
    if (droppedCount > this.#droppedCount) this.#hasUnhealedDamage = true;
    this.#droppedCount = droppedCount;
    const brick = brickOf(state, this.#self);
    // A starting brick replays old states, whose epochs say nothing about what it has now.
    if (brick?.boot !== this.#boot || !isReachable(brick)) return null;
    if (!this.#hasUnhealedDamage && !isRefilling(brick)) {
      this.#round = null;
      return null;
    }
    const round = this.#round;
    if (round !== null && state.gc.marked < round.epoch) return round.epoch;
    // A full brick cannot fetch its queued chunks. Other bricks get them after the next GC marking.
    if (queuedCount > 0 && !brick.full) return null;
    const holders = Object.values(state.bricks).filter(isExpected);
    const bricks = holders.map(({ number }) => number);
    const healedCount = counters.healedChunks;
    if (round !== null) {
      // GC marking reveals all missing chunks only if every brick was up throughout the epoch.
      const wereAllAsked = [...round.bricks, ...bricks].every(
        (number) => isSteady(state, number) && state.gc.steady[number]!.since <= round.epoch,
      );
      const wasInVain = queuedCount === 0 && healedCount === round.healedCount;
      if (wereAllAsked && (notedCount === round.notedCount || wasInVain)) {
        const { from, to } = heal.sought;
        if (droppedCount > round.droppedCount) heal.sought = { from, to: (from + to) / 2 };
        else if (to < 1) heal.sought = { from: to, to: Math.min(1, to + 2 * (to - from)) };
        else {
          heal.sought = allKeys;
          this.#hasUnhealedDamage = false;
          return "done";
        }
      }
    }
    const mayBegin = holders.every((holder) => isReachable(holder));
    const counts = { notedCount, healedCount, droppedCount };
    this.#round = mayBegin ? { epoch: state.gcEpoch + 1, bricks, ...counts } : null;
    return this.#round?.epoch ?? null;
  }
}
