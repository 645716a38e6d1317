import assert from "node:assert/strict";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { FakeTime } from "../platform/testing/fake-time.ts";
import { GiB, grainBytes, MiB, TiB } from "../sizes.ts";
import { BackupReader } from "./backup-reader.ts";
import { encodeBackup, unfinishedName } from "./backup-record.ts";
import { backUpVolume } from "./backup-run.ts";
import { fanOut } from "./digest.ts";
import { foundBackups } from "./found-backup.ts";
import { prune } from "./prune.ts";
import { Repository } from "./repository.ts";
import { restoreTo, streamOf } from "./restore.ts";
import { expireBackups, listBackups, lockBackup, removeBackup } from "./retention.ts";
import { StoreError } from "./store/backup-store.ts";
import { newIdentity } from "./store/repository-key.ts";
import { clockOf } from "./store/testing/fake-clock.ts";
import { MemoryStore } from "./store/testing/memory-store.ts";
import { BackupScene, beginScene, MemoryVolume } from "./testing/backup-scene.ts";
import { verifyBackups } from "./verify.ts";

const day = 24 * 3_600_000;

function filled(volume: MemoryVolume, grains: number, content = 1): MemoryVolume {
  for (let grain = 0; grain < grains; grain += 1) volume.write(grain, content);
  return volume;
}

const isStoreFault = (fault: string) => (error: unknown) =>
  error instanceof StoreError && error.fault === fault;

test("an encrypted repository opens only with its key, and stores no plaintext", async () => {
  const scene = new BackupScene();
  const repository = await scene.create(true);
  const volume = filled(new MemoryVolume(1), 60);
  const snapshot = volume.snapshot();
  await backUpVolume(scene.deps(repository), scene.about(volume), snapshot.since(null), null);
  for (const [name, { bytes }] of scene.store.objects) {
    assert.ok(name === "repository.json" || bytes.includes("age-encryption.org/v1"), name);
  }
  const other = { ...scene.seal, identity: newIdentity(scene.random) };
  await assert.rejects(
    Repository.open(scene.store, other),
    /the key is not that of the repository/,
  );
  const again = await Repository.open(scene.store, scene.seal);
  const [backup] = await listBackups(again);
  const reader = await BackupReader.open(again, backup!.record);
  // Read out of order: each 64 KiB of an encrypted object can be decrypted separately.
  for (const grain of [59, 0, 17, 60]) {
    const [block] = await reader.read(grain, 1);
    assert.deepEqual(block, snapshot.grains.get(grain) ?? null);
  }
  // A later build's record stops whatever deletes, but hides no other backup.
  await again.objects.put(`backups/${"5".repeat(32)}`, [Buffer.from('{"version":99}')]);
  const listed = (await foundBackups(again)).map((found) => found.volume);
  assert.deepEqual(listed, [backup!.record.volume.name, "(unknown format version)"]);
  await assert.rejects(listBackups(again), /format version 99/);
  await assert.rejects(prune({ repository: again, random: scene.random }), /format version 99/);
});

test("a restore writes only the blocks that the target does not already hold", async () => {
  const scene = new BackupScene();
  const repository = await scene.create();
  const volume = filled(new MemoryVolume(1), 50);
  const snapshot = volume.snapshot();
  const { record } = await backUpVolume(
    scene.deps(repository),
    scene.about(volume),
    snapshot.since(null),
    null,
  );
  const disk = Buffer.alloc(volume.sizeBytes);
  const written: number[] = [];
  const target = {
    mayHaveData: () => true,
    read: async (at: number) => disk.subarray(at, at + grainBytes),
    write: async (at: number, block: Buffer) => {
      written.push(at / grainBytes);
      block.copy(disk, at);
    },
  };
  const reader = await BackupReader.open(repository, record);
  await restoreTo(reader, target, () => {});
  assert.ok(disk.equals(snapshot.bytes()));
  assert.equal(written.length, 50);
  written.length = 0;
  disk.fill(3, 7 * grainBytes, 7 * grainBytes + 5);
  disk.fill(3, 300 * grainBytes, 300 * grainBytes + 5);
  await restoreTo(reader, target, () => {});
  assert.ok(disk.equals(snapshot.bytes()));
  assert.deepEqual(
    written.toSorted((a, b) => a - b),
    [7, 300],
  );
});

