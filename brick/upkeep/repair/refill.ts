import { brickOf, type ClusterState, isReachable } from "../../cluster/cluster-state.ts";
import { isSteady } from "../../cluster/epochs.ts";
import { isRefilling } from "../../cluster/losses.ts";
import { mayHoldChunks } from "../../cluster/placement/placement.ts";
import type { BrickNumber } from "../../sizes.ts";

/**
 * A brick started from an older copy of its folder does not know which chunks it lacks. GC marks
 * reveal them, and the brick then fetches them (heal.ts). The heal queue is bounded, so the brick
 * keeps requesting GC epochs until one finds nothing missing.
 */
export class Refill {
  readonly #self: BrickNumber;
  /** The GC epoch being waited for, and the count of missing chunks found before it began. */
  #round: { readonly epoch: number; readonly notedCount: number } | null = null;

  constructor(self: BrickNumber) {
    this.#self = self;
  }

  /** Returns the GC epoch to request, "done" if no chunk is missing, or null to keep waiting. */
  update(
    state: ClusterState,
    heal: { notedCount: number; queuedCount: number },
  ): number | "done" | null {
    if (!isRefilling(brickOf(state, this.#self))) return null;
    const holders = Object.values(state.bricks).filter(mayHoldChunks);
    const round = this.#round;
    if (round !== null) {
      if (state.gc.marked < round.epoch) return round.epoch;
      // GC marking reveals all missing chunks only if every brick was up throughout the epoch.
      const wereAllAsked = holders.every(
        ({ number }) => isSteady(state, number) && state.gc.steady[number]!.since <= round.epoch,
      );
      if (wereAllAsked && heal.notedCount === round.notedCount) return "done";
    }
    // A full brick cannot fetch its queued chunks. Other bricks get them after the next GC marking.
    const isIdle = heal.queuedCount === 0 || brickOf(state, this.#self)!.full;
    const mayBegin = isIdle && holders.every((brick) => isReachable(brick));
    this.#round = mayBegin ? { epoch: state.gcEpoch + 1, notedCount: heal.notedCount } : null;
    return this.#round?.epoch ?? null;
  }
}
