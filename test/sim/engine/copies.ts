import { Branches } from "../../../brick/cluster/branches.ts";
import { type ClusterState, replicasOf } from "../../../brick/cluster/cluster-state.ts";
import { mayPinCatchUp, pinsOfShard } from "../../../brick/cluster/placement/pins.ts";
import { pinsOfRecord, redundancyOf } from "../../../brick/cluster/placement/redundancy.ts";
import { chunksOf } from "../../../brick/map/messages/entry.ts";
import { isUpToDate } from "../../../brick/map/replica/look-up.ts";
import { readPartOf } from "../../../brick/map/replica/needed-records.ts";
import { isComplete } from "../../../brick/map/replica/replica.ts";
import type { Replica } from "../../../brick/map/replica/replica-state.ts";
import type { TableEntry } from "../../../brick/map/table/cached-records.ts";
import { hasChunk, hasStoredChunk } from "../../../brick/map/table/grain.ts";
import { partsOf } from "../../../brick/map/table/stored-parts.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { BrickStopped } from "../platform/sim-clock.ts";
import type { SimCluster } from "../sim-cluster.ts";

type CopyGoal = "copies" | "copiesMade";

/** Describes a shard without a primary or a missing chunk copy, or null. All bricks must be up. */
export function shortOfCopies(cluster: SimCluster): string | null {
  return lackOfCopies(cluster) ?? lackOfPrimaries(cluster);
}

/**
 * Describes the first under-replicated extent in the shards that have a primary. Each extent must
 * have as many copies as its volume requires, on as many machines as have space, and at least on
 * `machinesMin`. A coded one must have all its fragments, and survive the loss of any machine if
 * there are enough of them. With `copiesMade`, a volume that is getting more copies needs only
 * those that it had.
 */
export function lackOfCopies(
  cluster: SimCluster,
  machinesMin = 0,
  goal: CopyGoal = "copies",
): string | null {
  try {
    return firstShort(cluster, machinesMin, goal);
  } catch (error) {
    // The brick's index failed during the look-up.
    if (error instanceof BrickStopped) return error.message;
    throw error;
  }
}

export function lackOfPrimaries(cluster: SimCluster): string | null {
  const { shards } = cluster.anyNode()!.control.state();
  let led = 0;
  for (const { map } of cluster.nodes.values()) {
    for (const { role } of map.replicas()) if (role.is === "primary") led += 1;
  }
  return led < shards.length ? `${led} of ${shards.length} shards are led` : null;
}

function firstShort(cluster: SimCluster, machinesMin: number, goal: CopyGoal): string | null {
  const { nodes, machines } = cluster;
  const state = cluster.anyNode()!.control.state();
  const branches = new Branches();
  for (const { replica, entry } of ledRecords(cluster)) {
    const { branch, grain, value } = entry;
    // Records that only snapshots and clones still use need their full number of copies too.
    const wanted = Math.min(
      redundancyOf(branches, state, entry)?.[goal] ?? 0,
      cluster.bricks.length,
    );
    const apart = Math.min(wanted, Math.max(machinesMin, machines.open(state)));
    for (const extent of value.extents.filter(hasStoredChunk)) {
      const { key, holders, dataFragments } = extent;
      const good = partsOf(extent).flatMap((part) =>
        part.holders.filter((brick) => nodes.get(brick)?.store.chunks.has(part.key)),
      );
      const width = (dataFragments ?? 1) + wanted - 1;
      const isApart = machinesCarry(cluster, width, wanted - 1);
      const isWhole =
        dataFragments === undefined
          ? good.length >= wanted && machines.count(good) >= apart
          : new Set(good).size >= width &&
            (!isApart ||
              machines.groups(good).every(({ length }) => good.length - length >= dataFragments));
      if (isWhole || wanted === 0 || !isRead(replica, state, entry)) continue;
      const what = `${key.toString("hex", 0, 6)} of branch ${branch} grain ${grain}`;
      const needs =
        dataFragments === undefined
          ? `${wanted} copies on ${apart} machines`
          : `${width} fragments of code ${dataFragments}+${wanted - 1}, on ${isApart ? "enough machines to lose one" : "any machines"}`;
      const there = good.map((brick) => `${brick} (${machines.of(brick)})`);
      return `${what}, shard ${replica.shard}: needs ${needs}, is named on ${holders}, and there on ${there}`;
    }
  }
  return null;
}

