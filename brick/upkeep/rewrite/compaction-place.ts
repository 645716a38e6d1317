import type { BrickRecord, ClusterState } from "../../cluster/cluster-state.ts";
import type { ClusterDebt } from "../../cluster/placement/debt.ts";
import { byClassRank, type Wanted } from "../../cluster/placement/device-classes.ts";
import { shareMachine } from "../../cluster/placement/machines.ts";
import {
  emptiestOrder,
  localBrickFor,
  localCopyPlacement,
  repairPlacement,
} from "../../cluster/placement/placement.ts";
import type { BrickNumber } from "../../sizes.ts";
import { type CompactionPlan, hasSlack } from "./compaction-plan.ts";

/**
 * A grain that is compacted where it lies costs the network only its small writes. So its copies
 * stay, and one of them belongs on the gateway's machine. But compaction is also what evens out the
 * space of used bricks. So bricks are ranked by their free share, and those two kinds get a lead.
 * The device class comes before all that, which carries small writes from flash to spinning disks.
 */

/**
 * A holder's lead, as a share of its capacity, is drawn from this range. So the more another brick
 * has free, the more copies move there, and late reports of space cause no swings.
 */
const holderLeadMin = 1 / 64;
const holderLeadMax = 1 / 8;
const gatewayLead = 1 / 64;

export interface Placing {
  readonly state: ClusterState;
  readonly debt: ClusterDebt;
  readonly wanted: Wanted;
  /** The brick that serves the grain's volume, if one does. */
  readonly gateway: BrickNumber | undefined;
  /** No host waits for the compaction, so it may bring a copy to the gateway at any cost. */
  readonly isIdle: boolean;
  /** A random number from 0 to 1. */
  readonly chance: number;
}

/** The bricks that should hold the plan's new chunks, the best first. */
export function compactionOrder(plan: CompactionPlan, placing: Placing): BrickNumber[] {
  const { state, debt, wanted, gateway, isIdle, chance } = placing;
  const [main] = plan.sources.toSorted((a, b) => b.chunkSectors - a.chunkSectors);
  if (main === undefined) return [];
  if (plan.takesSpace) {
    const rankOf = (brick: BrickNumber) => (hasSlack(state.bricks[brick]!) ? 0 : 1);
    const near = repairPlacement(state, wanted).orderNear(main.key, main.holders);
    return near.toSorted((a, b) => rankOf(a) - rankOf(b));
  }
  const isLocal = (brick: BrickNumber) =>
    gateway !== undefined && shareMachine(state, brick, gateway);
  const offered = gateway === undefined ? [] : [localBrickFor(state, wanted, gateway, main.key)];
  const [local] = byClassRank(state, wanted.deviceClass, [
    ...main.holders.filter(isLocal),
    ...offered,
  ]);
  const holderLead = holderLeadMin + chance * (holderLeadMax - holderLeadMin);
  const rankOf = (brick: BrickRecord) =>
    debt.freeShareOf(brick) +
    (main.holders.includes(brick.number) ? holderLead : 0) +
    (brick.number === local ? gatewayLead : 0);
  const order = emptiestOrder(state, wanted, main, rankOf);
  if (!isIdle || local === undefined) return order;
  const [first] = localCopyPlacement(state, wanted, local).orderNear(main.key);
  return first === local ? [...new Set([local, ...order])] : order;
}
