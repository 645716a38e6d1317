import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { DiskError } from "../../../brick/platform/platform.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { Partitions } from "../engine/partitions.ts";
import { noRuns } from "../engine/soak.ts";
import { readRecord, writeRecord } from "../engine/soak-record-io.ts";
import { SimFile } from "../platform/sim-file.ts";
import { SimKvStore } from "../platform/sim-kv.ts";
import { SimCluster } from "../sim-cluster.ts";

/** Faults that the simulator injects without telling any brick. */

test("a lost write keeps the old content but still extends the file", () => {
  const file = new SimFile();
  file.write(0, [Buffer.from("kept")]);
  file.loseWrite(2, 6);
  assert.equal(file.read(0, 100).toString("latin1"), "kept\0\0\0\0");
});

test("a damaged index entry fails gets and range reads until it is written again", () => {
  const store = new SimKvStore();
  const key = Buffer.from("key");
  store.apply([{ key, value: Buffer.from("value") }], true);
  assert.ok(store.rot(new Prng(1)));
  const isRot = (error: unknown) => error instanceof DiskError && error.code === "EIO";
  assert.throws(() => store.get("key"), isRot);
  assert.throws(() => store.range("a", "z", 10), isRot);
  store.apply([{ key, value: Buffer.from("again") }], true);
  assert.equal(store.get("key")?.toString(), "again");
  assert.equal(store.isRotten, false);
});

test("every kind of partition breaks some links and later heals", async () => {
  const cluster = await SimCluster.start({ bricks: 5 });
  let healed = 0;
  const partitions = new Partitions(cluster, new Prng(2), 500, () => {
    healed += 1;
  });
  for (let round = 0; round < 40; round += 1) {
    if (round % 8 === 0) partitions.bridge();
    else partitions.part();
    assert.ok(cluster.world.network.isParted());
    await cluster.until(() => healed > round, 5_000);
    assert.ok(!cluster.world.network.isParted());
  }
  for (const [kind, count] of Object.entries(partitions.counts)) assert.ok(count > 0, kind);
  assert.ok(partitions.shapes.size > 20, `${partitions.shapes.size} distinct`);
});

test("messages sent into a dead connection are lost; the other direction still works", async () => {
  const cluster = await SimCluster.start({ bricks: 5 });
  const { network } = cluster.world;
  network.set(1, 2, { halfOpen: true });
  network.heal();
  const { dropped } = network.stats;
  const between = new Set<string>();
  network.filter = (from, to) => {
    between.add(`${from}>${to}`);
    return true;
  };
  await cluster.run(1_000);
  assert.ok(network.stats.dropped > dropped);
  assert.ok(!between.has("1>2"));
  assert.ok(between.has("2>1"));
});

test("the totals of a soak run are saved to a file and read back unchanged", () => {
  const folder = mkdtempSync(join(tmpdir(), "endisk-soak-"));
  try {
    const path = join(folder, "record.json");
    const begun = readRecord(path, 7);
    assert.deepEqual(begun, { sum: noRuns(), seedNext: 7 });
    begun.sum.runs = 3;
    begun.sum.partitionShapes.add("one");
    begun.seedNext = 10;
    writeRecord(path, begun);
    assert.deepEqual(readRecord(path, 7), begun);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});
