import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB, TiB } from "../sizes.ts";
import { BackupReader } from "./backup-reader.ts";
import type { NamedBackup } from "./backup-record.ts";
import { backUpVolume, type RunDeps } from "./backup-run.ts";
import { prune } from "./prune.ts";
import type { NamedList } from "./removal-list.ts";
import type { Repository } from "./repository.ts";
import { removeBackup } from "./retention.ts";
import { digestOfSource } from "./source-digest.ts";
import {
  BackupScene,
  beginScene,
  type MemorySnapshot,
  MemoryVolume,
} from "./testing/backup-scene.ts";

async function restored(repository: Repository, { record }: NamedBackup): Promise<Buffer> {
  const reader = await BackupReader.open(repository, record);
  const blocks = await reader.read(0, reader.sizeBytes / 65_536);
  return Buffer.concat(blocks.map((block) => block ?? Buffer.alloc(65_536)));
}

async function assertHolds(repository: Repository, backup: NamedBackup, was: MemorySnapshot) {
  assert.ok((await restored(repository, backup)).equals(was.bytes()), "the backup has other data");
}

test("a backup restores the snapshot's data, and later backups send only changes", async () => {
  const scene = new BackupScene();
  const repository = await scene.create();
  const deps = scene.deps(repository);
  const volume = new MemoryVolume(1);
  for (let grain = 0; grain < 300; grain += 1) volume.write(grain, 1);
  volume.writeZeros(301);
  const first = volume.snapshot();
  const backup = await backUpVolume(deps, scene.about(volume), first.since(null), null);
  await assertHolds(repository, backup, first);

  volume.write(5, 2);
  volume.unmap(7);
  volume.write(600, 2);
  const second = volume.snapshot();
  const source = second.since(first);
  const later = await backUpVolume(deps, scene.about(volume), source, backup);
  assert.deepEqual(
    source.readGrains.toSorted((a, b) => a - b),
    [5, 600],
  );
  await assertHolds(repository, later, second);
  await assertHolds(repository, backup, first);
  assert.notEqual(later.record.digest, backup.record.digest);
});

test("a backup of an unchanged, mostly empty volume reads no data", async () => {
  const scene = new BackupScene();
  const repository = await scene.create();
  const volume = new MemoryVolume(1, 256 * MiB);
  for (const grain of [0, 5, 3000]) volume.write(grain, 1);
  const first = volume.snapshot();
  const about = scene.about(volume);
  const backup = await backUpVolume(scene.deps(repository), about, first.since(null), null);
  const source = volume.snapshot().since(first);
  const later = await backUpVolume(scene.deps(repository), about, source, backup);
  assert.deepEqual(source.readGrains, []);
  assert.equal(later.record.digest, backup.record.digest);
});

test("a backup whose base is gone reads the volume's data, and none of its empty space", async () => {
  const scene = new BackupScene();
  const deps = scene.deps(await scene.create());
  const volume = new MemoryVolume(1, 128 * MiB);
  for (const grain of [0, 5]) volume.write(grain, 1);
  const source = volume.snapshot().since(volume.snapshot());
  await backUpVolume(deps, scene.about(volume), source, null);
  assert.deepEqual(source.readGrains, [0, 5]);
});

test("equal volumes of different clusters have the same digest and are uploaded once", async () => {
  const scene = new BackupScene();
  const repository = await scene.create();
  const [firstVolume, secondVolume] = [new MemoryVolume(1), new MemoryVolume(2)];
  for (let grain = 0; grain < 40; grain += 1) firstVolume.write(grain, 1);
  // Give the second volume the same final content through a different sequence of writes.
  for (let grain = 39; grain >= 0; grain -= 1) secondVolume.write(grain, 9);
  for (let grain = 39; grain >= 0; grain -= 1) secondVolume.write(grain, 1);
  const first = await backUpVolume(
    scene.deps(repository),
    scene.about(firstVolume),
    firstVolume.snapshot().since(null),
    null,
  );
  const sentBytes = scene.store.usedBytes();
  // Back up with an empty deduplication cache, as a different cluster would.
  const second = await backUpVolume(
    scene.deps(repository),
    scene.about(secondVolume),
    secondVolume.snapshot().since(null),
    null,
  );
  assert.equal(second.record.digest, first.record.digest);
  assert.notEqual(second.name, first.name);
  assert.ok(scene.store.usedBytes() - sentBytes < 2048, "blocks were sent twice");
});

test("a backup uploads blocks again if they were pruned from its base backup", async () => {
  const { scene, repository, deps, volume, snapshot: first } = await beginScene();
  const last = await backUpVolume(deps, scene.about(volume), first.since(null), null);
  await removeBackup(repository, last.name);
  const pages = [...scene.store.objects].filter(([name]) => name.startsWith("pages/"));
  await scene.prunes(repository, 2);
  // Put the index pages back, as if the prune had been killed after deleting only the blocks.
  for (const [name, object] of pages) scene.store.objects.set(name, object);

  volume.write(5, 2);
  const second = volume.snapshot();
  const later = await backUpVolume(deps, scene.about(volume), second.since(first), last);
  await assertHolds(repository, later, second);
});

test("a backup that stalled for days notices that its own blocks were pruned", async () => {
  const { scene, repository, deps, volume, snapshot } = await beginScene();
  let asked = 0;
  const confirm = async () => {
    asked += 1;
    if (asked === 1) await scene.prunes(repository, 2);
    return true;
  };
  const source = snapshot.since(null);
  const backup = await backUpVolume({ ...deps, confirm }, scene.about(volume), source, null);
  await assertHolds(repository, backup, snapshot);
  assert.equal(asked, 2);
});

