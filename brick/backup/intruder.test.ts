import assert from "node:assert/strict";
import { test } from "node:test";
import { backUpVolume } from "./backup-run.ts";
import { Repository } from "./repository.ts";
import { repositoryFileName } from "./repository-file.ts";
import { listBackups, lockBackup, locksIn } from "./retention.ts";
import { StoreError, type StoreVersions } from "./store/backup-store.ts";
import { MemoryStore } from "./store/testing/memory-store.ts";
import { BackupScene, MemoryVolume } from "./testing/backup-scene.ts";

/** Somebody with the credentials of a versioned store attacks a locked backup. */

const unpruned = { usageOf: async () => null, removeReplaced: async () => {} };

async function lockedBackup() {
  const scene = new BackupScene();
  const repository = await scene.create(false);
  const volume = new MemoryVolume(1);
  volume.writeRandom(0);
  const source = volume.snapshot().since(null);
  const { name } = await backUpVolume(scene.deps(repository), scene.about(volume), source, null);
  const untilMs = scene.wallMs + 60_000;
  assert.equal(await lockBackup(repository, name, untilMs), true);
  return { scene, repository, name, untilMs };
}

test("a backup and its lock are found beneath delete markers and unreadable versions", async () => {
  const { scene, repository, name, untilMs } = await lockedBackup();
  const refuse = () => Promise.reject(new StoreError("denied", "it is archived"));
  const versions: StoreVersions = {
    ...unpruned,
    list: (prefix) => repository.store.list(prefix),
    readersOf: async (object) => [(range) => repository.store.get(object, range), refuse],
  };
  for (const get of [async () => null, refuse]) {
    const attacked = Object.assign(new MemoryStore(scene.clock), { versions, get });
    const opened = await Repository.open(attacked, scene.seal);
    assert.equal((await listBackups(opened))[0]?.name, name);
    assert.equal((await locksIn(opened)).get(name), untilMs);
  }
});

test("a lock does not count as enforced if END cannot see versions", async () => {
  const { scene, repository, name, untilMs } = await lockedBackup();
  const empty = new MemoryStore(scene.clock);
  const versions: StoreVersions = {
    ...unpruned,
    list: () => empty.list(""),
    readersOf: async () => [],
  };
  Object.assign(repository.store, { versions });
  assert.equal(await lockBackup(repository, name, untilMs), false);
});

test("an object with somebody else's weaker lock does not leave the others unlocked", async () => {
  const { repository, name, untilMs } = await lockedBackup();
  const asked: string[] = [];
  repository.store.lock = async (object) => {
    if (asked.push(object) === 1) throw new StoreError("locked", "it is governed");
  };
  assert.equal(await lockBackup(repository, name, untilMs), false);
  assert.ok(asked.includes(repositoryFileName));
});
