import assert from "node:assert/strict";
import { test } from "node:test";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { SimCluster } from "../sim-cluster.ts";

/** Steps other than a write that find no space: the flush of a folder, and reopening the index. */

test("a brick whose folders cannot always be flushed goes on, and loses nothing", async () => {
  const sizes = { capacityBytes: 256 * MiB, segmentBytes: MiB };
  const cluster = await SimCluster.start({ bricks: 1, copies: 1, shardCount: 1, ...sizes });
  const machine = cluster.world.machine(1);
  const { disk, bootCount } = machine;
  disk.dials.folderRefusalChance = 0.5;
  const grains = Array.from({ length: (12 * MiB) / grainBytes }, (_, grain) => grain);
  for (const grain of grains) {
    const write = () => cluster.answerTo(cluster.disk.askWrite(1, grain, `${grain}`, grainBytes));
    // While a flush waits, the brick is full, and may refuse new data.
    await cluster.poll(async () => (await write()) === "good");
  }
  assert.ok(disk.refusals.folders > 5);
  assert.deepEqual([machine.running, machine.bootCount], [true, bootCount]);
  cluster.crash(1);
  disk.dials.folderRefusalChance = 0;
  await cluster.boot(1);
  assert.equal(cluster.node(1).store.damage.length, 0);
  for (const grain of grains) assert.equal(await cluster.disk.readText(1, grain), `${grain}`);
});

test("a brick whose index finds no space to reopen starts anew, and waits for space", async () => {
  const cluster = await SimCluster.start({ shardCount: 1 });
  const machine = cluster.world.machine(3);
  const { disk, bootCount } = machine;
  await cluster.disk.write(0, MiB);
  disk.fault = (_call, path) => (path === "index" ? "ENOSPC" : null);
  cluster.node(3).store.checkpoint();
  await cluster.run(8000);
  assert.deepEqual([machine.running, machine.bootCount], [true, bootCount + 1]);
  disk.fault = null;
  await cluster.until(() => !cluster.isDown(3) && cluster.isWhole(), 60_000);
  await cluster.disk.verifyRange(0, MiB, { through: 3, retry: true });
});
