import assert from "node:assert/strict";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { KnownDisk } from "../engine/known-disk.ts";
import { SimCluster, type SimClusterOptions } from "../sim-cluster.ts";

export const sizeBytes = 16 * MiB;
export const idOf = (last: number) => last.toString(16).padStart(32, "0");

/** Starts a cluster with the projects "red" and "blue", and returns it with their operators. */
export async function startWithProjects(options: SimClusterOptions = {}) {
  const cluster = await SimCluster.start({ gcEveryMs: 500, ...options });
  for (const name of ["red", "blue"]) await cluster.api("POST /v1/projects", { name });
  return { cluster, red: cluster.operatorOf("red"), blue: cluster.operatorOf("blue") };
}

/** Fills whole grains from `first` on with data that follow from the seed, and returns them. */
export function writeGrains(
  cluster: SimCluster,
  name: string,
  first: number,
  count: number,
  seed: number,
) {
  const data = new Prng(seed).fill(Buffer.alloc(count * grainBytes));
  return new KnownDisk(cluster, name).write(first * grainBytes, data);
}

export async function assertReads(cluster: SimCluster, name: string, first: number, data: Buffer) {
  const found = await new KnownDisk(cluster, name).read(first * grainBytes, data.length);
  assert.ok(found.equals(data), `${name} has other data at grain ${first}`);
}
