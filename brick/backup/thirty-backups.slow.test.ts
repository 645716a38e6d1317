import assert from "node:assert/strict";
import { test } from "node:test";
import { BackupReader } from "./backup-reader.ts";
import { backUpVolume } from "./backup-run.ts";
import { prune } from "./prune.ts";
import { listBackups, removeBackup } from "./retention.ts";
import { BackupScene, MemoryVolume } from "./testing/backup-scene.ts";

const day = 24 * 3_600_000;

test("30 daily backups take little extra space, and can be deleted in any order", async () => {
  const scene = new BackupScene();
  const repository = await scene.create();
  const deps = scene.deps(repository);
  const volume = new MemoryVolume(1);
  for (let grain = 0; grain < 600; grain += 1) volume.writeRandom(grain);
  let last = volume.snapshot();
  let backup = await backUpVolume(deps, scene.about(volume), last.since(null), null);
  const firstBytes = scene.store.usedBytes();
  const kept = new Map([[backup.name, last]]);
  for (let count = 2; count <= 30; count += 1) {
    scene.wallMs += day;
    for (let changes = 0; changes < 6; changes += 1) {
      volume.writeRandom(volume.prng.between(0, 599));
    }
    const snapshot = volume.snapshot();
    backup = await backUpVolume(deps, scene.about(volume), snapshot.since(last), backup);
    kept.set(backup.name, snapshot);
    last = snapshot;
  }
  const ratio = scene.store.usedBytes() / firstBytes;
  assert.ok(ratio <= 1.35, `30 backups take ${ratio} times the first`);
  const fullBytes = scene.store.usedBytes();
  for (const name of [...kept.keys()].filter((_, index) => index % 3 !== 1)) {
    await removeBackup(repository, name);
    kept.delete(name);
  }
  for (let round = 0; round < 3; round += 1) {
    scene.wallMs += 2 * day;
    await prune({ repository, random: scene.random });
  }
  assert.ok(scene.store.usedBytes() < fullBytes, "deleted backups gave no space back");
  for (const { record, name } of await listBackups(repository)) {
    const reader = await BackupReader.open(repository, record);
    const snapshot = kept.get(name)!;
    const blocks = await reader.read(0, 600);
    for (const [grain, block] of blocks.entries()) {
      assert.deepEqual(block, snapshot.grains.get(grain));
    }
  }
  assert.equal(kept.size, 10);
});
