import assert from "node:assert/strict";
import { test } from "node:test";
import type { ShardRecord } from "../../../brick/cluster/cluster-state.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { copiesOf } from "../testing/replication.ts";

/** Tests that a volume's shards move to its gateway (control/planning/shard-gateways.ts). */

const runGrains = 1024;
const transferMs = 60_000;
const timing = { transferAfterMs: transferMs };

function shardsOf(cluster: SimCluster): ShardRecord[] {
  const { shards } = cluster.state.volumes[volumeName]!;
  return shards.map((shard) => cluster.state.shards[shard]!);
}

function isLedBy(cluster: SimCluster, brick: BrickNumber): boolean {
  return shardsOf(cluster).every(
    ({ primary, candidates, members }) =>
      primary === brick && candidates.length === 0 && members.length === 2,
  );
}

/** The bricks that hold replicas of the volume's shards. */
function keepers(cluster: SimCluster): BrickNumber[] {
  return [...new Set(shardsOf(cluster).flatMap(({ members }) => members))];
}

async function writeAll(cluster: SimCluster, through: BrickNumber, text: string): Promise<void> {
  for (let run = 0; run < 4; run += 1)
    await cluster.disk.writeText(through, run * runGrains, `${text} ${run}`);
}

async function readAll(cluster: SimCluster, through: BrickNumber): Promise<string[]> {
  const found: string[] = [];
  for (let run = 0; run < 4; run += 1)
    found.push(await cluster.disk.readText(through, run * runGrains));
  return found;
}

function texts(text: string): string[] {
  return [0, 1, 2, 3].map((run) => `${text} ${run}`);
}

test("a new volume's shards move to its gateway, and small writes stay on two bricks", async () => {
  const cluster = await SimCluster.start({ bricks: 4, shardCount: 8, shardSpan: 2, timing });
  await cluster.disk.readText(4, 0);
  await cluster.until(() => isLedBy(cluster, 4));
  await writeAll(cluster, 4, "first");
  assert.equal(cluster.transferBytes, 0);
  const kept = keepers(cluster);
  assert.equal(kept.length, 2);
  for (let run = 0; run < 4; run += 1) {
    assert.deepEqual(copiesOf(cluster, run * runGrains).sort(), [...kept].sort());
  }
  // The volume's data is in exactly its own two shards.
  assert.equal(shardsOf(cluster).length, 2);
});

test("a gateway's reboot moves no map records and copies no chunks", async () => {
  const cluster = await SimCluster.start({ bricks: 4, shardCount: 8, shardSpan: 2, timing });
  await cluster.disk.readText(2, 0);
  await cluster.until(() => isLedBy(cluster, 2));
  await writeAll(cluster, 2, "before");
  // Wait for the periodic report that tells the planner which shards hold data.
  await cluster.run(1000);
  const kept = keepers(cluster);
  const heir = cluster.otherThan(...kept);
  await cluster.takeDown(2);
  assert.deepEqual(await readAll(cluster, heir), texts("before"));
  await cluster.run(transferMs / 4);
  await cluster.bringBack(2);
  assert.deepEqual(await readAll(cluster, heir), texts("before"));
  assert.deepEqual(keepers(cluster).sort(), [...kept].sort());
  assert.equal(cluster.transferBytes, 0);
  assert.equal(cluster.copiedBytes, 0);
  // Once the new gateway has served the volume for long, the map moves there. Chunks do not.
  await cluster.until(() => isLedBy(cluster, heir), 3 * transferMs);
  assert.deepEqual(await readAll(cluster, heir), texts("before"));
  await writeAll(cluster, heir, "after");
  assert.deepEqual(await readAll(cluster, heir), texts("after"));
  assert.equal(cluster.copiedBytes, 0);
});
