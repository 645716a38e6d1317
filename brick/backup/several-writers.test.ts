import assert from "node:assert/strict";
import { test } from "node:test";
import { BackupReader } from "./backup-reader.ts";
import { encodeBackup, type NamedBackup, unfinishedName } from "./backup-record.ts";
import { backUpVolume } from "./backup-run.ts";
import { prune } from "./prune.ts";
import type { Repository } from "./repository.ts";
import {
  expireBackups,
  listBackups,
  lockBackup,
  locksIn,
  removeBackup,
  reserveBackup,
} from "./retention.ts";
import type { BackupStore } from "./store/backup-store.ts";
import { beginScene, MemoryVolume } from "./testing/backup-scene.ts";
import { verifyBackups } from "./verify.ts";

/** Races: another process changes the repository in the middle of a backup, prune or lock. */

const day = 24 * 3_600_000;

async function assertWhole(repository: Repository, { record }: NamedBackup): Promise<void> {
  const reader = await BackupReader.open(repository, record);
  assert.ok((await reader.read(0, 40)).every((block) => block !== null));
}

/** Calls `before` once, right before the first put of a name with this prefix. */
function beforePut(store: BackupStore, prefix: string, before: () => Promise<unknown>): void {
  const put = store.put.bind(store);
  store.put = async (name, parts) => {
    if (name.startsWith(prefix)) {
      store.put = put;
      await before();
    }
    return put(name, parts);
  };
}

test("a new backup stays intact if its base backup is deleted during a prune", async () => {
  const { scene, repository, deps, volume, snapshot } = await beginScene();
  const base = await backUpVolume(deps, scene.about(volume), snapshot.since(null), null);
  scene.wallMs += 2 * day;
  const get = scene.store.get.bind(scene.store);
  scene.store.get = async (name, range) => {
    if (name === scene.stored(base.name)) scene.store.objects.delete(name);
    return get(name, range);
  };
  await prune(deps);
  scene.store.get = get;

  // This backup run picked its base backup before that was deleted, and takes over a day.
  volume.write(0, 2);
  const source = volume.snapshot().since(snapshot);
  const { read } = source;
  source.read = async (grains) => {
    source.read = read;
    scene.wallMs += 2 * day;
    await prune(deps);
    return read(grains);
  };
  const backup = await backUpVolume(deps, scene.about(volume), source, base);
  await assertWhole(repository, backup);
});

test("a backup that is published just after its blocks were listed for removal keeps them", async () => {
  const { scene, repository, deps, volume, snapshot } = await beginScene();
  const first = await backUpVolume(deps, scene.about(volume), snapshot.since(null), null);
  await removeBackup(repository, first.name);
  scene.wallMs += 2 * day;
  beforePut(scene.store, "backups/", () => prune(deps));
  const second = await backUpVolume(deps, scene.about(volume), snapshot.since(null), null);
  await scene.prunes(repository, 2);
  await assertWhole(repository, second);
});

test("a backup uploads the blocks that it reuses if they are pruned while it runs", async () => {
  const { scene, repository, deps, volume, snapshot } = await beginScene();
  const first = await backUpVolume(deps, scene.about(volume), snapshot.since(null), null);
  await removeBackup(repository, first.name);
  scene.wallMs += 2 * day;
  const source = snapshot.since(null);
  const { read } = source;
  source.read = async (grains) => {
    source.read = read;
    await scene.prunes(repository, 2);
    return read(grains);
  };
  const second = await backUpVolume(deps, scene.about(volume), source, null);
  await scene.prunes(repository, 2);
  await assertWhole(repository, second);
});

