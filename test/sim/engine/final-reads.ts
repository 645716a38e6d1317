import { type BrickNumber, sectorsPerGrain } from "../../../brick/sizes.ts";
import type { SimCluster } from "../sim-cluster.ts";
import type { Client } from "./client.ts";
import { patienceMs } from "./scene.ts";

/** Pause before a failed final read is retried. */
const retryMs = 500;

/** Reads the first sectors through every brick. Describes a read that keeps failing, or null. */
export async function readEverything(cluster: SimCluster, reader: Client, sectors: number) {
  for (const brick of cluster.bricks) {
    await cluster.world.runUntil(() => cluster.volumeAt(brick) !== undefined);
    for (let sector = 0; sector < sectors; sector += sectorsPerGrain) {
      if (await readAtLast(cluster, reader, brick, sector)) continue;
      return `sector ${sector} cannot be read at the end, through brick ${brick}`;
    }
  }
  return null;
}

/** Reads a grain with retries: the cluster may notice only now that a brick was down. */
async function readAtLast(cluster: SimCluster, reader: Client, brick: BrickNumber, sector: number) {
  const { world } = cluster;
  const endMs = world.clock.nowMs + 2 * patienceMs;
  for (;;) {
    const volume = cluster.volumeAt(brick);
    if (volume !== undefined) {
      const read = reader.read(volume, sector, sectorsPerGrain);
      if (await world.complete(read, 2 * patienceMs)) return true;
    }
    if (world.clock.nowMs >= endMs) return false;
    await world.runFor(retryMs);
  }
}
