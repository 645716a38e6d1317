import type { BrickNumber } from "../../sizes.ts";
import type { DeviceClass } from "../brick-reports.ts";
import { type BrickRecord, type ClusterState, isReachable, usedShareOf } from "../cluster-state.ts";
import { hostsShare, slackBytesOf, slackShareOf } from "../space/brick-space.ts";
import { isLasting } from "./failure-domain.ts";

/**
 * A volume may prefer flash or spinning disks. And flash beside spinning disks needs *headroom* for
 * maps and small writes, whatever the volumes prefer. Both only rank the bricks: no brick is ruled
 * out, and callers spread over failure domains afterwards. So a class that is full or absent
 * refuses no write (docs/guides/codes.md).
 */

/** What placement needs to know of a volume, or of all readers of a chunk. */
export interface Wanted {
  readonly copies: number;
  readonly deviceClass?: DeviceClass | undefined;
}

/** Small writes may take this share of the spinning disks' capacity before compaction (debt.ts). */
const headroomPerSpinningByte = 1 / 8;
const headroomShareMax = 1 / 2;

/** `crowded`: a chunk would take the headroom of flash, or the last part of any other brick. */
export const classRank = { suits: 0, other: 1, crowded: 2 } as const;

/** How well the brick suits a new copy. The lowest is best. Bricks of one class all suit alike. */
export function classRankOf(
  state: ClusterState,
  deviceClass: DeviceClass | undefined,
  number: BrickNumber,
): number {
  const { isMixed } = mixOf(state);
  const brick = state.bricks[number];
  if (!isMixed || brick === undefined) return classRank.suits;
  // Data that prefer flash may take half of its headroom.
  const keptShare = headroomShareOf(state, brick) / (deviceClass === "ssd" ? 2 : 1);
  if (slackShareOf(brick) < Math.max(hostsShare, keptShare)) return classRank.crowded;
  return isOfClass(brick, deviceClass) ? classRank.suits : classRank.other;
}

/** Sorts bricks by `classRankOf`, and otherwise keeps their order. */
export function byClassRank(
  state: ClusterState,
  deviceClass: DeviceClass | undefined,
  order: readonly BrickNumber[],
): BrickNumber[] {
  const rankOf = (brick: BrickNumber) => classRankOf(state, deviceClass, brick);
  return order.toSorted((a, b) => rankOf(a) - rankOf(b));
}

/** Every brick is of the class of data that have no preference. */
export function isOfClass(
  brick: BrickRecord | undefined,
  deviceClass: DeviceClass | undefined,
): boolean {
  return deviceClass === undefined || brick?.deviceClass === deviceClass;
}

/** The share of the brick's capacity that is kept for maps and small writes. */
export function headroomShareOf(state: ClusterState, { deviceClass }: BrickRecord): number {
  return deviceClass === "ssd" ? mixOf(state).headroomShare : 0;
}

/** Data that several readers share lie on flash if one of them prefers it. */
export function sharedClass(
  a: DeviceClass | undefined,
  b: DeviceClass | undefined,
): DeviceClass | undefined {
  return a === "ssd" ? a : (b ?? a);
}

/** The utilisation, 0 to 1, of the bricks that hold data and are of this brick's class. */
export function classUsedShare(state: ClusterState, { deviceClass }: BrickRecord): number {
  return usedShareOf(mixOf(state).byClass.get(deviceClass) ?? []);
}

interface Mix {
  /** The bricks that hold data and are not leaving. An unknown class counts as one of its own. */
  readonly byClass: ReadonlyMap<DeviceClass | undefined, readonly BrickRecord[]>;
  readonly isMixed: boolean;
  readonly headroomShare: number;
  /** The slack of the spinning disks that are up, as a share of the capacity of all. */
  readonly spinningSlackShare: number;
}

/** Cached by the state's immutable `bricks` table, because every write needs it. */
const mixes = new WeakMap<ClusterState["bricks"], Mix>();

export function mixOf({ bricks }: ClusterState): Mix {
  let mix = mixes.get(bricks);
  if (mix === undefined) {
    const byClass = Map.groupBy(Object.values(bricks).filter(isLasting), (it) => it.deviceClass);
    const bytesOf = (deviceClass: DeviceClass) =>
      (byClass.get(deviceClass) ?? []).reduce((sum, it) => sum + it.capacityBytes, 0);
    const share = (headroomPerSpinningByte * bytesOf("hdd")) / Math.max(1, bytesOf("ssd"));
    const spinning = (byClass.get("hdd") ?? []).filter(isReachable);
    const slackBytes = spinning.reduce((sum, brick) => sum + slackBytesOf(brick), 0);
    mix = {
      byClass,
      isMixed: byClass.size > 1,
      headroomShare: Math.min(headroomShareMax, share),
      spinningSlackShare: slackBytes / Math.max(1, bytesOf("hdd")),
    };
    mixes.set(bricks, mix);
  }
  return mix;
}
