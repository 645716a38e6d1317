import type { BrickNumber } from "../../sizes.ts";
import {
  type BrickRecord,
  brickOf,
  type ClusterState,
  isReachable,
  type VolumeRecord,
  volumeNamed,
} from "../cluster-state.ts";
import { domainsOf, isLasting } from "../placement/failure-domain.ts";
import { writableBytesOn } from "../placement/fill-weights.ts";
import { writePlacement } from "../placement/placement.ts";
import { canTakeWrite } from "../placement/redundancy.ts";
import { isClosedToHosts } from "../records/mirrors.ts";
import {
  freeBytesOf,
  hostsShare,
  isAnyBrickTight,
  mayTake,
  reserveBytesOf,
  slackShareOf,
  usedStepShare,
} from "./brick-space.ts";

/**
 * Work that nobody waits for must not stop the hosts. A rebuild that filled the surviving bricks
 * would turn the loss of one machine into write errors. So background work leaves the last tenth of
 * each brick to hosts, and waits for space there. This file has that rule for each way in which
 * such work stores data, and its exceptions (docs/internals/space.md).
 */

/** Why background work stops before the bricks are full. */
export const hostsSpaceText = `the last ${100 * hostsShare} % of a brick are left to hosts`;

/** Whether the target has space for a missing copy of a chunk that is on the `holders`. */
export function mayRepairOn(
  state: ClusterState,
  target: BrickNumber,
  holders: readonly BrickNumber[],
): boolean {
  return mayTake(brickOf(state, target), "repair") || isCatchingUp(state, target, holders);
}

/**
 * A copy that a write has missed, because a machine was down, takes only the space that the write
 * itself would have taken. Without it, a nearly full cluster could not recover from a reboot. That
 * does not hold for a rebuild or a drain, nor for a failure domain that is too small for the data.
 */
export function isCatchingUp(
  state: ClusterState,
  target: BrickNumber,
  holders: readonly BrickNumber[],
): boolean {
  let domains = knownDomains.get(state.bricks);
  if (domains === undefined) {
    domains = settledDomains(state);
    knownDomains.set(state.bricks, domains);
  }
  const usableBytes = domains.get(target)?.usableBytes;
  if (usableBytes === undefined) return false;
  return holders.every((holder) => (domains.get(holder)?.usedBytes ?? 0) <= usableBytes);
}

type DomainSpaces = ReadonlyMap<BrickNumber, { usedBytes: number; usableBytes: number }>;

/** Cached by the state's immutable `bricks` table, because every chunk of a scan may need it. */
const knownDomains = new WeakMap<ClusterState["bricks"], DomainSpaces>();

/** The space of each brick's failure domain. Empty during a rebuild or a drain. */
function settledDomains(state: ClusterState): DomainSpaces {
  const bricks = Object.values(state.bricks);
  if (bricks.some(({ moving }) => moving)) return new Map();
  const { of } = domainsOf(state);
  const domains = [...Map.groupBy(bricks.filter(isLasting), ({ number }) => of(number)).values()];
  return new Map(
    domains.flatMap((some) => {
      const usedBytes = some.reduce((sum, it) => sum + it.usedBytes, 0);
      const usableBytes = some.reduce((sum, it) => sum + it.capacityBytes - reserveBytesOf(it), 0);
      return some.map(({ number }) => [number, { usedBytes, usableBytes }] as const);
    }),
  );
}

/** Rebalancing may use a brick's last tenth to relieve a brick that has even less space. */
export function mayMove(from: BrickRecord, to: BrickRecord): boolean {
  return mayTake(to, "background") || from.full || slackShareOf(from) < slackShareOf(to);
}

/**
 * Whether a restore or a resync may write to the volume. They write through a gateway, as hosts do,
 * and so they stop while too few bricks for a write have more than their last tenth left.
 */
export function mayWriteInBackground(
  state: ClusterState,
  volume: { readonly copies: number; readonly degradedWrites: boolean },
): boolean {
  if (!isAnyBrickTight(state)) return true;
  const { bricks } = writePlacement(state, volume);
  const open = bricks.filter((brick) => mayTake(brickOf(state, brick), "background"));
  return canTakeWrite(state, volume, open);
}

/** How many bytes a restore or a resync could still write with this many copies. */
export function backgroundBytes(state: ClusterState, copies: number): number {
  const bricks = Object.values(state.bricks).filter(isLasting);
  const openBytesOf = (brick: BrickRecord) =>
    Math.max(0, freeBytesOf(brick) - Math.ceil(hostsShare * brick.capacityBytes));
  const open = new Map(bricks.filter(isReachable).map((it) => [it.number, openBytesOf(it)]));
  // A cluster with fewer bricks than copies, as a small second site, keeps one on each.
  return writableBytesOn(state, open, Math.max(1, Math.min(copies, bricks.length)));
}

/**
 * The order in which to try bricks if a restore or a resync writes to the volume, and some are
 * tight. Writes that were in flight when the work had to stop go where hosts have the most left.
 */
export function backgroundOrder(
  state: ClusterState,
  volume: VolumeRecord,
  key: Buffer,
): BrickNumber[] | null {
  if (!isAnyBrickTight(state)) return null;
  const isBackground =
    volumeNamed(state, volume.name)?.restore !== undefined || isClosedToHosts(state, volume.uuid);
  if (!isBackground) return null;
  const order = writePlacement(state, volume).orderNear(key);
  const stepsOf = (brick: BrickNumber) => stepsIntoHostsShare(brickOf(state, brick)!);
  return order.toSorted((a, b) => stepsOf(a) - stepsOf(b));
}

/** In whole steps, so that bricks that are about equally tight still share the writes. */
function stepsIntoHostsShare(brick: BrickRecord): number {
  return Math.ceil(Math.max(0, hostsShare - slackShareOf(brick)) / usedStepShare);
}