test("an interrupted backup resumes from its last checkpoint", async () => {
  const scene = new BackupScene();
  const repository = await scene.create();
  const volume = new MemoryVolume(1, 768 * MiB);
  for (let grain = 0; grain < volume.grainCount; grain += 13) volume.write(grain, 1);
  const all = Math.ceil(volume.grainCount / 13);
  const snapshot = volume.snapshot();
  const about = scene.about(volume);
  const stop = new AbortController();
  const progress = (doneBytes: number) => {
    // Simulate a slow link, on which the backup takes hours.
    scene.wallMs += 60_000;
    if (doneBytes >= 0.9 * all * grainBytes) stop.abort();
  };
  const deps = { ...scene.deps(repository), signal: stop.signal, progress };
  await assert.rejects(backUpVolume(deps, about, snapshot.since(null), null));
  const again = snapshot.since(null);
  const backup = await backUpVolume(scene.deps(repository), about, again, null);
  const share = again.readGrains.length / all;
  assert.ok(share < 0.4, `${share} of the volume was read again`);
  const reader = await BackupReader.open(repository, backup.record);
  for (const grain of [0, 13 * 500, 13 * (all - 1)]) {
    assert.deepEqual((await reader.read(grain, 1))[0], snapshot.grains.get(grain));
  }
});

test("retention never deletes locked backups, backups in use or the newest backup", async () => {
  const scene = new BackupScene();
  const repository = await scene.create();
  const deps = scene.deps(repository);
  const volume = filled(new MemoryVolume(1), 10);
  const names: string[] = [];
  for (let count = 0; count < 5; count += 1) {
    scene.wallMs += day;
    volume.write(3, 100 + count);
    const source = volume.snapshot().since(null);
    names.push((await backUpVolume(deps, scene.about(volume), source, null)).name);
  }
  await lockBackup(repository, names[1]!, scene.wallMs + 10 * day);
  // Locking again with an earlier expiry does not shorten the lock.
  await lockBackup(repository, names[1]!, scene.wallMs + day);
  scene.wallMs += 2 * day;
  await assert.rejects(removeBackup(repository, names[1]!), isStoreFault("locked"));
  const owner = { clusterId: "c".repeat(32), uuids: [volume.uuid] };
  await expireBackups(repository, owner, { keep: {}, used: [names[2]!] });
  const left = (await listBackups(repository)).map(({ name }) => name);
  assert.deepEqual(left, [names[4], names[2], names[1]]);
});

test("verification reports the backups that need a damaged block", async () => {
  const scene = new BackupScene();
  const repository = await scene.create();
  const [firstVolume, secondVolume] = [
    filled(new MemoryVolume(1), 20),
    filled(new MemoryVolume(2), 20, 2),
  ];
  const first = await backUpVolume(
    scene.deps(repository),
    scene.about(firstVolume),
    firstVolume.snapshot().since(null),
    null,
  );
  const packs = new Set(scene.store.objects.keys());
  await backUpVolume(
    scene.deps(repository),
    scene.about(secondVolume),
    secondVolume.snapshot().since(null),
    null,
  );
  assert.deepEqual((await verifyBackups(repository, 1, 0, scene.random)).damaged, []);
  const pack = [...packs].find((name) => name.startsWith("blocks/"))!;
  scene.store.objects.get(pack)!.bytes[100]! ^= 1;
  const damaged = await verifyBackups(repository, 1, 0, scene.random);
  assert.deepEqual(damaged.damaged, [first.name]);
  scene.store.objects.delete(pack);
  const missing = await verifyBackups(repository, 0, 0, scene.random);
  assert.deepEqual(missing.damaged, [first.name]);
});

