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
import { verifyBackups } from "./verify.ts";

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

test("a store that locks every new object takes backups, and is pruned once its locks end", async () => {
  const scene = new BackupScene();
  const { store } = scene;
  const put = store.put.bind(store);
  store.put = (name, parts) =>
    put(name, parts).then(() => store.lock(name, scene.wallMs + 7 * 24 * 3_600_000));
  const repository = await scene.create();
  const volume = new MemoryVolume(1, 3 * GiB);
  // A run saves a checkpoint after each GiB that takes it ten minutes.
  const deps = { ...scene.deps(repository), progress: () => (scene.wallMs += 11 * 60_000) };
  const backUp = () => {
    for (const at of [0, GiB, 2 * GiB]) volume.writeRandom(at / grainBytes);
    return backUpVolume(deps, scene.about(volume), volume.snapshot().since(null), null);
  };
  await backUp();
  await backUp();
  // Records that go before their packs leave those unused while they are locked.
  for (const name of store.objects.keys()) {
    if (/^(backups|unfinished)/.test(name)) store.objects.delete(name);
  }
  await scene.prunes(repository, 3);
  assert.equal((await repository.namesIn("blocks/")).length, 6);
  await scene.prunes(repository, 4);
  assert.deepEqual(await repository.namesIn("blocks/"), []);
});

test("a deleted backup that returns after a prune does not make others count as damaged", async () => {
  const scene = new BackupScene();
  const repository = await scene.create();
  const [deps, volume] = [scene.deps(repository), new MemoryVolume(1)];
  const backUp = (grains: readonly number[]) => {
    for (const grain of grains) volume.writeRandom(grain);
    return backUpVolume(deps, scene.about(volume), volume.snapshot().since(null), null);
  };
  const { name } = await backUp([0, 1, 2, 3]);
  await backUp([0, 1, 2]);
  const before = new Map(scene.store.objects);
  await removeBackup(repository, name);
  await pruneNow({ repository, random: scene.random });
  for (const [stored, object] of before) {
    if (!stored.startsWith("blocks/")) scene.store.objects.set(stored, object);
  }
  const reopened = await Repository.open(scene.store, scene.seal);
  assert.deepEqual((await verifyBackups(reopened, 1, 0, scene.random)).damaged, [name]);
});
