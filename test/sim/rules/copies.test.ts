import assert from "node:assert/strict";
import { test } from "node:test";
import { grainBytes } from "../../../brick/sizes.ts";
import { SimCluster } from "../sim-cluster.ts";
import { copiesOf } from "../testing/replication.ts";

/** When repair copies chunks, and when it must not. */

test("chunks of a lost brick are rebuilt even while another brick is being drained", async () => {
  const cluster = await SimCluster.start({ bricks: 4, shardCount: 1 });
  // Neither brick has a replica of the shard, so no view changes.
  const { members, primary: portal } = cluster.shard();
  const [emptied, lost] = cluster.bricks.filter((brick) => !members.includes(brick));
  const grains = Array.from({ length: 12 }, (_, grain) => grain);
  for (const grain of grains)
    await cluster.disk.writeText(portal, grain, `chunk ${grain}`, grainBytes);
  await cluster.takeDown(lost!);
  await cluster.submit({ type: "drainBrick", number: emptied!, drain: true });
  const pending = () => cluster.node(portal).repair.pendingShards().length;
  await cluster.until(() => pending() > 0);
  await cluster.until(() => pending() === 0);
  await cluster.submit({ type: "brickFailed", number: lost! });
  const isSafe = (grain: number) =>
    copiesOf(cluster, grain).filter((brick) => brick !== emptied).length >= 2;
  await cluster.poll(() => grains.every(isSafe));
  for (const grain of grains)
    assert.equal(await cluster.disk.readText(portal, grain), `chunk ${grain}`);
});

test("a brick that is down for 20 seconds and returns causes no chunk copies", async () => {
  const cluster = await SimCluster.start({ bricks: 4 });
  const away = cluster.otherThan(cluster.raftLeader);
  const portal = cluster.raftLeader;
  const grains = Array.from({ length: 8 }, (_, grain) => grain);
  for (const grain of grains)
    await cluster.disk.writeText(portal, grain, `chunk ${grain}`, grainBytes);
  assert.ok(grains.some((grain) => copiesOf(cluster, grain).includes(away)));
  await cluster.takeDown(away);
  await cluster.run(20_000);
  assert.equal(cluster.copiedBytes, 0);
  await cluster.bringBack(away);
  await cluster.run(3000);
  assert.equal(cluster.copiedBytes, 0);
  for (const grain of grains) assert.equal(copiesOf(cluster, grain).length, 2);
});