test("the next backup uploads lost or damaged packs again", async () => {
  for (const loss of ["a pack is gone", "a pack is damaged", "a page is gone"] as const) {
    const scene = new BackupScene();
    const repository = await scene.create();
    const deps = scene.deps(repository);
    const volume = filled(new MemoryVolume(1), 300);
    const first = volume.snapshot();
    const backup = await backUpVolume(deps, scene.about(volume), first.since(null), null);
    const folder = loss === "a page is gone" ? "pages/" : "blocks/";
    const name = [...scene.store.objects.keys()].find((key) => key.startsWith(folder))!;
    if (loss === "a pack is damaged") {
      scene.store.objects.get(name)!.bytes[50]! ^= 1;
      const { damaged } = await verifyBackups(repository, 1, 0, scene.random);
      assert.deepEqual(damaged, [backup.name]);
    } else scene.store.objects.delete(name);
    volume.write(3, 2);
    const second = volume.snapshot();
    const again = await backUpVolume(deps, scene.about(volume), second.since(first), backup);
    const reader = await BackupReader.open(repository, again.record);
    for (const [grain, block] of (await reader.read(0, 300)).entries()) {
      assert.ok(block!.equals(second.grains.get(grain)!), `${loss}: grain ${grain}`);
    }
  }
});

test("a damaged backup record or prune list does not affect other backups", async () => {
  const scene = new BackupScene();
  const repository = await scene.create(true);
  const deps = scene.deps(repository);
  const [firstVolume, secondVolume] = [
    filled(new MemoryVolume(1), 20),
    filled(new MemoryVolume(2), 20, 2),
  ];
  const bad = await backUpVolume(
    deps,
    scene.about(firstVolume),
    firstVolume.snapshot().since(null),
    null,
  );
  const good = await backUpVolume(
    deps,
    scene.about(secondVolume),
    secondVolume.snapshot().since(null),
    null,
  );
  scene.store.objects.get(scene.stored(bad.name))!.bytes[300]! ^= 1;
  const listed = (await listBackups(repository)).map(({ name }) => name);
  assert.deepEqual(listed, [good.name]);
  const { damaged } = await verifyBackups(repository, 1, 0, scene.random);
  assert.deepEqual(damaged, [bad.name]);
  await backUpVolume(deps, scene.about(firstVolume), firstVolume.snapshot().since(null), null);
  // The damaged backup's blocks are unknown, so prunes fail until it is deleted.
  await assert.rejects(prune({ repository, random: scene.random }), /backup delete/);
  await removeBackup(repository, bad.name);
  await removeBackup(repository, good.name);
  scene.wallMs += 3 * day;
  await prune({ repository, random: scene.random });
  const list = [...scene.store.objects.keys()].find((name) => name.startsWith("removals/"))!;
  scene.store.objects.get(list)!.bytes[300]! ^= 1;
  const again = await backUpVolume(
    deps,
    scene.about(firstVolume),
    firstVolume.snapshot().since(null),
    null,
  );
  scene.wallMs += 3 * day;
  await prune({ repository, random: scene.random });
  assert.equal(scene.store.objects.has(list), false);
  const reader = await BackupReader.open(repository, again.record);
  assert.deepEqual((await reader.read(7, 1))[0], firstVolume.snapshot().grains.get(7));
});

test("a prune keeps blocks that a backup shares with a damaged unfinished backup", async () => {
  const scene = new BackupScene();
  const repository = await scene.create();
  const deps = scene.deps(repository);
  const volume = filled(new MemoryVolume(1), 3 * fanOut);
  const first = volume.snapshot();
  const backup = await backUpVolume(deps, scene.about(volume), first.since(null), null);
  volume.write(2 * fanOut, 2);
  const about = scene.about(volume);
  const begun = await backUpVolume(deps, about, volume.snapshot().since(first), backup);
  await repository.objects.put(unfinishedName(about.snapshot.id, volume.uuid), [
    encodeBackup(begun.record),
  ]);
  await repository.objects.remove([begun.name]);
  // Damage the last hash tree leaf of the unfinished backup. Its other leaves are shared.
  // The damage is made inside the seal, or it would take the root page along.
  const pack = `pages/${begun.record.top.place.slice(0, 24)}`;
  const { bytes } = (await repository.objects.get(pack))!;
  bytes[50]! ^= 1;
  await repository.objects.put(pack, [bytes]);
  for (let days = 0; days < 3; days += 1) {
    scene.wallMs += 2 * day;
    await prune({ repository, random: scene.random });
  }
  const { damaged } = await verifyBackups(repository, 1, 0, scene.random);
  assert.deepEqual(damaged, []);
});

