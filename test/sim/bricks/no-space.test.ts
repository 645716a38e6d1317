import assert from "node:assert/strict";
import { test } from "node:test";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { SimCluster } from "../sim-cluster.ts";

/** Steps other than a write of data that find no space: in a folder, the index or Raft's log. */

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

test("at a quota that refuses even overwrites, Raft's log takes from the startup reserve", async () => {
  const cluster = await SimCluster.start({ bricks: 1, copies: 1, shardCount: 1 });
  const { disk } = cluster.world.machine(1);
  const { startupReserve } = cluster.node(1).store;
  await cluster.until(() => startupReserve.sizeBytes >= 8 * MiB, 60_000);
  const reservedBytes = startupReserve.sizeBytes;
  let isFull = true;
  disk.fault = (call, path) => {
    isFull &&= startupReserve.sizeBytes >= reservedBytes;
    return isFull && call === "write" && path.startsWith("raft/") ? "EDQUOT" : null;
  };
  await cluster.api("POST /v1/volumes", { name: "late", sizeBytes: 64 * MiB, copies: 1 });
  assert.equal(isFull, false);
});
