import assert from "node:assert/strict";
import { grainBytes } from "../../../brick/sizes.ts";
import { isRecovered } from "../../../control/health/bricks/stopping.ts";
import { brickStats } from "../../../control/node/brick-stats.ts";
import type { KnownDisk } from "../engine/known-disk.ts";
import type { SimCluster } from "../sim-cluster.ts";

/** What `/ready` answers. */
export function isReady({ nodes, state }: SimCluster): boolean {
  const stats = new Map([...nodes].map(([brick, node]) => [brick, brickStats(node)]));
  return isRecovered({ state, stats });
}

/** Overwrites the first grains twice a second until the condition holds. No brick may fill. */
export async function writeUntil(
  cluster: SimCluster,
  disk: KnownDisk,
  holds: () => boolean | Promise<boolean>,
): Promise<void> {
  let count = 0;
  await cluster.poll(async () => {
    await disk.write((count++ % 4) * grainBytes, grainBytes);
    await cluster.run(400);
    for (const [brick, { store }] of cluster.nodes) {
      assert.ok(!store.gauge.isFull(), `brick ${brick} is full`);
    }
    return holds();
  }, 180_000);
}

/** Whether no job is left, every volume has its copies, and `/ready` passes. */
export async function isWorkOver(cluster: SimCluster): Promise<boolean> {
  const { jobs, volumes } = await cluster.api("GET /v1/status");
  const areDone = volumes.every(
    ({ copies, copiesMade, pin, coding }) =>
      copiesMade === copies && pin?.complete !== false && coding?.counted !== false,
  );
  return jobs.length === 0 && areDone && isReady(cluster);
}