test("blocks scheduled for pruning are uploaded again, even if a newer backup uses them", async () => {
  const { scene, repository, deps, volume, snapshot } = await beginScene();
  const backup = (known: RunDeps = deps) =>
    backUpVolume(known, scene.about(volume), snapshot.since(null), null);
  const { name } = await backup();
  const record = scene.store.objects.get(scene.stored(name))!;
  await removeBackup(repository, name);
  await scene.prunes(repository, 1);
  deps.known.forgetListed((await repository.removalLists()) as readonly NamedList[]);
  // Put the backup back, as if another run had published it without seeing the removal list.
  scene.store.objects.set(scene.stored(name), record);
  scene.wallMs += 25 * 3_600_000;
  const confirm = async () => {
    await removeBackup(repository, name);
    await prune(deps);
    return true;
  };
  await assertHolds(repository, await backup({ ...deps, confirm }), snapshot);
});

test("the dedup cache drops pruned blocks, even after the record of the prune expired", async () => {
  const scene = new BackupScene();
  const repository = await scene.create();
  const deps = scene.deps(repository);
  const [large, small, alone] = [new MemoryVolume(1), new MemoryVolume(2), new MemoryVolume(3)];
  for (let grain = 0; grain < 40; grain += 1) large.write(grain, 1);
  small.write(0, 1);
  alone.write(0, 2);
  const backup = (volume: MemoryVolume) =>
    backUpVolume(deps, scene.about(volume), volume.snapshot().since(null), null);
  const old = [await backup(large), await backup(alone)];
  // This backup still uses one block of a pack file that the old backups share.
  await backup(small);
  for (const { name } of old) await removeBackup(repository, name);
  await scene.prunes(repository, 3);
  const [list] = await repository.removalLists();
  for (let months = 0; months < 3; months += 1) {
    await backup(small);
    scene.wallMs += 31 * 24 * 3_600_000;
  }
  await prune(deps);
  const lists = await repository.removalLists();
  assert.ok(lists.every(({ name }) => name !== list?.name));
  await assertHolds(repository, await backup(large), large.snapshot());
  await assertHolds(repository, await backup(alone), alone.snapshot());
});

test("a retry replaces a backup whose run stalled for days before committing it", async () => {
  const { scene, repository, deps, volume, snapshot } = await beginScene();
  const about = scene.about(volume);
  const { name } = await backUpVolume(deps, about, snapshot.since(null), null);
  const record = scene.store.objects.get(scene.stored(name))!;
  await removeBackup(repository, name);
  await scene.prunes(repository, 2);
  // As if the run had been killed right after publishing, before it noticed the delay.
  scene.store.objects.set(scene.stored(name), record);
  const backup = await backUpVolume(deps, about, snapshot.since(null), null);
  await assertHolds(repository, backup, snapshot);
  assert.equal(scene.store.objects.has(scene.stored(name)), false);
});

test("a prune right before a backup is published frees nothing that the backup uses", async () => {
  const { scene, repository, deps, volume, snapshot } = await beginScene();
  const backup = async (confirm: () => Promise<boolean>) => {
    const source = snapshot.since(null);
    const made = await backUpVolume({ ...deps, confirm }, scene.about(volume), source, null);
    await assertHolds(repository, made, snapshot);
    return made.name;
  };
  const first = await backup(async () => {
    // The pack files were just uploaded, so the prune does not even schedule them for removal.
    assert.deepEqual(await prune(deps), { freedBytes: 0, laterBytes: 0 });
    return true;
  });
  await removeBackup(repository, first);
  scene.wallMs += 25 * 3_600_000;
  await backup(async () => {
    assert.ok((await prune(deps)).laterBytes > 0);
    assert.equal((await prune(deps)).freedBytes, 0);
    return true;
  });
});

test("a backup of 20 TiB looks at no more than one of 1 TiB, and keeps what is unchanged", async () => {
  const lookCounts: number[] = [];
  for (const sizeBytes of [TiB, 20 * TiB]) {
    const scene = new BackupScene();
    const repository = await scene.create();
    const volume = new MemoryVolume(1, sizeBytes);
    let lookCount = 0;
    let base: NamedBackup | null = null;
    let older: MemorySnapshot | null = null;
    const last = sizeBytes / 65_536 - 1;
    for (const grain of [5, 4_000_000, last, 2_000_000]) {
      volume.writeRandom(grain);
      if (grain === last) volume.unmap(5);
      const snapshot = volume.snapshot();
      const source = snapshot.since(older);
      const look: typeof source.look = (...asked) => {
        lookCount += 1;
        return source.look(...asked);
      };
      base = await backUpVolume(
        scene.deps(repository),
        scene.about(volume),
        { ...source, look },
        base,
      );
      older = snapshot;
      assert.deepEqual(source.readGrains, [grain]);
      const reader = await BackupReader.open(repository, base.record);
      for (const at of [5, 4_000_000, last, 2_000_000]) {
        assert.deepEqual(await reader.read(at, 1), [snapshot.grains.get(at) ?? null]);
      }
      assert.equal(
        base.record.digest,
        (await digestOfSource(snapshot.since(null))).toString("hex"),
      );
    }
    lookCounts.push(lookCount);
  }
  assert.ok(lookCounts[0]! < 50 && lookCounts[0] === lookCounts[1], `${lookCounts}`);
});

test("a volume too large to back up is refused before memory is allocated", async () => {
  const scene = new BackupScene();
  const repository = await scene.create();
  const volume = new MemoryVolume(1, 65 * TiB);
  const source = volume.snapshot().since(null);
  const about = scene.about(volume);
  const run = async () => backUpVolume(scene.deps(repository), about, source, null);
  await assert.rejects(run, /up to 64TiB, and this one has 65TiB/);
  await assert.rejects(digestOfSource(source), /up to 64TiB/);
});
