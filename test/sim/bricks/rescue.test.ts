import assert from "node:assert/strict";
import { test } from "node:test";
import { volumeName } from "../sim-cluster.ts";
import { RescueScene } from "../testing/rescue-scene.ts";

/** What `endisk rescue` recovers when most of a cluster's bricks are lost. */

for (const bricks of [2, 3]) {
  for (const seed of [1, 2]) {
    test(`a rescue from one disk of ${bricks} finds every acknowledged sector, seed ${seed}`, async () => {
      const scene = new RescueScene(seed, { bricks, copies: bricks });
      await scene.begin();
      await scene.pass(1_500);
      scene.end();
      for (const brick of scene.cluster.bricks) await scene.rescue([brick]);
      assert.notEqual(await scene.rescue(scene.cluster.bricks), "may_be_older");
      scene.check();
      assert.ok(scene.histories.writes > 500);
    });
  }
}

for (const seed of [1, 2]) {
  test(`a disk that was down has the data from before and after the outage, seed ${seed}`, async () => {
    const scene = new RescueScene(seed, { bricks: 3, copies: 3 });
    await scene.begin();
    await scene.pass(800);
    const left = scene.histories.tick();
    scene.cluster.crash(3);
    await scene.written(200);
    scene.cluster.start(3);
    await scene.untilJoined();
    const back = scene.histories.tick();
    await scene.written(10);
    await scene.repair();
    scene.end();
    await scene.rescue([3], (sector) => scene.writtenSince(back, sector) ?? left);
    await scene.rescue([1, 3]);
    scene.check();
  });

  test(`a temporary replica's disk has all writes since it joined, seed ${seed}`, async () => {
    const scene = new RescueScene(seed, { bricks: 4, copies: 3 });
    await scene.begin();
    await scene.pass(800);
    const { members, primary } = scene.shard;
    const away = members.find((brick) => brick !== primary)!;
    const left = scene.histories.tick();
    scene.cluster.crash(away);
    const joined = await scene.untilJoined();
    const back = scene.histories.tick();
    await scene.written(100);
    assert.deepEqual(scene.shard.candidates, [joined]);
    scene.end();
    const since = (sector: number) => scene.writtenSince(back, sector);
    assert.equal(await scene.rescue([joined], since), "incomplete");
    await scene.rescue([away, joined], (sector) => since(sector) ?? left);
    scene.check();
  });
}

test("a disk that missed writes and lost its index is reported as incomplete", async () => {
  const scene = new RescueScene(1, { bricks: 3, copies: 3 });
  await scene.begin();
  await scene.pass(800);
  const left = scene.histories.tick();
  scene.cluster.crash(3);
  await scene.written(200);
  scene.cluster.start(3);
  await scene.untilJoined();
  const isWhole = () => scene.shard.chain.length === 0 && scene.shard.members.includes(3);
  await scene.cluster.world.runUntil(isWhole);
  await scene.written(10);
  await scene.repair();
  scene.end();
  assert.notEqual(await scene.rescue([3]), "incomplete");
  assert.equal(await scene.rescue([3], () => left, "index"), "incomplete");
  scene.check();
});

test("a rescue detects a missing log segment without reading the data", async () => {
  const scene = new RescueScene(1, { bricks: 2, copies: 2 });
  await scene.begin();
  await scene.pass(800);
  // After a checkpoint the index has the chunks' locations, even if the log is lost.
  const { store } = scene.cluster.nodes.get(1)!;
  store.checkpoint();
  await scene.cluster.world.complete(store.checkpointed());
  scene.end();
  const missing = async (lost: string | null) => {
    const opened = await scene.open([1], lost);
    const volume = opened.volume(opened.state.volumes[volumeName]!);
    const runs = volume.lookup(0, 24).flatMap((grain) => volume.look(grain));
    return runs.filter(({ loss }) => loss === "chunk").length;
  };
  assert.equal(await missing(null), 0);
  const paths = scene.cluster.world.machine(1).disk.paths();
  const counts = [];
  for (const path of paths) if (path.startsWith("log/")) counts.push(await missing(path));
  assert.notEqual(Math.max(...counts), 0);
});

for (const bricks of [2, 3]) {
  test(`one disk of ${bricks} can be rescued without its Raft state`, async () => {
    const scene = new RescueScene(1, { bricks, copies: bricks });
    await scene.begin();
    await scene.pass(800);
    scene.end();
    const opened = await scene.open([2], "raft/");
    assert.deepEqual(
      opened.volumes.map((volume) => [volume.name, opened.isLost(volume)]),
      [["branch-1", true]],
    );
    assert.equal(await scene.rescue([2], undefined, "raft/"), "incomplete");
    scene.check();
  });
}

for (const seed of [2, 3]) {
  test(`no combination of disks presents stale data as current, seed ${seed}`, async () => {
    const scene = new RescueScene(seed, { bricks: 4, copies: 2 });
    await scene.begin();
    await scene.pass(500);
    for (const away of [3, 1]) {
      scene.cluster.crash(away);
      await scene.written(100);
      scene.cluster.start(away);
      await scene.pass(300);
    }
    scene.end();
    const codes = new Set<string>();
    for (const first of scene.cluster.bricks) {
      for (const lost of [null, "index"])
        codes.add((await scene.checkFreshness([first], lost)).code);
      for (const second of scene.cluster.bricks) {
        if (second > first) codes.add((await scene.checkFreshness([first, second])).code);
      }
    }
    scene.check();
    assert.ok(codes.has("newest") && codes.has("incomplete"));
  });
}
