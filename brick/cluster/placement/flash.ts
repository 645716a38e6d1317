import { hasFeature } from "../../rpc/feature-level.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { BrickRecord, ClusterState } from "../cluster-state.ts";
import { isOutOfSpace } from "../space/brick-space.ts";
import { mixOf } from "./device-classes.ts";
import { domainsOf, isLasting } from "./failure-domain.ts";
import { shareMachine } from "./machines.ts";

/**
 * A small write lies in the logs of its shard's replicas, and waits for the slowest of them. So in
 * a cluster with both flash and spinning disks, maps go to flash, and gateways and portals join
 * them there. This file says which bricks are preferred. Its callers put failure domains first.
 *
 * The preference ignores whether a brick is up, so a reboot moves nothing. Flash that has reached
 * its capacity keeps its replicas, since a spinning disk would be no faster. Small writes then go
 * to other bricks as chunks.
 */

/** A map takes about this share of its data. Less flash would fill up with the maps alone. */
const flashShareMin = 1 / 1024;

const none: ReadonlySet<BrickNumber> = new Set();
/** Cached by the state's immutable `bricks` table, because every shard's plan needs it. */
const known = new WeakMap<ClusterState["bricks"], ReadonlySet<BrickNumber>>();
/** Likewise, because a list of bricks asks for each of them. */
const lastChoices = new WeakMap<ClusterState["bricks"], ReadonlySet<BrickNumber>>();

/** The preferred bricks. There are none unless some brick is known to be on a spinning disk. */
export function flashBricks(state: ClusterState): ReadonlySet<BrickNumber> {
  // Older builds would choose other replicas for a new shard, and move these back when they lead.
  if (!hasFeature(state, "mapsOnFlash")) return none;
  return known.getOrInsertComputed(state.bricks, () => findFlash(state));
}

function findFlash(state: ClusterState): ReadonlySet<BrickNumber> {
  const { byClass } = mixOf(state);
  const [flash = [], spinning] = [byClass.get("ssd"), byClass.get("hdd")];
  const bytesOf = (some: readonly BrickRecord[]) => some.reduce((n, it) => n + it.capacityBytes, 0);
  if (spinning === undefined || bytesOf(flash) < flashShareMin * bytesOf(spinning)) return none;
  return new Set(flash.filter((brick) => !isOutOfSpace(brick)).map(({ number }) => number));
}

/** Whether the cluster prefers other bricks to this one. */
export function isBehindFlash(state: ClusterState, brick: BrickNumber): boolean {
  const flash = flashBricks(state);
  return flash.size > 0 && !flash.has(brick);
}

/** Stably puts flash first for a shard that has replicas on `holders`. */
export function flashFirst(
  state: ClusterState,
  order: readonly BrickNumber[],
  holders: readonly BrickNumber[],
): readonly BrickNumber[] {
  const flash = new Set(flashFor(state, holders));
  if (flash.size === 0) return order;
  return [...order.filter((it) => flash.has(it)), ...order.filter((it) => !flash.has(it))];
}

/** The brick that should lead a gateway's shard: its own, unless flash on its machine is better. */
export function primaryFor(
  state: ClusterState,
  gateway: BrickNumber,
  holders: readonly BrickNumber[],
): BrickNumber {
  if (!isBehindFlash(state, gateway)) return gateway;
  const beside = flashFor(state, holders).filter((brick) => shareMachine(state, gateway, brick));
  return beside.find((brick) => holders.includes(brick)) ?? beside[0] ?? gateway;
}

/**
 * Whether the brick is the last choice as a gateway or portal. These carry large reads and writes
 * too, and a few machines with flash must not carry those of all the others.
 */
export function leavesHostsToFlash(state: ClusterState, brick: BrickNumber): boolean {
  if (!isBehindFlash(state, brick)) return false;
  return lastChoices.getOrInsertComputed(state.bricks, () => findLastChoices(state)).has(brick);
}

function findLastChoices(state: ClusterState): ReadonlySet<BrickNumber> {
  const [, machineOf] = domainsOf(state).levels;
  const lasting = Object.values(state.bricks).filter(isLasting);
  const machines = new Set(lasting.map(({ number }) => machineOf(number)));
  const withFlash = new Set(flashBricks(state).values().map(machineOf));
  const isEnough = 2 * withFlash.size >= machines.size;
  const all = Object.values(state.bricks).map(({ number }) => number);
  return new Set(all.filter((brick) => isEnough || withFlash.has(machineOf(brick))));
}

/** A full brick keeps its replicas, but gets no further one for being flash. */
function flashFor(state: ClusterState, holders: readonly BrickNumber[]): BrickNumber[] {
  const mayHold = (brick: BrickNumber) => !state.bricks[brick]!.full || holders.includes(brick);
  return [...flashBricks(state)].filter(mayHold);
}
