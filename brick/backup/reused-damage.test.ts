import assert from "node:assert/strict";
import { test } from "node:test";
import { GiB } from "../sizes.ts";
import type { NamedBackup } from "./backup-record.ts";
import { backUpVolume } from "./backup-run.ts";
import { fanOut } from "./digest.ts";
import { Repository } from "./repository.ts";
import { BackupScene, MemoryVolume } from "./testing/backup-scene.ts";
import { verifyBackups } from "./verify.ts";

/** A backup of two leaves. `packs` hold the page of the first and the block of the second. */
async function beginWithTwoLeaves() {
  const scene = new BackupScene();
  const repository = await scene.create();
  const [deps, volume] = [scene.deps(repository), new MemoryVolume(1)];
  volume.writeRandom(0);
  const first = volume.snapshot();
  const older = await backUpVolume(deps, scene.about(volume), first.since(null), null);
  const [firstPages] = await repository.namesIn("pages/");
  const [firstBlocks] = await repository.namesIn("blocks/");
  volume.writeRandom(fanOut);
  const second = volume.snapshot();
  const base = await backUpVolume(deps, scene.about(volume), second.since(first), older);
  const secondBlocks = (await repository.namesIn("blocks/")).find((name) => name !== firstBlocks);
  const packs = [firstPages!, secondBlocks!].map((name) => scene.stored(name));
  const backUpAgain = (using = deps) =>
    backUpVolume(using, scene.about(volume), second.since(second), base);
  return { scene, repository, packs, backUpAgain };
}

async function assertSound(scene: BackupScene, backup: NamedBackup): Promise<void> {
  const repository = await Repository.open(scene.store, scene.seal);
  const { damaged, checked } = await verifyBackups(repository, 1, 0, scene.random);
  assert.ok(checked.some(({ name }) => name === backup.name));
  assert.ok(!damaged.includes(backup.name));
}

test("a verification goes on after a damaged page", async () => {
  const { scene, repository, packs, backUpAgain } = await beginWithTwoLeaves();
  for (const name of packs) scene.store.objects.get(name)!.bytes[50]! ^= 0xff;
  assert.equal((await verifyBackups(repository, 1, 0, scene.random)).damaged.length, 2);
  await assertSound(scene, await backUpAgain());
});

test("a missing page hides no missing pack from a brick without a cache", async () => {
  const { scene, repository, packs, backUpAgain } = await beginWithTwoLeaves();
  for (const name of packs) assert.ok(scene.store.objects.delete(name));
  await assertSound(scene, await backUpAgain(scene.deps(repository)));
});

test("a brick that resumes another's backup uploads again what the store has lost", async () => {
  for (const folder of ["blocks/", "pages/"]) {
    const scene = new BackupScene();
    const repository = await scene.create();
    const volume = new MemoryVolume(1, GiB);
    const [second, last] = [20 * fanOut, 40 * fanOut];
    for (const grain of [0, second, last]) volume.writeRandom(grain);
    const [about, source] = [scene.about(volume), volume.snapshot().since(null)];
    let firstPacks: string[] = [];
    const read: typeof source.read = async (grains) => {
      // Each read takes so long that a checkpoint follows it.
      scene.wallMs += 3_600_000;
      if (grains[0] === second) firstPacks = await repository.namesIn(folder);
      if (grains[0] === last) throw new Error("the brick has crashed");
      return source.read(grains);
    };
    const cut = backUpVolume(scene.deps(repository), about, { ...source, read }, null);
    await assert.rejects(cut, /has crashed/);
    assert.equal(firstPacks.length, 1);
    await repository.objects.remove(firstPacks);
    await assertSound(scene, await backUpVolume(scene.deps(repository), about, source, null));
  }
});
