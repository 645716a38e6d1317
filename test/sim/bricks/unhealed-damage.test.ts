import assert from "node:assert/strict";
import { test } from "node:test";
import { fragmentName } from "../../../brick/chunk/fragment.ts";
import { shardLosses } from "../../../brick/cluster/losses.ts";
import { type BrickNumber, grainBytes, MiB } from "../../../brick/sizes.ts";
import { shortOfCopies } from "../engine/copies.ts";
import { SimCluster } from "../sim-cluster.ts";
import { flipBit, rot } from "../testing/bit-flips.ts";
import { protect } from "../testing/codes.ts";
import { checkpoint, loseLog, writePieces } from "../testing/damage.ts";
import { copiesOf, extentsOf, keyOf } from "../testing/replication.ts";
import { healthAt, untilProblems } from "../testing/status.ts";

/** A brick has damage that its heal queue does not list. Only a search can find what it lacks. */

/** No garbage collection comes along to find the missing chunks by chance. */
const timing = { gcEveryMs: 3_600_000 };

/** Restarts the brick from a checkpoint, so that its start does not meet the damage again. */
async function restart(cluster: SimCluster, brick: BrickNumber): Promise<void> {
  await checkpoint(cluster, brick);
  await cluster.run(2000);
  cluster.kill(brick);
  await cluster.boot(brick);
  const { control, store } = cluster.node(brick);
  await cluster.until(() => control.state().bricks[brick]?.boot === store.superblock.boot);
}

async function checkWarnsAndHeals(cluster: SimCluster, damaged: BrickNumber, down: BrickNumber) {
  await restart(cluster, damaged);
  const { problems } = await healthAt(cluster, damaged);
  assert.ok(problems.some(({ code }) => code === "damage_unhealed"));
  await cluster.boot(down);
  await untilProblems(cluster, damaged, []);
  assert.equal(shortOfCopies(cluster), null);
  assert.ok(cluster.node(damaged).heal.counters.healedChunks > 0);

  await restart(cluster, damaged);
  assert.equal(cluster.node(damaged).refill.hasUnhealedDamage, false);
  await cluster.disk.verify();
}

test("chunks that a damaged log has lost are fetched, also after another restart", async () => {
  const cluster = await SimCluster.start({ bricks: 5, shardCount: 1, timing });
  await writePieces(cluster);
  const { members } = cluster.shard();
  const [damaged, down] = [members[0]!, cluster.otherThan(...members)];
  await cluster.takeDown(down);
  cluster.kill(damaged);
  loseLog(cluster, damaged);
  await cluster.boot(damaged);
  await checkWarnsAndHeals(cluster, damaged, down);
});

test("a chunk that a read has found damaged is healed, also after a restart", async () => {
  const cluster = await SimCluster.start({ bricks: 5, shardCount: 1, timing });
  await cluster.disk.writeText(1, 1, "precious", grainBytes);
  const [damaged, down] = copiesOf(cluster, 1) as [BrickNumber, BrickNumber];
  const key = keyOf("precious", grainBytes);
  await cluster.takeDown(down);
  await rot(cluster, "precious", [damaged]);
  const read = await cluster.world.complete(cluster.node(damaged).store.chunks.read(key));
  assert.equal(read.ok, false);
  await checkWarnsAndHeals(cluster, damaged, down);
});

test("damaged chunks that do not fit into the heal queue are healed too", async () => {
  const healOptions = { queueKeysMax: 1 };
  const cluster = await SimCluster.start({ copies: 3, shardCount: 1, timing, healOptions });
  const texts = ["first text", "second text", "third text"];
  for (const [grain, text] of texts.entries()) {
    await cluster.disk.writeText(1, grain, text, grainBytes);
  }
  await checkpoint(cluster, 2);
  for (const text of texts) flipBit(cluster, text, 2);
  const { store, heal } = cluster.node(2);
  const reads = texts.map((text) => store.chunks.read(keyOf(text, grainBytes)));
  await cluster.world.complete(Promise.all(reads));
  assert.equal(heal.notedCount, texts.length);
  await cluster.until(() => heal.queuedCount === 0);
  assert.notEqual(shortOfCopies(cluster), null);
  await cluster.until(() => !store.superblock.hasUnhealedDamage);
  assert.equal(shortOfCopies(cluster), null);
});

test("the search for missing chunks ends although some fragments cannot be rebuilt", async () => {
  const cluster = await SimCluster.start({ shardCount: 1, timing });
  await cluster.disk.write(0, MiB);
  await protect(cluster, { dataFragments: 2 });
  const { key, holders } = extentsOf(cluster)[0]!;
  for (const index of [0, 1]) {
    const { store } = cluster.node(holders[index]!);
    const name = fragmentName(key, 2, index);
    const read = await cluster.world.complete(store.chunks.read(name));
    assert.ok(read.ok);
    await rot(cluster, read.bytes, [holders[index]!]);
  }
  const [damaged, , parity] = holders as [BrickNumber, BrickNumber, BrickNumber];
  cluster.kill(parity);
  await cluster.world.complete(cluster.node(damaged).store.chunks.read(fragmentName(key, 2, 0)));
  await checkpoint(cluster, damaged);
  await cluster.run(2000);
  cluster.kill(damaged);
  await cluster.boot(damaged, parity);

  const { refill, heal } = cluster.node(damaged);
  assert.ok(refill.hasUnhealedDamage);
  await cluster.until(
    () => !refill.hasUnhealedDamage && shardLosses(cluster.state).length > 0,
    120_000,
  );
  assert.ok(heal.notedCount > 0);
});

test("lost fragments that fill the heal queue do not hide one that can be rebuilt", async () => {
  const healOptions = { queueKeysMax: 1 };
  const cluster = await SimCluster.start({ shardCount: 1, timing, healOptions });
  await cluster.disk.write(0, MiB);
  await protect(cluster, { dataFragments: 2 });
  const extents = extentsOf(cluster);
  const nameAt = (brick: BrickNumber, { key, holders }: (typeof extents)[number]) =>
    fragmentName(key, 2, holders.indexOf(brick));
  const lost = extents.filter((_, at) => at % 4 !== 3);
  const flips = [];
  for (const [brick, hit] of [[1, extents] as const, [2, lost] as const]) {
    await checkpoint(cluster, brick);
    for (const extent of hit) {
      const { chunks } = cluster.node(brick).store;
      const found = await cluster.world.complete(chunks.read(nameAt(brick, extent)));
      assert.ok(found.ok);
      flips.push(() => flipBit(cluster, found.bytes, brick));
    }
  }
  for (const flip of flips) flip();
  const { refill, store } = cluster.node(1);
  await cluster.world.complete(Promise.all(extents.map((it) => store.chunks.read(nameAt(1, it)))));
  await cluster.until(() => refill.hasUnhealedDamage);
  await cluster.until(() => !refill.hasUnhealedDamage, 300_000);
  const lacking = extents.filter((extent) => !store.chunks.has(nameAt(1, extent)));
  assert.equal(lacking.length, lost.length);
});
