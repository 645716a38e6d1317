import type { DeviceClass } from "../brick-reports.ts";
import { type BrickRecord, type ClusterState, isReachable, keptVolumes } from "../cluster-state.ts";
import { mayTake, slackShareOf } from "../space/brick-space.ts";
import { headroomShareOf, mixOf } from "./device-classes.ts";
import { awayBricks } from "./fair-share.ts";

/**
 * Copies on the wrong class are no reason to move them: writes spill there while a brick reboots,
 * and a brick may guess its class anew at a start. They move only during a *class move*, which the
 * cluster state records. An operator begins one by naming a volume's class. And flash begins one
 * when new data have taken too much of its headroom: it *sheds* data to spinning disks.
 *
 * A move is known by the state's version at its start. Primaries report up to which one they are
 * done, and the leader ends those that all have done.
 */

/** Shedding begins when free space falls below this part of its goal. The gap keeps moves rare. */
const beginPart = 3 / 4;
/** A move may find nothing to shed. The next waits until hosts use this much more headroom. */
const stepPart = 1 / 8;

/**
 * The part of its headroom for which flash sheds data with this preference. Data that do not prefer
 * spinning disks stay until the flash is nearly full, so that an upgrade moves none.
 */
export function shedPartOf(deviceClass: DeviceClass | undefined): number {
  return deviceClass === "hdd" ? 1 : 1 / 3;
}

/** The largest `shedPartOf` that any volume has. */
export function shedPartIn(state: ClusterState): number {
  const isHddPreferred = keptVolumes(state).some((it) => it.deviceClass === "hdd");
  return shedPartOf(isHddPreferred ? "hdd" : undefined);
}

/** Whether a move is to begin at `brick`, whose last report was `before`. */
export function mustShed(state: ClusterState, brick: BrickRecord, before: BrickRecord): boolean {
  if (!lacksHeadroom(state, brick)) return false;
  // A small brick is short of space, and turns small writes away, before it reaches `beginPart`.
  if (!mayTake(brick, "inline")) return lacksHeadroom(state, brick, shedPartIn(state));
  const stepShare = stepPart * headroomShareOf(state, brick);
  const stepsLeftOn = (record: BrickRecord) => Math.floor(slackShareOf(record) / stepShare);
  if (stepsLeftOn(brick) >= stepsLeftOn(before)) return false;
  return lacksHeadroom(state, brick, beginPart * shedPartIn(state));
}

/**
 * Whether the brick is flash that has less than this part of its headroom left. It needs no more
 * than the spinning disks have free. So evenly filled bricks shed nothing when one is taken for
 * flash.
 */
export function lacksHeadroom(state: ClusterState, brick: BrickRecord, part = 1): boolean {
  const share = wantedShareOf(state, brick);
  return share > 0 && slackShareOf(brick) < part * share;
}

/** The share of the brick's capacity that `lacksHeadroom` takes for the whole headroom. */
export function wantedShareOf(state: ClusterState, brick: BrickRecord): number {
  return Math.min(headroomShareOf(state, brick), mixOf(state).spinningSlackShare);
}

/** The moves in progress, of volumes and of bricks. */
export function classMovesIn(state: ClusterState): number[] {
  const all = [...keptVolumes(state), ...Object.values(state.bricks)];
  return all.flatMap(({ classMove }) => classMove ?? []);
}

/** The bricks that are down, drained or rebuilt. A pass leaves their chunks for later. */
export function unsettledBricks(state: ClusterState): number[] {
  const moving = Object.values(state.bricks).flatMap((it) => (it.moving ? it.number : []));
  return [...new Set([...awayBricks(state), ...moving])];
}

/** The latest move that is over, with all before it. Null if none is. */
export function classMovesDone(state: ClusterState): number | null {
  const moves = classMovesIn(state);
  if (moves.length === 0) return null;
  if (!mixOf(state).isMixed) return Math.max(...moves);
  const reports = Object.values(state.bricks)
    .filter(isReachable)
    .flatMap(({ health }) => health.classMoved ?? []);
  const shardCount = reports.reduce((sum, report) => sum + report.shardCount, 0);
  const upTo = Math.min(...reports.map((report) => report.upTo));
  return shardCount >= state.shards.length && moves.some((move) => move <= upTo) ? upTo : null;
}
