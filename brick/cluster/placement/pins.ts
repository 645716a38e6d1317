import type { BrickNumber } from "../../sizes.ts";
import { brickOf, type ClusterState, type VolumeRecord } from "../cluster-state.ts";
import { isOutOfSpace, mayTake } from "../space/brick-space.ts";
import { domainCount } from "./failure-domain.ts";
import { isLasting, isOpenForUpkeep } from "./placement.ts";

/**
 * A volume may have a pinned copy: a full copy on one brick, so that this brick's disk alone can
 * recover the volume. The pinned brick gets a copy of every new chunk, and a replica of each shard
 * that maps the volume. Writes do not wait for a pinned brick that is down or full; it catches up
 * later (brick/upkeep/copies/pin-row.ts).
 */

type VolumesByShard = ReadonlyMap<number, readonly VolumeRecord[]>;

/** Cached by the immutable table of volumes. */
const derived = new WeakMap<ClusterState["volumes"], VolumesByShard>();
const none: readonly VolumeRecord[] = [];

function withPinIn(table: ClusterState["volumes"], shard: number): readonly VolumeRecord[] {
  let known = derived.get(table);
  if (known === undefined) {
    known = byShard(Object.values(table));
    derived.set(table, known);
  }
  return known.get(shard) ?? none;
}

function byShard(volumes: readonly VolumeRecord[]): VolumesByShard {
  const found = new Map<number, VolumeRecord[]>();
  for (const volume of volumes) {
    if (volume.pin === undefined) continue;
    for (const shard of volume.shards) {
      const others = found.get(shard);
      if (others === undefined) found.set(shard, [volume]);
      else others.push(volume);
    }
  }
  return found;
}

/** The shard's volumes that have a pinned copy, including deleted ones not yet destroyed. */
export function volumesWithPin(state: ClusterState, shard: number): readonly VolumeRecord[] {
  const inUse = withPinIn(state.volumes, shard);
  const deleted = withPinIn(state.deleted, shard);
  return deleted.length === 0 ? inUse : [...inUse, ...deleted];
}

/** The bricks with pinned copies of the shard's volumes, if they are expected to stay. */
export function pinsOfShard(state: ClusterState, shard: number): BrickNumber[] {
  const volumes = volumesWithPin(state, shard);
  if (volumes.length === 0) return [];
  return [...new Set(volumes.map(({ pin }) => pin!))].filter((number) => {
    const brick = brickOf(state, number);
    return brick !== undefined && isLasting(brick);
  });
}

/** Like `pinsOfShard`, without bricks that are out of space and so hold no replicas. */
export function pinsWithSpace(state: ClusterState, shard: number): BrickNumber[] {
  return pinsOfShard(state, shard).filter((number) => !isOutOfSpace(brickOf(state, number)));
}

/**
 * How many replicas a shard needs in order to have one on each brick with a pinned copy, and still
 * span `usual` failure domains.
 */
export function replicasWithPins(state: ClusterState, shard: number, usual: number): number {
  if (volumesWithPin(state, shard).length === 0) return usual;
  const pins = pinsWithSpace(state, shard);
  return pins.length + Math.max(0, usual - domainCount(state, pins));
}

/** Whether a pinned brick accepts new data now: it is not down, full, bypassed or draining. */
export function isPinOpen(state: ClusterState, pin: BrickNumber): boolean {
  const brick = brickOf(state, pin);
  return brick !== undefined && isOpenForUpkeep(brick);
}

/** Whether a pinned brick may fetch what it lacks now. That work leaves hosts their space. */
export function mayPinCatchUp(state: ClusterState, pin: BrickNumber): boolean {
  return isPinOpen(state, pin) && mayTake(brickOf(state, pin), "background");
}

/** The volume's pinned brick if it accepts new data now. Otherwise null, and writes skip it. */
export function openPin(
  state: ClusterState,
  { pin }: { readonly pin?: BrickNumber },
): BrickNumber | null {
  return pin !== undefined && isPinOpen(state, pin) ? pin : null;
}
