import assert from "node:assert/strict";
import { test } from "node:test";
import { sized } from "../../tiers/run-size.ts";
import { SimCluster, someSeeds, volumeName } from "../sim-cluster.ts";
import { RescueLoad, untilJoined } from "../testing/rescue-load.ts";
import { openStopped } from "../testing/stopped-files.ts";

/** What `endisk rescue` recovers when most of a cluster's bricks are lost. */

for (const bricks of [2, 3]) {
  for (const seed of someSeeds(2)) {
    test(`a rescue from one disk of ${bricks} finds every acknowledged sector, seed ${seed}`, async () => {
      const cluster = await SimCluster.start({ seed, bricks, copies: bricks });
      const load = new RescueLoad(cluster);
      await load.written(sized({ gate: 100, release: 501 }));
      load.end();
      for (const brick of cluster.bricks) await load.rescue([brick]);
      assert.notEqual(await load.rescue(cluster.bricks), "may_be_older");
      load.check();
    });
  }
}

for (const seed of someSeeds(2)) {
  test(`a disk that was down has the data from before and after the outage, seed ${seed}`, async () => {
    const cluster = await SimCluster.start({ seed, bricks: 3, copies: 3 });
    const load = new RescueLoad(cluster);
    await cluster.run(800);
    const left = load.histories.tick();
    cluster.crash(3);
    await load.written(sized({ gate: 50, release: 200 }));
    cluster.start(3);
    await untilJoined(cluster);
    const back = load.histories.tick();
    await load.written(10);
    await load.repair();
    load.end();
    await load.rescue([3], (sector) => load.writtenSince(back, sector) ?? left);
    await load.rescue([1, 3]);
    load.check();
  });

  test(`a temporary replica's disk has all writes since it joined, seed ${seed}`, async () => {
    const cluster = await SimCluster.start({ seed, bricks: 4, copies: 3 });
    const load = new RescueLoad(cluster);
    await cluster.run(800);
    const { members, primary } = cluster.shard();
    const away = members.find((brick) => brick !== primary)!;
    const left = load.histories.tick();
    cluster.crash(away);
    const joined = await untilJoined(cluster);
    const back = load.histories.tick();
    await load.written(100);
    assert.deepEqual(cluster.shard().candidates, [joined]);
    load.end();
    const since = (sector: number) => load.writtenSince(back, sector);
    assert.equal(await load.rescue([joined], since), "incomplete");
    await load.rescue([away, joined], (sector) => since(sector) ?? left);
    load.check();
  });
}

test("a disk that missed writes and lost its index is reported as incomplete", async () => {
  const cluster = await SimCluster.start({ bricks: 3, copies: 3 });
  const load = new RescueLoad(cluster);
  await cluster.run(800);
  const left = load.histories.tick();
  cluster.crash(3);
  await load.written(sized({ gate: 50, release: 200 }));
  cluster.start(3);
  await untilJoined(cluster);
  const isWhole = () => cluster.shard().chain.length === 0 && cluster.shard().members.includes(3);
  await cluster.until(isWhole);
  await load.written(10);
  await load.repair();
  load.end();
  assert.notEqual(await load.rescue([3]), "incomplete");
  assert.equal(await load.rescue([3], () => left, "index"), "incomplete");
  load.check();
});

test("a rescue detects a missing log segment without reading the data", async () => {
  const cluster = await SimCluster.start({ bricks: 2, copies: 2 });
  const load = new RescueLoad(cluster);
  await cluster.run(800);
  // After a checkpoint the index has the chunks' locations, even if the log is lost.
  const { store } = cluster.node(1);
  store.checkpoint();
  await cluster.world.complete(store.checkpointed());
  load.end();
  const missing = async (lost: string | null) => {
    const opened = await openStopped(cluster, [1], lost);
    const volume = opened.volume(opened.state.volumes[volumeName]!);
    const runs = volume.lookup(0, 24).flatMap((grain) => volume.look(grain));
    return runs.filter(({ loss }) => loss === "chunk").length;
  };
  assert.equal(await missing(null), 0);
  const paths = cluster.world.machine(1).disk.paths();
  const counts = [];
  for (const path of paths) if (path.startsWith("log/")) counts.push(await missing(path));
  assert.notEqual(Math.max(...counts), 0);
});

for (const bricks of [2, 3]) {
  test(`one disk of ${bricks} can be rescued without its Raft state`, async () => {
    const cluster = await SimCluster.start({ bricks, copies: bricks });
    const load = new RescueLoad(cluster);
    await cluster.run(800);
    load.end();
    const opened = await openStopped(cluster, [2], "raft/");
    assert.deepEqual(
      opened.volumes.map((volume) => [volume.name, opened.isLost(volume)]),
      [["branch-1", true]],
    );
    assert.equal(await load.rescue([2], undefined, "raft/"), "incomplete");
    load.check();
  });
}

for (const seed of someSeeds(2)) {
  test(`no combination of disks presents stale data as current, seed ${seed}`, async () => {
    const cluster = await SimCluster.start({ seed, bricks: 4, copies: 2 });
    const load = new RescueLoad(cluster);
    await cluster.run(500);
    for (const away of [3, 1]) {
      cluster.crash(away);
      await load.written(100);
      cluster.start(away);
      await cluster.run(300);
    }
    load.end();
    const codes = new Set<string>();
    for (const first of cluster.bricks) {
      for (const lost of [null, "index"])
        codes.add((await load.checkFreshness([first], lost)).code);
      for (const second of cluster.bricks) {
        if (second > first) codes.add((await load.checkFreshness([first, second])).code);
      }
    }
    load.check();
    assert.ok(codes.has("newest") && codes.has("incomplete"));
  });
}
