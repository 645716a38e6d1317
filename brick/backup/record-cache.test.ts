import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../sizes.ts";
import { backupsFolder, encodeBackup } from "./backup-record.ts";
import { BackupScene, MemoryVolume } from "./testing/backup-scene.ts";
import { memoryKv } from "./testing/memory-kv.ts";
import { LocalWorker } from "./worker/local-worker.ts";

const clusterId = "c".repeat(32);
const idOf = (number: number) => number.toString(16).padStart(32, "0");

/** A repository with `count` backups, which a worker has used before. */
async function begin(count: number) {
  const scene = new BackupScene();
  const { store, clock, random, seal } = scene;
  const repository = await scene.create(false);
  const cache = memoryKv();
  const none = { endpoint: "", region: "", accessKeyId: "", secretAccessKey: "", ca: "" };
  const access = { address: store.address, ...none, identity: seal.identity, isEncrypted: false };
  const deps = { clock, random, openStore: () => store, guide: new Map() };
  // Each call gets a new worker, since an idle one's process ends.
  const worker = (openCache = async () => cache) => new LocalWorker({ ...deps, openCache });
  const volume = new MemoryVolume(1, MiB);
  const backUp = (number: number, takenMs = number, base = "", running = worker()) =>
    running.run(access, {
      clusterId,
      snapshot: { id: idOf(number), name: "s", takenMs, volumeCount: 1 },
      ...{ isScheduled: true, rateBytes: 0, report: () => {}, confirm: async () => true },
      signal: new AbortController().signal,
      volumes: [{ uuid: idOf(1), name: "payroll", base, source: volume.snapshot().since(null) }],
    });
  await backUp(1);
  const { record } = (await repository.backups())[0]!;
  for (let number = 3; number <= count; number += 1) {
    const other = { ...record!, volume: { name: "other", uuid: idOf(number) } };
    await repository.objects.put(backupsFolder + idOf(number), [encodeBackup(other)]);
  }
  await backUp(2);
  await worker().list(access);
  const opened: string[] = [];
  const get = store.get.bind(store);
  store.get = (name, range) => {
    if (name.startsWith(backupsFolder)) opened.push(name);
    return get(name, range);
  };
  const object = (number: number) =>
    store.objects.get(repository.objects.storedName(backupsFolder + idOf(number)))!;
  /** Flips a bit of the record of the backup that was taken then. Size and date stay. */
  const rot = async (takenMs: number) => {
    const { backup } = (await worker().list(access)).find((it) => it.takenMs === takenMs)!;
    store.objects.get(repository.objects.storedName(backupsFolder + backup))!.bytes[100]! ^= 1;
  };
  return { rot, worker, access, cache, backUp, opened, object };
}

test("among 480 backups, each operation opens only the records that it needs", async () => {
  const { worker, access, backUp, opened } = await begin(480);
  const kept = { clusterId, uuids: [idOf(1)], keep: { daily: 1 }, used: [] };
  const operations: [string, () => Promise<unknown>, number][] = [
    ["list", async () => assert.equal((await worker().list(access)).length, 480), 0],
    ["backup", () => backUp(1000), 1],
    ["restore", () => worker().open(access, idOf(7)), 1],
    ["deletion", () => worker().remove(access, idOf(8)), 0],
    ["retention", () => worker().expire(access, kept), 2],
    ["list", async () => assert.equal((await worker().list(access)).length, 478), 0],
  ];
  for (const [name, operate, count] of operations) {
    await operate();
    assert.equal(opened.splice(0).length, count, name);
  }
});

test("a record that has changed is listed as damaged, and a rotten one after a check", async () => {
  const { worker, access, object } = await begin(4);
  const damaged = async () =>
    (await worker().list(access)).filter(({ digest }) => digest === "").map((it) => it.backup);
  for (const number of [3, 4]) object(number).bytes[100]! ^= 1;
  object(3).storedMs += 1;
  assert.deepEqual(await damaged(), [idOf(3)]);
  await worker().verify(access, 0.01);
  assert.deepEqual(await damaged(), [idOf(3), idOf(4)]);
});

test("a record that has rotted displaces no sound backup, and is listed as damaged", async () => {
  const { worker, access, backUp, rot } = await begin(2);
  const day = 86_400_000;
  for (const number of [3, 4]) await backUp(number, number * day);
  await rot(3 * day);
  await worker().expire(access, { clusterId, uuids: [idOf(1)], keep: { daily: 2 }, used: [] });
  const left = (await worker().list(access)).map(({ takenMs, digest }) => digest && takenMs);
  assert.deepEqual(left, [4 * day, 2, ""]);
});

test("a backup does not build on a record that has rotted, and reports it", async () => {
  const { worker, access, backUp, rot } = await begin(2);
  const { digest } = (await worker().list(access))[0]!;
  await rot(2);
  const running = worker();
  await backUp(3, 3, digest, running);
  assert.match(running.troubles.of(access, "damage"), /^backups.* is damaged/);
  const digests = (await worker().list(access)).map((it) => it.digest);
  assert.deepEqual(digests, [digest, digest, ""]);
});

test("the cache shows no volume's name, and backups are listed without it", async () => {
  const { worker, access, cache } = await begin(4);
  const copies = cache.range(Buffer.from("r"), Buffer.from("s"), 10);
  assert.deepEqual(
    copies.map(([, value]) => value.includes("volume")),
    [false, false, false, false],
  );
  assert.equal((await worker(() => Promise.reject(new Error("full"))).list(access)).length, 4);
  cache.write = () => assert.fail("the disk is full");
  await worker().remove(access, idOf(3));
  assert.equal((await worker().list(access)).length, 3);
});