test("a prune refuses a damaged page, even if an unfinished backup has led to it first", async () => {
  const { scene, repository, deps, volume, snapshot } = await beginScene();
  const about = scene.about(volume);
  const { record } = await backUpVolume(deps, about, snapshot.since(null), null);
  await repository.objects.put(unfinishedName(about.snapshot.id, volume.uuid), [
    encodeBackup(record),
  ]);
  const pack = `pages/${record.top.place.slice(0, 24)}`;
  const { bytes } = (await repository.objects.get(pack))!;
  bytes[50]! ^= 1;
  await repository.objects.put(pack, [bytes]);
  await assert.rejects(scene.prunes(repository, 1), /is damaged or gone/);
});

test("a restore continues past a damaged block and reports its range", async () => {
  const scene = new BackupScene();
  const repository = await scene.create();
  const volume = new MemoryVolume(1);
  for (let grain = 0; grain < 10; grain += 1) volume.writeRandom(grain);
  const source = volume.snapshot().since(null);
  const { record } = await backUpVolume(scene.deps(repository), scene.about(volume), source, null);
  const pack = [...scene.store.objects.keys()].find((name) => name.startsWith("blocks/"))!;
  scene.store.objects.get(pack)!.bytes[40]! ^= 1;
  const disk = Buffer.alloc(volume.sizeBytes);
  const target = {
    mayHaveData: () => true,
    read: async (at: number) => disk.subarray(at, at + grainBytes),
    write: async (at: number, block: Buffer) => void block.copy(disk, at),
  };
  const damaged = await restoreTo(await BackupReader.open(repository, record), target, () => {});
  assert.deepEqual(damaged, [{ offsetBytes: damaged[0]!.offsetBytes, lengthBytes: grainBytes }]);
  const whole = volume.snapshot().bytes();
  whole.fill(0, damaged[0]!.offsetBytes, damaged[0]!.offsetBytes + grainBytes);
  assert.ok(disk.equals(whole));
  const stream = streamOf(await BackupReader.open(repository, record), () => {});
  await assert.rejects(buffer(stream), /the block at 0 of disk1 is damaged/);
});

test("a mistyped recovery key is refused, and the error does not reveal it", async () => {
  const scene = new BackupScene();
  await scene.create(true);
  const typo = scene.seal.identity.replace(/.$/, (last) => (last === "Q" ? "P" : "Q"));
  await assert.rejects(
    Repository.open(scene.store, { ...scene.seal, identity: typo }),
    (error: Error) => {
      return /mistyped/.test(error.message) && !error.message.includes("SECRET");
    },
  );
});

test("with 50 ms latency, the first read of a 128 GiB backup takes under a second", async () => {
  const scene = new BackupScene();
  const repository = await scene.create();
  const volume = new MemoryVolume(1, 128 * GiB);
  for (let grain = 0; grain < volume.grainCount; grain += 5_021) volume.write(grain, 1);
  const snapshot = volume.snapshot();
  await backUpVolume(scene.deps(repository), scene.about(volume), snapshot.since(null), null);
  const time = new FakeTime();
  const store = new MemoryStore(clockOf(time));
  for (const [name, object] of scene.store.objects) store.objects.set(name, object);
  store.faults.delayMs = 50;
  const begunMs = time.nowMs;
  const first = await time.until(
    (async () => {
      const opened = await Repository.open(store, scene.seal);
      const [backup] = await listBackups(opened);
      const reader = await BackupReader.open(opened, backup!.record);
      return reader.read(5_021 * 100, 1);
    })(),
  );
  assert.deepEqual(first[0], snapshot.grains.get(5_021 * 100));
  const tookMs = time.nowMs - begunMs;
  assert.ok(tookMs <= 1000, `it took ${tookMs} ms`);
});

