import assert from "node:assert/strict";
import { test } from "node:test";
import { generateIdentity } from "age-encryption";
import { ArchiveReader } from "./backup-reader.ts";
import { archiveVolume, type RunDeps } from "./backup-run.ts";
import { listArchives, removeArchive } from "./keeping.ts";
import { prune } from "./prune.ts";
import { Repository } from "./repository.ts";
import type { CodeName } from "./store/fragment.ts";
import { MemoryRooms } from "./store/testing/memory-servers.ts";
import { ArchiveScene, type MemorySnapshot, MemoryVolume } from "./testing/backup-scene.ts";

/** Archives and their removal in rooms, in simulated time. */

const hour = 3_600_000;

class RoomsScene {
  readonly rooms: MemoryRooms;
  readonly #scene = new ArchiveScene();
  readonly random = this.#scene.random;

  constructor(code: CodeName, roomCount = code.dataCount + code.parityCount, seed = 1) {
    this.rooms = new MemoryRooms(code, roomCount, seed);
  }

  create(identity = ""): Promise<Repository> {
    const about = { id: "a".repeat(32), madeMs: 0 };
    return Repository.create(this.rooms.store, identity, about, new Map());
  }

  deps(repository: Repository): RunDeps {
    return { ...this.#scene.deps(repository), clock: this.rooms.clock };
  }

  archive(deps: RunDeps, volume: MemoryVolume, snapshot: MemorySnapshot) {
    return archiveVolume(deps, this.#scene.about(volume), snapshot.since(null), null);
  }

  /** Lets time go on meanwhile: calls to rooms that are away wait for others. */
  until<T>(call: Promise<T>): Promise<T> {
    return this.rooms.time.until(call, 48 * hour);
  }
}

async function expectContent(repository: Repository, snapshot: MemorySnapshot): Promise<void> {
  const archives = await listArchives(repository);
  assert.equal(archives.length, 1);
  const reader = await ArchiveReader.open(repository, archives[0]!.record);
  const blocks = await reader.read(0, snapshot.grains.size);
  for (const [grain, block] of blocks.entries()) {
    assert.deepEqual(block, snapshot.grains.get(grain));
  }
}

test("silent damage in half of the rooms keeps no encrypted block from being read", async () => {
  const scene = new RoomsScene({ dataCount: 2, parityCount: 2 });
  const identity = await generateIdentity();
  const volume = new MemoryVolume(1);
  for (let grain = 0; grain < 8; grain += 1) volume.writeRandom(grain);
  const snapshot = volume.snapshot();
  const repository = await scene.create(identity);
  await scene.archive(scene.deps(repository), volume, snapshot);
  for (const room of scene.rooms.rooms.slice(0, 2)) {
    for (const [name, { bytes }] of room.objects) {
      if (name === "repository.json") continue;
      for (let at = 164; at < bytes.length; at += 1000) bytes[at]! ^= 1;
    }
  }
  const again = await Repository.open(scene.rooms.open(), identity);
  await expectContent(again, snapshot);
  for (const name of await again.namesIn("blocks/")) {
    assert.notEqual(await again.blocks.frames(name.slice("blocks/".length)), null);
  }
});

test("packs in rooms are never replaced, and go once all of them is dead", async () => {
  const scene = new RoomsScene({ dataCount: 2, parityCount: 2 });
  const repository = await scene.create(await generateIdentity());
  const deps = scene.deps(repository);
  const volume = new MemoryVolume(1);
  for (let grain = 0; grain < 8; grain += 1) volume.writeRandom(grain);
  const first = await scene.archive(deps, volume, volume.snapshot());
  for (let grain = 1; grain < 8; grain += 1) volume.unmap(grain);
  const second = await scene.archive(deps, volume, volume.snapshot());
  const packs = await repository.namesIn("blocks/");
  assert.equal(packs.length, 1);
  const putOf = () => scene.rooms.rooms[0]!.objects.get(packs[0]!)?.bytes;
  const put = putOf();
  const pruneForDays = async () => {
    for (let day = 0; day < 4; day += 1) {
      await scene.rooms.sleep(25 * hour);
      await prune({ repository, random: scene.random });
    }
  };
  await removeArchive(repository, first.name);
  await pruneForDays();
  assert.ok(putOf() === put, "a pack was replaced");
  await expectContent(repository, volume.snapshot());
  await removeArchive(repository, second.name);
  await pruneForDays();
  assert.deepEqual(await repository.namesIn("blocks/"), []);
});