test("a damaged backup that commits late does not evict an intact one of the same snapshot", async () => {
  const { scene, repository, deps, volume, snapshot } = await beginScene();
  const about = scene.about(volume);
  const first = await backUpVolume(deps, { ...about, sequence: 9 }, snapshot.since(null), null);
  const record = scene.store.objects.get(scene.stored(first.name))!;
  await removeBackup(repository, first.name);
  await scene.prunes(repository, 2);
  const whole = await backUpVolume(scene.deps(repository), about, snapshot.since(null), null);
  scene.store.objects.set(scene.stored(first.name), record);
  const owner = { clusterId: "c".repeat(32), uuids: [volume.uuid] };
  await expireBackups(repository, owner, { keep: { daily: 1 }, used: [] });
  assert.ok(scene.store.objects.has(scene.stored(whole.name)));
  await prune(deps);
  assert.deepEqual(
    (await listBackups(repository)).map(({ name }) => name),
    [whole.name],
  );
  await assertWhole(repository, whole);
});

test("the lock that a restore takes on a backup does not shorten a concurrent lock", async () => {
  const { scene, repository, deps, volume, snapshot } = await beginScene();
  const { name } = await backUpVolume(deps, scene.about(volume), snapshot.since(null), null);
  const untilMs = scene.wallMs + 365 * day;
  beforePut(scene.store, "locks/", () => lockBackup(repository, name, untilMs));
  await reserveBackup(repository, name, scene.wallMs);
  assert.equal((await locksIn(repository)).get(name), untilMs);
});

test("backing up a snapshot again does not delete its earlier backup if that is locked", async () => {
  const { scene, repository, deps, volume, snapshot } = await beginScene();
  const otherVolume = new MemoryVolume(2);
  otherVolume.write(0, 7);
  const source = otherVolume.snapshot().since(null);
  const old = await backUpVolume(deps, scene.about(otherVolume), source, null);
  await removeBackup(repository, old.name);
  scene.wallMs += 2 * day;
  // The backup is published during the prune, so the prune's removal list does not know it.
  const about = scene.about(volume);
  const made: NamedBackup[] = [];
  const run = async () => {
    made.push(await backUpVolume(scene.deps(repository), about, snapshot.since(null), null));
  };
  beforePut(scene.store, "removals/", run);
  await prune(deps);
  await reserveBackup(repository, made[0]!.name, scene.wallMs);
  await run();
  assert.notEqual(made[1]!.name, made[0]!.name);
  assert.ok(scene.store.objects.has(scene.stored(made[0]!.name)));
});

test("a run does not resume from the checkpoint of another snapshot that had the same id", async () => {
  const { scene, repository, deps, volume, snapshot } = await beginScene();
  const about = scene.about(volume);
  const { name, record } = await backUpVolume(deps, about, snapshot.since(null), null);
  await removeBackup(repository, name);
  const checkpoint = encodeBackup({ ...record, doneLeaves: 1 });
  await repository.objects.put(unfinishedName(about.snapshot.id, volume.uuid), [checkpoint]);
  volume.write(0, 2);
  const later = { ...about, snapshot: { ...about.snapshot, takenMs: scene.wallMs + day } };
  const backup = await backUpVolume(deps, later, volume.snapshot().since(null), null);
  const [block] = await (await BackupReader.open(repository, backup.record)).read(0, 1);
  assert.ok(block!.equals(volume.snapshot().grains.get(0)!));
});

test("a lock that is refused because the backup is damaged leaves it unlocked", async () => {
  const { scene, repository, deps, volume, snapshot } = await beginScene();
  const { name } = await backUpVolume(deps, scene.about(volume), snapshot.since(null), null);
  await repository.objects.remove(await repository.namesIn("pages/"));
  await assert.rejects(lockBackup(repository, name, scene.wallMs + day), /damaged or gone/);
  await removeBackup(repository, name);
});

test("damage that one verification found is found again by those that sample other packs", async () => {
  const { scene, repository, deps, volume, snapshot } = await beginScene();
  const { name } = await backUpVolume(deps, scene.about(volume), snapshot.since(null), null);
  const [pack] = await repository.namesIn("blocks/");
  scene.store.objects.get(scene.stored(pack!))!.bytes[100]! ^= 1;
  for (const share of [1, 0]) {
    assert.deepEqual((await verifyBackups(repository, share, 0, scene.random)).damaged, [name]);
  }
});