test("a store cannot switch encryption off, or stop a restore, through repository.json", async () => {
  const scene = new BackupScene();
  const volume = new MemoryVolume(1);
  const backUp = (repository: Repository) =>
    backUpVolume(scene.deps(repository), scene.about(volume), volume.snapshot().since(null), null);
  await backUp(await scene.create(true));
  const file = scene.store.objects.get("repository.json")!;
  file.bytes = Buffer.from(String(file.bytes).replace("true", "false"));
  const damage: string[] = [];
  const seal = { ...scene.seal, isEncrypted: true, onDamage: (what: string) => damage.push(what) };
  volume.writeRandom(0);
  const { record } = await backUp(await Repository.open(scene.store, seal));
  assert.match(damage[0]!, /repository.json .* was changed/);
  const block = volume.snapshot().grains.get(0)!;
  assert.ok(
    [...scene.store.objects.values()].every(({ bytes }) => !bytes.includes(block.subarray(0, 64))),
  );
  scene.store.objects.delete("repository.json");
  const reader = await BackupReader.open(await Repository.open(scene.store, seal), record);
  assert.deepEqual(await reader.read(0, 1), [block]);
});

test("a lock keeps all that a restore needs from somebody with the store's credentials", async () => {
  const { scene, repository, deps, volume, snapshot } = await beginScene();
  const { name } = await backUpVolume(deps, scene.about(volume), snapshot.since(null), null);
  await lockBackup(repository, name, scene.wallMs + day);
  for (const stored of scene.store.objects.keys())
    await scene.store.remove([stored]).catch(() => {});
  const kinds = [...scene.store.objects.keys()].map((stored) => stored.split("/")[0]).sort();
  assert.deepEqual(kinds, ["backups", "blocks", "locks", "pages", "repository.json"]);
});

test("backups from a time when the clock was ahead expire like any others", async () => {
  const { scene, repository, deps, volume, snapshot } = await beginScene();
  const owner = { clusterId: "c".repeat(32), uuids: [volume.uuid] };
  const names: string[] = [];
  for (const days of [365, 1, -364, 1]) {
    scene.wallMs += days * day;
    names.push((await backUpVolume(deps, scene.about(volume), snapshot.since(null), null)).name);
    await expireBackups(repository, owner, { keep: { daily: 2 }, used: [] });
    assert.deepEqual((await repository.namesIn("backups/")).sort(), names.slice(-2).sort());
  }
});

test("restoring a nearly empty volume of 1 TiB to a new file reads and writes only its data", async () => {
  const scene = new BackupScene();
  const repository = await scene.create();
  const volume = filled(new MemoryVolume(1, TiB), 3);
  const source = volume.snapshot().since(null);
  const look = async (first: number, count: number) =>
    first === 0 ? source.look(first, count, false) : new Uint8Array(count);
  const { record } = await backUpVolume(
    scene.deps(repository),
    scene.about(volume),
    { ...source, look },
    null,
  );
  const written: number[] = [];
  const target = {
    mayHaveData: () => false,
    read: () => assert.fail("a hole was read"),
    write: async (at: number) => void written.push(at / grainBytes),
  };
  const reader = await BackupReader.open(repository, record);
  const progress = [await reader.progressAt(0), await reader.progressAt(256)];
  const totalBytes = 3 * grainBytes;
  assert.deepEqual(
    progress,
    [0, totalBytes].map((doneBytes) => ({ doneBytes, totalBytes })),
  );
  const totals = new Set<number>();
  await restoreTo(reader, target, (_, all) => totals.add(all));
  assert.deepEqual([written, [...totals]], [[0, 1, 2], [3 * grainBytes]]);
});

test("no name in a repository has a character that exFAT or SMB refuses", async () => {
  const { scene, repository, deps, volume, snapshot } = await beginScene();
  const { name } = await backUpVolume(deps, scene.about(volume), snapshot.since(null), null);
  await lockBackup(repository, name, scene.wallMs + 1);
  const names = new Set(scene.store.objects.keys());
  scene.wallMs += day;
  await removeBackup(repository, name);
  await scene.prunes(repository, 2);
  for (const stored of [...names, ...scene.store.objects.keys()])
    assert.match(stored, /^[a-z0-9./-]+$/);
});
