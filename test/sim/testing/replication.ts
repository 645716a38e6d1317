import assert from "node:assert/strict";
import { chunkKey } from "../../../brick/chunk/key.ts";
import type { Extent } from "../../../brick/map/table/grain.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { lackOfPrimaries, ledRecords } from "../engine/copies.ts";
import { textBytes } from "../engine/known-disk.ts";
import { SimCluster, type SimClusterOptions } from "../sim-cluster.ts";

/** Where the data of a simulated cluster lie, and what repair and garbage collection do to them. */

/** Starts a cluster with data in all shards. By default it has four bricks, so one has no vote. */
export async function startWithData(options: SimClusterOptions = {}): Promise<SimCluster> {
  const cluster = await SimCluster.start({ bricks: 4, ...options });
  await cluster.disk.scatter();
  return cluster;
}

/** Every mapped extent, as the primaries know it. */
export function extentsOf(cluster: SimCluster) {
  return [...ledRecords(cluster)].flatMap(
    ({ entry: { branch, generation, grain, value }, replica }) =>
      value.extents.map((extent) => ({ branch, generation, grain, replica, ...extent })),
  );
}

/** The running bricks that store the chunk, according to their own stores. */
export function bricksWith({ nodes }: SimCluster, key: Buffer): BrickNumber[] {
  return [...nodes].flatMap(([brick, { store }]) => (store.chunks.has(key) ? brick : []));
}

/** The running bricks that store the grain's first chunk. */
export function copiesOf(cluster: SimCluster, grain: number): BrickNumber[] {
  const extent = extentsOf(cluster).find((found) => found.grain === grain);
  return extent === undefined ? [] : bricksWith(cluster, extent.key);
}

/** The key (hash) of the chunk that a write of this text creates. */
export function keyOf(text: string, lengthBytes: number): Buffer {
  return chunkKey(textBytes(text, lengthBytes));
}

/** Whether every shard has a primary, and every extent has copies on two bricks that are up. */
export function hasTwoCopies(cluster: SimCluster): boolean {
  if (lackOfPrimaries(cluster) !== null) return false;
  const [{ bricks }, extents] = [cluster.state, extentsOf(cluster)];
  const isSafe = ({ key, holders }: Extent) =>
    bricksWith(cluster, key).filter(
      (brick) => holders.includes(brick) && bricks[brick]?.status === "up",
    ).length >= 2;
  return extents.length >= cluster.disk.grains.size && extents.every(isSafe);
}

/** Whether every shard has its intended primary, and no repair is pending. */
export function isRepairIdle(cluster: SimCluster): boolean {
  const { nodes } = cluster;
  const { shards } = cluster.state;
  const leads = ({ view, primary }: (typeof shards)[number], shard: number) => {
    const replicas = [...(nodes.get(primary)?.map.replicas() ?? [])];
    const replica = replicas.find((candidate) => candidate.shard === shard);
    return replica?.role.is === "primary" && replica.view?.view === view;
  };
  return (
    shards.every(leads) &&
    [...nodes.values()].every((node) => node.repair.pendingShards().length === 0)
  );
}

/** Whether the brick has no map replica, and no view change is in progress. */
export function hasLeftViews(cluster: SimCluster, brick: BrickNumber): boolean {
  return cluster.state.shards.every(
    ({ members, candidates, chain }) =>
      ![...members, ...candidates].includes(brick) && chain.length === 0,
  );
}

export function repairCounters(cluster: SimCluster) {
  return {
    repairBytes: cluster.sum(({ repair }) => repair.counters.repairBytes),
    rebalanceBytes: cluster.sum(({ repair }) => repair.counters.rebalanceBytes),
  };
}

/** Creates and destroys volumes, so that GC epochs advance while nothing is written. */
export async function collectUntil(cluster: SimCluster, holds: () => boolean): Promise<void> {
  for (let round = 0; !holds(); round += 1) {
    assert.ok(round < 200, "no epoch ends");
    await cluster.addVolume("short-lived", String(cluster.state.version).padStart(32, "0"));
    await cluster.destroyVolume("short-lived");
    await cluster.run(cluster.options.gcEveryMs ?? 500);
  }
}
