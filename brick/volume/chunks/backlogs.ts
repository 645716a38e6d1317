import { brickOf, type ClusterState, usedShareOf } from "../../cluster/cluster-state.ts";
import { areTogether } from "../../cluster/placement/failure-domain.ts";
import { areSiblings } from "../../cluster/placement/machines.ts";
import { isOpenForUpkeep, windowBricks } from "../../cluster/placement/placement.ts";
import { paceOf } from "../../cluster/space/brick-space.ts";
import { type BrickNumber, MiB } from "../../sizes.ts";

/**
 * Keys spread chunks evenly only in the long run. Meanwhile most of a host's writes queue at a few
 * bricks, or at a slower one, and the other disks idle. So a brick with a long backlog passes its
 * turn to one with a short backlog. That is rare enough for equal chunks to meet, as a rule.
 */

/** Two full commits: the disk has work in any case. */
const longBytesMin = 8 * MiB;
/** Space comes before speed. The brick that stands in may be fuller by this share at most. */
const fullerShareMax = 1 / 32;

/** The bytes of this gateway's puts that each brick has yet to answer. */
export class Backlogs {
  readonly #self: BrickNumber;
  readonly #bytes = new Map<BrickNumber, number>();

  constructor(self: BrickNumber) {
    this.#self = self;
  }

  add(brick: BrickNumber, bytes: number): void {
    this.#bytes.set(brick, this.#of(brick) + bytes);
  }

  /** The order of a chunk's bricks, after those with long backlogs have changed places. */
  relieve(state: ClusterState, order: readonly BrickNumber[], copies: number) {
    let relieved = order;
    for (let at = 0; at < Math.min(copies, order.length); at += 1) {
      const busy = order[at]!;
      if (this.#of(busy) < longBytesMin) continue;
      const holders = relieved.slice(0, copies);
      const other = relieved
        .slice(copies, windowBricks)
        .find(
          (brick) =>
            this.#mayStandIn(state, brick, busy) &&
            !areTogether(state, holders.with(at, brick), copies),
        );
      if (other !== undefined)
        relieved = relieved.with(relieved.indexOf(other), busy).with(at, other);
    }
    return relieved;
  }

  #mayStandIn(state: ClusterState, number: BrickNumber, busyNumber: BrickNumber): boolean {
    // `LocalCopyPolicy` decides about the gateway's own disks.
    if (areSiblings(state, this.#self, number)) return false;
    const [brick, busy] = [brickOf(state, number)!, brickOf(state, busyNumber)!];
    return (
      2 * this.#of(number) <= this.#of(busyNumber) &&
      brick.deviceClass === busy.deviceClass &&
      isOpenForUpkeep(brick) &&
      paceOf(brick) === "free" &&
      usedShareOf([brick]) <= usedShareOf([busy]) + fullerShareMax
    );
  }

  #of(brick: BrickNumber): number {
    return this.#bytes.get(brick) ?? 0;
  }
}
