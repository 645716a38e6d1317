import assert from "node:assert/strict";
import { test } from "node:test";
import { shardOf } from "../../../brick/cluster/cluster-state.ts";
import { copyDisk } from "../engine/older-copies.ts";
import { SimCluster } from "../sim-cluster.ts";

/** In a power cut, a primary's disk loses writes that it had flushed. Its log still looks whole. */

const grainCount = 12;

const shardAtStart = ({ state, disk }: SimCluster) =>
  state.shards[shardOf(state.volumes[disk.name]!, 0)]!;

/** The texts of all grains, if the first `count` have `text` and the others are empty. */
const textsWith = (text: string, count: number) =>
  Array.from({ length: grainCount }, (_, grain) => (grain < count ? text : ""));

/** Leaves all bricks down. The primary has lost the writes to the first `count` grains. */
async function losingLastWrites(count: number) {
  const cluster = await SimCluster.start();
  await cluster.disk.writeText(1, grainCount, "attaches the volume");
  await cluster.run(5000);
  await cluster.settled();
  const { primary, members } = shardAtStart(cluster);
  const copy = copyDisk(cluster, primary);
  for (let grain = 0; grain < count; grain += 1) await cluster.disk.writeText(1, grain, "lost");
  cluster.crash(...cluster.bricks);
  copy.putOn();
  return { cluster, primary, backup: members.find((brick) => brick !== primary)! };
}

/** Reads the volume, and again once the other replica has taken over. */
async function assertBothReplicasHave(cluster: SimCluster, expected: readonly string[]) {
  await cluster.settled();
  const { primary } = shardAtStart(cluster);
  const read = async () => {
    const texts: string[] = [];
    for (const grain of expected.keys())
      texts.push(await cluster.disk.readText(cluster.otherThan(primary), grain));
    return texts;
  };
  assert.deepEqual(await read(), expected);
  await cluster.takeDown(primary);
  assert.deepEqual(await read(), expected);
}

test("a replica that starts with the primary gives back the writes that it lost", async () => {
  for (const lost of [2, 3, 10]) {
    const { cluster } = await losingLastWrites(lost);
    await cluster.bringBack(...cluster.bricks);
    await assertBothReplicasHave(cluster, textsWith("lost", lost));
  }
});

test("a replica that returns later takes the history with which the shard has gone on", async () => {
  for (const later of [0, 2, grainCount]) {
    const { cluster, primary, backup } = await losingLastWrites(10);
    await cluster.boot(...cluster.bricks.filter((brick) => brick !== backup));
    const isReplaced = () => !shardAtStart(cluster).members.includes(backup);
    await cluster.until(() => cluster.isLeased(primary) && isReplaced());
    assert.equal(await cluster.disk.readText(primary, 0), "");
    for (let grain = 0; grain < later; grain += 1)
      await cluster.disk.writeText(primary, grain, "later");
    await cluster.bringBack(backup);
    await assertBothReplicasHave(cluster, textsWith("later", later));
    assert.ok(cluster.logLines.some((line) => /has gone on without \d+ changes/.test(line)));
  }
});
