import assert from "node:assert/strict";
import { test } from "node:test";
import { ArchiveReader } from "./backup-reader.ts";
import { archiveVolume } from "./backup-run.ts";
import { listArchives, removeArchive } from "./keeping.ts";
import { prune } from "./prune.ts";
import { ArchiveScene, MemoryVolume } from "./testing/backup-scene.ts";

const day = 24 * 3_600_000;

test("archives can be deleted in any order, and thirty days of changes take little", async () => {
  const scene = new ArchiveScene();
  const repository = await scene.create();
  const deps = scene.deps(repository);
  const volume = new MemoryVolume(1);
  for (let grain = 0; grain < 600; grain += 1) volume.writeRandom(grain);
  let last = volume.snapshot();
  let archive = await archiveVolume(deps, scene.about(volume), last.since(null), null);
  const firstBytes = scene.store.usedBytes();
  const kept = new Map([[archive.name, last]]);
  for (let count = 2; count <= 30; count += 1) {
    scene.wallMs += day;
    for (let changes = 0; changes < 6; changes += 1) {
      volume.writeRandom(volume.prng.between(0, 599));
    }
    const snapshot = volume.snapshot();
    archive = await archiveVolume(deps, scene.about(volume), snapshot.since(last), archive);
    kept.set(archive.name, snapshot);
    last = snapshot;
  }
  const ratio = scene.store.usedBytes() / firstBytes;
  assert.ok(ratio <= 1.35, `30 archives take ${ratio} times the first`);
  const fullBytes = scene.store.usedBytes();
  for (const name of [...kept.keys()].filter((_, index) => index % 3 !== 1)) {
    await removeArchive(repository, name);
    kept.delete(name);
  }
  for (let round = 0; round < 3; round += 1) {
    scene.wallMs += 2 * day;
    await prune({ repository, random: scene.random });
  }
  assert.ok(scene.store.usedBytes() < fullBytes, "deleted archives gave no space back");
  for (const { record, name } of await listArchives(repository)) {
    const reader = await ArchiveReader.open(repository, record);
    const snapshot = kept.get(name)!;
    const blocks = await reader.read(0, 600);
    for (const [grain, block] of blocks.entries()) {
      assert.deepEqual(block, snapshot.grains.get(grain));
    }
  }
  assert.equal(kept.size, 10);
});
