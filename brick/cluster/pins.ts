import type { BrickNumber } from "../sizes.ts";
import { brickOf, type ClusterState, shardsOfFamily, type VolumeRecord } from "./cluster-state.ts";
import { domainCount } from "./failure-domain.ts";
import { isOutOfSpace } from "./full-bricks.ts";
import { isLasting, takesNew } from "./placement.ts";

/**
 * A volume may have a pinned brick: one brick that keeps a full copy of it, so that the disk of
 * that brick alone gives the volume back. The pinned brick takes a copy of every new chunk, and has
 * a replica of each shard that maps the volume. Nothing waits for a pinned brick that is away or
 * full. It gets what it lacks later (brick/upkeep/pin/).
 */

type VolumesByShard = ReadonlyMap<number, readonly VolumeRecord[]>;

/** By table of volumes, which is never changed in place. A volume's shards are always the same. */
const derived = new WeakMap<ClusterState["volumes"], VolumesByShard>();
const none: readonly VolumeRecord[] = [];

function withPinIn(
  state: ClusterState,
  table: ClusterState["volumes"],
  shard: number,
): readonly VolumeRecord[] {
  let known = derived.get(table);
  if (known === undefined) {
    known = byShard(state, Object.values(table));
    derived.set(table, known);
  }
  return known.get(shard) ?? none;
}

function byShard(state: ClusterState, volumes: readonly VolumeRecord[]): VolumesByShard {
  const found = new Map<number, VolumeRecord[]>();
  for (const volume of volumes) {
    if (volume.pin === undefined) continue;
    for (const shard of shardsOfFamily(state, volume.family)) {
      const others = found.get(shard);
      if (others === undefined) found.set(shard, [volume]);
      else others.push(volume);
    }
  }
  return found;
}

/**
 * The volumes that have a pinned brick and are mapped by the shard. Deleted ones count until they
 * are destroyed.
 */
export function volumesWithPin(state: ClusterState, shard: number): readonly VolumeRecord[] {
  const inUse = withPinIn(state, state.volumes, shard);
  const deleted = withPinIn(state, state.deleted, shard);
  return deleted.length === 0 ? inUse : [...inUse, ...deleted];
}

/** The pinned bricks of these volumes, as far as they are expected to stay. */
export function pinsOfShard(state: ClusterState, shard: number): BrickNumber[] {
  const volumes = volumesWithPin(state, shard);
  if (volumes.length === 0) return [];
  return [...new Set(volumes.map(({ pin }) => pin!))].filter((number) => {
    const brick = brickOf(state, number);
    return brick !== undefined && isLasting(brick);
  });
}

/** The same without bricks that are out of space, which hold no replicas while others can. */
export function pinsWithSpace(state: ClusterState, shard: number): BrickNumber[] {
  return pinsOfShard(state, shard).filter((number) => !isOutOfSpace(brickOf(state, number)));
}

/**
 * How many replicas a shard needs so that each pinned brick has one, and the replicas are in as
 * many failure domains as without pinned bricks. `usual`: how many that are.
 */
export function replicasWithPins(state: ClusterState, shard: number, usual: number): number {
  const pins = pinsWithSpace(state, shard);
  return pins.length + Math.max(0, usual - domainCount(state, pins));
}

/**
 * Whether a brick that is the pinned brick of volumes takes new data now: it is neither away nor
 * full, and it does not leave.
 */
export function isPinOpen(state: ClusterState, pin: BrickNumber): boolean {
  const brick = brickOf(state, pin);
  return brick !== undefined && takesNew(brick);
}

/** The volume's pinned brick if it takes new data now; null: nothing waits for it. */
export function openPin(
  state: ClusterState,
  { pin }: { readonly pin?: BrickNumber },
): BrickNumber | null {
  return pin !== undefined && isPinOpen(state, pin) ? pin : null;
}
