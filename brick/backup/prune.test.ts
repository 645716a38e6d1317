import assert from "node:assert/strict";
import { test } from "node:test";
import { GiB, grainBytes } from "../sizes.ts";
import { backUpVolume } from "./backup-run.ts";
import { fanOut } from "./digest.ts";
import { hasBit } from "./page.ts";
import { prune, pruneNow } from "./prune.ts";
import { liveBitsOf } from "./removal-list.ts";
import { Repository } from "./repository.ts";
import { removeBackup } from "./retention.ts";
import { BackupScene, MemoryVolume } from "./testing/backup-scene.ts";

test("a pack is listed once it is half unused, and its freed blocks stay listed", async () => {
  const scene = new BackupScene();
  const repository = await scene.create();
  const [deps, volume] = [scene.deps(repository), new MemoryVolume(1)];
  const grains = [...new Array(9).keys()];
  for (const grain of grains) volume.writeRandom(grain);
  const backUp = () => backUpVolume(deps, scene.about(volume), volume.snapshot().since(null), null);
  const listedCounts = async () => {
    const texts = (await repository.removalLists()).flatMap(({ list }) =>
      Object.values(list!.blocks),
    );
    return texts.map((text) => grains.filter((slot) => !hasBit(liveBitsOf(text), slot)).length);
  };
  // Like a worker, each prune begins without cached seek tables.
  const pruneOnce = async () => scene.prunes(await Repository.open(scene.store, scene.seal), 1);
  let last = await backUp();
  for (const grain of grains.slice(0, 6)) {
    volume.writeRandom(grain);
    const { name } = last;
    last = await backUp();
    await removeBackup(repository, name);
    await pruneOnce();
  }
  assert.deepEqual(await listedCounts(), [5]);
  // That list expires, and a new one takes over.
  scene.wallMs += 100 * 24 * 3_600_000;
  await pruneOnce();
  assert.deepEqual(await listedCounts(), [5]);
});

test("an unused page is listed although most of its pack is in use", async () => {
  const scene = new BackupScene();
  const repository = await scene.create();
  const [deps, volume] = [scene.deps(repository), new MemoryVolume(1, GiB)];
  for (let leaf = 0; leaf < 16; leaf += 1)
    for (const at of [0, 1]) volume.writeRandom(leaf * fanOut + at);
  const backUp = () => backUpVolume(deps, scene.about(volume), volume.snapshot().since(null), null);
  const { name } = await backUp();
  volume.writeRandom(0);
  await backUp();
  await removeBackup(repository, name);
  await scene.prunes(repository, 1);
  const lists = await repository.removalLists();
  assert.equal(lists.flatMap(({ list }) => Object.keys(list!.pages)).length, 1);
});

test("more partly used packs than one list holds are freed by several lists", async () => {
  for (const isNow of [false, true]) {
    const scene = new BackupScene();
    const repository = await scene.create();
    const deps = scene.deps(repository);
    for (const seed of [1, 2, 3, 4, 5]) {
      const volume = new MemoryVolume(seed);
      const backUp = () =>
        backUpVolume(deps, scene.about(volume), volume.snapshot().since(null), null);
      for (const grain of [0, 1, 2, 3]) volume.writeRandom(grain);
      const { name } = await backUp();
      for (const grain of [0, 1, 2]) volume.writeRandom(grain);
      await backUp();
      await removeBackup(repository, name);
    }
    let freedBytes = 0;
    for (const step of isNow ? [pruneNow] : [prune, prune]) {
      scene.wallMs += 25 * 3_600_000;
      freedBytes += (await step({ repository, random: scene.random, listPacksMax: 2 })).freedBytes;
    }
    assert.ok(freedBytes >= 5 * 3 * grainBytes);
    for (const { list } of await repository.removalLists()) {
      assert.ok(Object.keys({ ...list!.blocks, ...list!.pages }).length <= 2);
    }
  }
});