/** Whether the machines can take `width` fragments, with no more than `parity` on any of them. */
function machinesCarry({ machines, bricks }: SimCluster, width: number, parity: number): boolean {
  const taken = machines.groups(bricks).map(({ length }) => Math.min(length, parity));
  return taken.reduce((sum, count) => sum + count, 0) >= width;
}

/** The chunks of a record that nothing reads are garbage, and may be swept before it is dropped. */
export function isRead(replica: Replica, state: ClusterState, entry: TableEntry): boolean {
  return readPartOf(replica, new Branches(), state, entry) !== null;
}

/** Every map record, as the running primaries have it. */
export function* ledRecords({ nodes }: SimCluster) {
  for (const node of nodes.values()) {
    for (const replica of node.map.replicas()) {
      const { shard, role, metadata } = replica;
      if (role.is !== "primary") continue;
      const { entries } = node.map.table.scan("base", shard, metadata.incarnation, null, 100_000);
      for (const entry of entries) yield { node, replica, entry };
    }
  }
}

/** Describes the first chunk or shard replica that a pinned copy lacks, or returns null. */
export function missingOnPin(cluster: SimCluster): string | null {
  const state = cluster.anyNode()!.control.state();
  const branches = new Branches();
  for (const { map } of cluster.nodes.values()) {
    for (const { shard, role, metadata, view } of map.replicas()) {
      if (role.is !== "primary") continue;
      const open = pinsOfShard(state, shard).filter((pin) => mayPinCatchUp(state, pin));
      const absent = open.find((pin) => !view?.members.includes(pin));
      if (absent !== undefined) return `shard ${shard} has no replica on ${absent}`;
      const { entries } = map.table.scan("base", shard, metadata.incarnation, null, 100_000);
      for (const entry of entries) {
        for (const { brick } of pinsOfRecord(branches, state, entry)) {
          if (!mayPinCatchUp(state, brick)) continue;
          const store = cluster.nodes.get(brick)?.store;
          for (const extent of entry.value.extents) {
            if (!hasChunk(extent)) continue;
            const isNamedThere = !extent.dataFragments && extent.holders.includes(brick);
            if (isNamedThere && store?.chunks.has(extent.key)) continue;
            return `grain ${entry.grain} of branch ${entry.branch} lacks a chunk on ${brick}`;
          }
        }
      }
    }
  }
  return lackOfPrimaries(cluster);
}

/**
 * Whether any address map record, committed or not, refers to the chunk. A replica that an
 * up-to-date primary has left behind does not count: nobody will read its records again.
 */
export function isNamed(cluster: SimCluster, key: Buffer): boolean {
  const nodes = [...cluster.nodes.values()];
  const leading = nodes.flatMap(({ map }) => [...map.replicas()].filter(isUpToDate));
  for (const { map, number } of nodes) {
    for (const { shard, metadata, pending } of map.replicas()) {
      const views = leading.flatMap((it) => (it.shard === shard ? it.view! : []));
      const newest = views.sort((a, b) => b.view - a.view)[0];
      if (newest !== undefined && !replicasOf(newest).includes(number)) continue;
      for (const entry of pending.values()) {
        if (chunksOf(entry).some((chunk) => chunk.key.equals(key))) return true;
      }
      const { entries } = map.table.scan("base", shard, metadata.incarnation, null, 100_000);
      for (const { value } of entries) {
        if (value.extents.flatMap(partsOf).some((part) => part.key.equals(key))) return true;
      }
    }
  }
  return false;
}

/** Describes two replicas of a shard that are at the same log position but differ, or null. */
export function replicasThatDiffer({ nodes }: SimCluster): string | null {
  const seen = new Map<string, { brick: BrickNumber; bytes: string }>();
  for (const node of nodes.values()) {
    for (const replica of node.map.replicas()) {
      if (replica.view === null || !isComplete(replica)) continue;
      const { shard, metadata } = replica;
      const { entries } = node.map.table.scan("base", shard, metadata.incarnation, null, 100_000);
      const image = entries
        .filter(({ value }) => value.extents.length > 0)
        .map(({ branch, grain, bytes }) => `${branch}/${grain}:${bytes.toString("hex")}`);
      const name = `${shard}@${metadata.commitOp}`;
      const text = image.join("\n");
      const other = seen.get(name);
      if (other === undefined) seen.set(name, { brick: node.number, bytes: text });
      else if (other.bytes !== text) {
        return `shard ${shard}: bricks ${other.brick} and ${node.number} differ at op ${metadata.commitOp}`;
      }
    }
  }
  return null;
}
