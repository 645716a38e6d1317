import type { SpacePressure } from "../../brick/cluster/brick-reports.ts";
import {
  type BrickRecord,
  type ClusterState,
  isReachable,
} from "../../brick/cluster/cluster-state.ts";
import { usedStepShare } from "../../brick/cluster/space/brick-space.ts";
import type { Keepalive } from "./keepalive.ts";

/**
 * A brick's free space changes with every write, but each change of the cluster state costs a Raft
 * round. So the leader commits space in steps, which become finer as the brick fills.
 */

/** Garbage sizes are committed in steps of 1/32 of the unused space, at least 1/512 of capacity. */
const garbageStepShare = 1 / 32;
const garbageStepShareMin = 1 / 512;

type SpaceReport = Pick<Keepalive, "capacityBytes" | "usedBytes" | "full" | "pressure">;

/** Whether the report differs enough from the brick's record in the cluster state to commit it. */
export function shouldCommitSpace(
  state: ClusterState,
  brick: BrickRecord,
  report: SpaceReport,
): boolean {
  const { capacityBytes, usedBytes, full, pressure } = report;
  if (brick.full !== full || brick.capacityBytes !== capacityBytes) return true;
  if (Math.abs(brick.usedBytes - usedBytes) >= usedStepBytes(capacityBytes)) return true;
  if (pressure === undefined) return false;
  return brick.pressure === undefined || hasChanged(state, brick.pressure, pressure, capacityBytes);
}

export function hasBecomeShort(brick: BrickRecord, report: SpaceReport): boolean {
  return report.pressure?.short === true && brick.pressure?.short !== true;
}

/** Returns the space report as it is committed, with used space rounded down to a whole step. */
export function notedSpace({ capacityBytes, usedBytes, full, pressure }: SpaceReport): SpaceReport {
  const stepBytes = usedStepBytes(capacityBytes);
  const coarseBytes = Math.floor(usedBytes / stepBytes) * stepBytes;
  return { capacityBytes, usedBytes: coarseBytes, full, ...(pressure && { pressure }) };
}

function usedStepBytes(capacityBytes: number): number {
  return Math.max(1, Math.floor(capacityBytes * usedStepShare));
}

function garbageStepBytes(capacityBytes: number, { storedBytes }: SpacePressure): number {
  return Math.max(
    garbageStepShare * (capacityBytes - storedBytes),
    garbageStepShareMin * capacityBytes,
  );
}

function hasChanged(
  state: ClusterState,
  known: SpacePressure,
  reported: SpacePressure,
  capacityBytes: number,
): boolean {
  const flags = [
    "short",
    "throttled",
    "reclaiming",
    "outOfSpace",
    "counting",
    "ignoresReleases",
  ] as const;
  if (flags.some((flag) => known[flag] !== reported[flag])) return true;
  const stepBytes = garbageStepBytes(capacityBytes, reported);
  // Hidden bytes lie on other bricks too. A brick that is short of space would take them for data.
  const isHiddenNews = ({ capacityBytes, pressure }: BrickRecord) =>
    pressure?.short === true &&
    Math.abs(known.hiddenBytes - reported.hiddenBytes) >= garbageStepBytes(capacityBytes, pressure);
  if (Object.values(state.bricks).some((it) => isReachable(it) && isHiddenNews(it))) return true;
  const wantedBytes = ({ fileSystem }: SpacePressure) => fileSystem?.wantedBytes ?? 0;
  const hasGrown = Math.abs(wantedBytes(known) - wantedBytes(reported)) >= stepBytes;
  if (hasGrown || known.fileSystem?.id !== reported.fileSystem?.id) return true;
  const sizes = ["reserveBytes", "storedBytes", "deadBytes", "hiddenBytes", "debtBytes"] as const;
  if (reported.throttled && Math.abs(known.lastSweptBytes - reported.lastSweptBytes) >= stepBytes)
    return true;
  return sizes.some((size) => {
    const [before = 0, now = 0] = [known[size], reported[size]];
    // Always commit a drop to zero, or an idle cluster would keep showing a small stale value.
    return Math.abs(before - now) >= stepBytes || (now === 0 && before > 0);
  });
}
