import assert from "node:assert/strict";
import { test } from "node:test";
import { grainBytes } from "../sizes.ts";
import { BackupReader } from "./backup-reader.ts";
import { backUpVolume } from "./backup-run.ts";
import { fanOut } from "./digest.ts";
import { BackupScene, MemoryVolume } from "./testing/backup-scene.ts";

test("a damaged inner page costs only the grains below it, and only until it is back", async (t) => {
  const scene = new BackupScene();
  const repository = await scene.create();
  const border = fanOut ** 2;
  const volume = new MemoryVolume(1, (border + fanOut) * grainBytes);
  for (const grain of [border - 1, border]) volume.write(grain, 1);
  const snapshot = volume.snapshot();
  const [before, after] = snapshot.grains.values();
  const { record } = await backUpVolume(
    scene.deps(repository),
    scene.about(volume),
    snapshot.since(null),
    null,
  );
  const inner: Buffer[] = [];
  await repository.leaves(record, (_entry, page) => inner.push(page));
  const read = repository.pages.read.bind(repository.pages);
  const damage = t.mock.method(repository.pages, "read", async (places: Buffer[]) =>
    (await read(places)).map((page) => (page?.equals(inner[1]!) ? null : page)),
  );
  const reader = await BackupReader.open(repository, record);
  assert.equal(await reader.nextData(0), 0);
  assert.deepEqual(await reader.readSound(border - 1, 2), ["damaged", after]);
  damage.mock.restore();
  assert.deepEqual(await reader.readSound(border - 1, 2), [before, after]);
  assert.deepEqual(await reader.readSound(0, 1), [null]);
});
