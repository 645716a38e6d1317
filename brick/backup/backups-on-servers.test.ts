import assert from "node:assert/strict";
import { test } from "node:test";
import { BackupReader } from "./backup-reader.ts";
import { backUpVolume, type RunDeps } from "./backup-run.ts";
import { prune, pruneNow } from "./prune.ts";
import { Repository } from "./repository.ts";
import { listBackups, removeBackup } from "./retention.ts";
import type { CodeName } from "./store/fragment.ts";
import { MemoryServers } from "./store/testing/memory-servers.ts";
import { BackupScene, type MemorySnapshot, MemoryVolume } from "./testing/backup-scene.ts";

/** Backing up to backup servers, and pruning there, in simulated time. */

const hour = 3_600_000;

class ServersScene {
  readonly servers: MemoryServers;
  readonly #scene = new BackupScene();
  readonly random = this.#scene.random;

  constructor(code: CodeName, serverCount = code.dataCount + code.parityCount, seed = 1) {
    this.servers = new MemoryServers(code, serverCount, seed);
  }

  create(): Promise<Repository> {
    return this.#scene.create(true, this.servers.store);
  }

  open(): Promise<Repository> {
    return Repository.open(this.servers.open(), this.#scene.seal);
  }

  deps(repository: Repository): RunDeps {
    return { ...this.#scene.deps(repository), clock: this.servers.clock };
  }

  backup(deps: RunDeps, volume: MemoryVolume, snapshot: MemorySnapshot) {
    return backUpVolume(deps, this.#scene.about(volume), snapshot.since(null), null);
  }

  /** Advances time until the call settles, since calls wait on timers when servers are down. */
  until<T>(call: Promise<T>): Promise<T> {
    return this.servers.time.until(call, 48 * hour);
  }
}

async function expectContent(repository: Repository, snapshot: MemorySnapshot): Promise<void> {
  const backups = await listBackups(repository);
  assert.equal(backups.length, 1);
  const reader = await BackupReader.open(repository, backups[0]!.record);
  const blocks = await reader.read(0, snapshot.grains.size);
  for (const [grain, block] of blocks.entries()) {
    assert.deepEqual(block, snapshot.grains.get(grain));
  }
}

test("encrypted blocks stay readable with silent corruption on half of the servers", async () => {
  const scene = new ServersScene({ dataCount: 2, parityCount: 2 });
  const volume = new MemoryVolume(1);
  for (let grain = 0; grain < 8; grain += 1) volume.writeRandom(grain);
  const snapshot = volume.snapshot();
  const repository = await scene.create();
  await scene.backup(scene.deps(repository), volume, snapshot);
  for (const server of scene.servers.servers.slice(0, 2)) {
    for (const [name, { bytes }] of server.objects) {
      if (name === "repository.json") continue;
      for (let at = 164; at < bytes.length; at += 1000) bytes[at]! ^= 1;
    }
  }
  const again = await scene.open();
  await expectContent(again, snapshot);
  for (const name of await again.namesIn("blocks/")) {
    assert.notEqual(await again.blocks.frames(name.slice("blocks/".length)), null);
  }
});

test("full backup servers are emptied by deleting and pruning at once", async () => {
  const scene = new ServersScene({ dataCount: 2, parityCount: 2 });
  const repository = await scene.create();
  const volume = new MemoryVolume(1);
  for (let grain = 0; grain < 8; grain += 1) volume.writeRandom(grain);
  const { name } = await scene.backup(scene.deps(repository), volume, volume.snapshot());
  for (const server of scene.servers.servers) server.faults.capacityBytes = 0;
  await scene.until(removeBackup(repository, name));
  await scene.until(pruneNow({ repository, random: scene.random }));
  for (const server of scene.servers.servers) assert.ok(server.usedBytes() < 4096);
});

test("a pack file on backup servers is never compacted, only deleted when fully unused", async () => {
  const scene = new ServersScene({ dataCount: 2, parityCount: 2 });
  const repository = await scene.create();
  const deps = scene.deps(repository);
  const volume = new MemoryVolume(1);
  for (let grain = 0; grain < 8; grain += 1) volume.writeRandom(grain);
  const first = await scene.backup(deps, volume, volume.snapshot());
  for (let grain = 1; grain < 8; grain += 1) volume.unmap(grain);
  const second = await scene.backup(deps, volume, volume.snapshot());
  const packs = await repository.namesIn("blocks/");
  assert.equal(packs.length, 1);
  const putOf = () =>
    scene.servers.servers[0]!.objects.get(repository.objects.storedName(packs[0]!))?.bytes;
  const put = putOf();
  const pruneForDays = async () => {
    for (let day = 0; day < 4; day += 1) {
      await scene.servers.sleep(25 * hour);
      await prune({ repository, random: scene.random });
    }
  };
  await removeBackup(repository, first.name);
  await pruneForDays();
  assert.ok(putOf() === put, "a pack was replaced");
  await expectContent(repository, volume.snapshot());
  await removeBackup(repository, second.name);
  await pruneForDays();
  assert.deepEqual(await repository.namesIn("blocks/"), []);
});
