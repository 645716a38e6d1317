import type { BrickNumber } from "../sizes.ts";
import { brickOf, type ClusterState, shardsOfFamily, type VolumeRecord } from "./cluster-state.ts";
import { domainCount } from "./failure-domain.ts";
import { isOutOfSpace } from "./full-bricks.ts";
import { isLasting, takesNew } from "./placement.ts";

/**
 * A volume may have a home: one brick that keeps a full copy of it, so that the disk of that brick
 * alone gives the volume back. The home takes a copy of every new chunk, and has a replica of each
 * shard that maps the volume. Nothing waits for a home that is away or full. It gets what it lacks
 * later (brick/upkeep/home/).
 */

type VolumesByShard = ReadonlyMap<number, readonly VolumeRecord[]>;

/** By table of volumes, which is never changed in place. A volume's shards are always the same. */
const derived = new WeakMap<ClusterState["volumes"], VolumesByShard>();
const none: readonly VolumeRecord[] = [];

function withHomeIn(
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
    if (volume.home === undefined) continue;
    for (const shard of shardsOfFamily(state, volume.family)) {
      const others = found.get(shard);
      if (others === undefined) found.set(shard, [volume]);
      else others.push(volume);
    }
  }
  return found;
}

/**
 * The volumes that have a home and are mapped by the shard. Deleted ones count until they are
 * destroyed.
 */
export function volumesWithHome(state: ClusterState, shard: number): readonly VolumeRecord[] {
  const inUse = withHomeIn(state, state.volumes, shard);
  const deleted = withHomeIn(state, state.deleted, shard);
  return deleted.length === 0 ? inUse : [...inUse, ...deleted];
}

/** The homes of these volumes, as far as they are expected to stay. */
export function homesOfShard(state: ClusterState, shard: number): BrickNumber[] {
  const volumes = volumesWithHome(state, shard);
  if (volumes.length === 0) return [];
  return [...new Set(volumes.map(({ home }) => home!))].filter((number) => {
    const brick = brickOf(state, number);
    return brick !== undefined && isLasting(brick);
  });
}

/** The same without bricks that are out of space, which hold no replicas while others can. */
export function homesWithRoom(state: ClusterState, shard: number): BrickNumber[] {
  return homesOfShard(state, shard).filter((number) => !isOutOfSpace(brickOf(state, number)));
}

/**
 * How many replicas a shard needs so that each home has one, and the replicas are in as many
 * failure domains as without homes. `usual`: how many that are.
 */
export function replicasWithHomes(state: ClusterState, shard: number, usual: number): number {
  const homes = homesWithRoom(state, shard);
  return homes.length + Math.max(0, usual - domainCount(state, homes));
}

/**
 * Whether a brick that is the home of volumes takes new data now: it is neither away nor full, and
 * it does not leave.
 */
export function isHomeOpen(state: ClusterState, home: BrickNumber): boolean {
  const brick = brickOf(state, home);
  return brick !== undefined && takesNew(brick);
}

/** The volume's home if it takes new data now; null: nothing waits for it. */
export function openHome(
  state: ClusterState,
  { home }: { readonly home?: BrickNumber },
): BrickNumber | null {
  return home !== undefined && isHomeOpen(state, home) ? home : null;
}
