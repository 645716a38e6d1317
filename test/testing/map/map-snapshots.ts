import assert from "node:assert/strict";
import type { Point, SnapshotRecord, VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import { readThrough } from "../../../brick/map/replica/read-points.ts";
import { branch, type MapCluster, replicaOf, volumesOf } from "./map-cluster.ts";

/** Adds a snapshot of the test volume to the bricks' cluster state, without fencing the shard. */
export function announce(cluster: MapCluster, generation: number): void {
  const [[name, volume]] = Object.entries(cluster.volumes) as [[string, VolumeRecord]];
  cluster.volumes = { ...cluster.volumes, [name]: { ...volume, generation } };
  const part = { branch, generation, copies: 2, origins: [] };
  const snapshot = { id: String(generation), volumes: { [name]: part } };
  cluster.snapshots = [...cluster.snapshots, snapshot as unknown as SnapshotRecord];
  cluster.tell();
}

/** Takes a snapshot of the test volume. */
export async function cut(cluster: MapCluster, generation: number): Promise<void> {
  announce(cluster, generation);
  assert.equal((await cluster.fence(cluster.epoch, generation)).status, "ok");
}

/** Creates a clone, with branch number `clonedBranch`, from a snapshot of the test volume. */
export function clone(cluster: MapCluster, clonedBranch: number, generation: number): void {
  const [volume] = Object.values(volumesOf([clonedBranch]));
  const origins = [{ branch, generation }];
  cluster.volumes = { ...cluster.volumes, clone: { ...volume!, origins } };
  cluster.branchNext = clonedBranch + 1;
  cluster.tell();
}

/** The chunk keys of the first 40 grains of the volume or snapshot that `points` identifies. */
export function keysAt(
  cluster: MapCluster,
  brick: number,
  points: readonly Point[],
): Map<number, string> {
  const found = readThrough(replicaOf(cluster, brick), points, 0, 40);
  return new Map(
    [...found]
      .filter(([, extents]) => extents.length > 0)
      .map(([grain, extents]) => [grain, extents.map(({ key }) => key.toString("hex")).join()]),
  );
}

/** Identifies the test volume's snapshot with this generation number, for a read. */
export function pointsAt(generation: number): readonly Point[] {
  return [{ branch, generation }];
}
