import type { BrickRecord, SpacePressure } from "../../brick/cluster/cluster-state.ts";
import type { Keepalive } from "./keepalive.ts";

/**
 * A brick's space changes with every write, and each change of the cluster state costs a round of
 * Raft. So the leader notes space in steps, which become finer as the brick fills.
 */

/** Used space is noted in steps of this share of the capacity. */
const usedStepShare = 1 / 64;
/** The steps for garbage: this share of what is not stored yet, down to a share of the capacity. */
const garbageStepShare = 1 / 32;
const garbageStepShareMin = 1 / 512;

type SpaceReport = Pick<Keepalive, "capacityBytes" | "usedBytes" | "full" | "pressure">;

/** Whether the report differs enough from what the cluster state says of the brick. */
export function isSpaceWorthNoting(brick: BrickRecord, report: SpaceReport): boolean {
  const { capacityBytes, usedBytes, full, pressure } = report;
  if (brick.full !== full || brick.capacityBytes !== capacityBytes) return true;
  if (Math.abs(brick.usedBytes - usedBytes) >= usedStepBytes(capacityBytes)) return true;
  if (pressure === undefined) return false;
  return brick.pressure === undefined || hasChanged(brick.pressure, pressure, capacityBytes);
}

/** The report as it is noted. */
export function notedSpace({ capacityBytes, usedBytes, full, pressure }: SpaceReport): SpaceReport {
  const stepBytes = usedStepBytes(capacityBytes);
  const coarseBytes = Math.floor(usedBytes / stepBytes) * stepBytes;
  return { capacityBytes, usedBytes: coarseBytes, full, ...(pressure && { pressure }) };
}

function usedStepBytes(capacityBytes: number): number {
  return Math.max(1, Math.floor(capacityBytes * usedStepShare));
}

function hasChanged(known: SpacePressure, said: SpacePressure, capacityBytes: number): boolean {
  const flags = ["short", "throttled", "reclaiming", "outOfSpace", "counting"] as const;
  if (flags.some((flag) => known[flag] !== said[flag])) return true;
  const stepBytes = Math.max(
    garbageStepShare * (capacityBytes - said.storedBytes),
    garbageStepShareMin * capacityBytes,
  );
  const sizes = ["reserveBytes", "storedBytes", "releasedBytes", "hiddenBytes"] as const;
  // A remainder below one step must not stay in the state of a cluster at rest.
  const isGone = (size: (typeof sizes)[number]) => said[size] === 0 && known[size] > 0;
  if (said.throttled && Math.abs(known.lastSweptBytes - said.lastSweptBytes) >= stepBytes)
    return true;
  return sizes.some((size) => Math.abs(known[size] - said[size]) >= stepBytes || isGone(size));
}
