import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { mixOf } from "../../../brick/cluster/placement/device-classes.ts";
import { closedBricks } from "../../../brick/cluster/placement/fair-share.ts";
import type { BrickNode } from "../../../control/node/brick-node.ts";

/** A brick's counters begin at zero with each boot. These totals cover all boots of all bricks. */

const counters = {
  copied: ({ repair }: BrickNode) => repair.counters.repairBytes + repair.counters.rebalanceBytes,
  /** The part of `copied` that made missing copies, and did not only move them. */
  repaired: ({ repair }: BrickNode) => repair.counters.repairBytes,
  fetched: ({ repair }: BrickNode) => repair.counters.pinBytes,
  reclassed: ({ repair }: BrickNode) => repair.counters.classBytes,
  transferred: ({ map }: BrickNode) => map.counters.transferBytes,
};
type Counter = keyof typeof counters;

export class CopyTotals {
  /** True if a rebalancing has ever begun for a brick that a pin or its class had filled. */
  everRelieved = false;
  /** True if the rebuild of an absent brick has ever begun, as it does when a disk fails. */
  everRebuilt = false;
  readonly #running: ReadonlyMap<unknown, BrickNode>;
  readonly #earlierBytes = { copied: 0, repaired: 0, fetched: 0, reclassed: 0, transferred: 0 };

  constructor(running: ReadonlyMap<unknown, BrickNode>) {
    this.#running = running;
  }

  bytes(name: Counter): number {
    const now = [...this.#running.values()].map(counters[name]);
    return now.reduce((sum, bytes) => sum + bytes, this.#earlierBytes[name]);
  }

  noteStop(node: BrickNode | undefined): void {
    if (node === undefined) return;
    for (const name of Object.keys(counters) as Counter[]) {
      this.#earlierBytes[name] += counters[name](node);
    }
  }

  /** Takes the cluster state before and after one command. */
  noteCommand(before: ClusterState, after: ClusterState): void {
    if (before.bricks === after.bricks) return;
    this.everRebuilt ||= Object.values(after.bricks).some((it) => it.rebuildSinceMs !== undefined);
    const startsRebalancing = Object.values(after.bricks).some(
      ({ number, rebalancing }) => rebalancing && before.bricks[number]?.rebalancing === false,
    );
    // Preferences fill bricks unevenly, and full ones are relieved when hosts need their space.
    this.everRelieved ||=
      startsRebalancing && mixOf(before).isMixed && closedBricks(before).length > 0;
    const endsPin = Object.values(before.volumes).some(
      ({ name, pin }) => pin !== undefined && after.volumes[name]?.pin !== pin,
    );
    this.everRelieved ||= startsRebalancing && endsPin;
  }
}
