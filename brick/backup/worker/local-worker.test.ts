import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../platform/platform.ts";
import { MiB } from "../../sizes.ts";
import { backupIdOf, backupsFolder } from "../backup-record.ts";
import { backUpVolume } from "../backup-run.ts";
import type { BackupStore } from "../store/backup-store.ts";
import { MemoryServers } from "../store/testing/memory-servers.ts";
import { BackupScene, beginScene, MemoryVolume } from "../testing/backup-scene.ts";
import { memoryKv } from "../testing/memory-kv.ts";
import { LocalWorker } from "./local-worker.ts";

const unwatched = {
  rateBytes: 0,
  report: () => {},
  confirm: async () => true,
  signal: new AbortController().signal,
};

function workerOn(store: BackupStore, clock: Clock, { seal, random }: BackupScene) {
  const cache = memoryKv();
  /** The stores that other credentials lead to. */
  const others = new Map<string, BackupStore>();
  const worker = new LocalWorker({
    clock,
    random,
    openStore: ({ secretAccessKey }) => others.get(secretAccessKey) ?? store,
    openCache: async () => cache,
    guide: new Map(["README.txt", "restore.py"].map((name) => [name, Buffer.alloc(100)])),
  });
  const none = { endpoint: "", region: "", accessKeyId: "", secretAccessKey: "", ca: "" };
  const access = { address: store.address, ...none, identity: seal.identity, isEncrypted: true };
  return { worker, access, others };
}

test("a place that is too small for a new repository is left empty", async () => {
  const scene = new BackupScene();
  const { worker, access } = workerOn(scene.store, scene.clock, scene);
  scene.store.faults.capacityBytes = 150;
  await assert.rejects(worker.initialize(access), /is full/);
  assert.equal(await scene.store.anyContent(), null);
});

test("backup servers cannot be added without encryption, even with a recovery key", async () => {
  const { store, clock } = new MemoryServers({ dataCount: 1, parityCount: 1 });
  const { worker, access } = workerOn(store, clock, new BackupScene());
  await assert.rejects(worker.examine({ ...access, isEncrypted: false }), /must be encrypted/);
});

test("backup servers are repaired even when a damaged backup makes the prune fail", async () => {
  const servers = new MemoryServers({ dataCount: 2, parityCount: 2 });
  const { store, clock } = servers;
  const scene = new BackupScene();
  const repository = await scene.create(true, store);
  await servers.setAway(servers.servers.slice(0, 1));
  const damaged = repository.objects.storedName(`backups/${"5".repeat(32)}`);
  await store.put(damaged, [Buffer.from("no record")]);
  await servers.setAway([]);
  await servers.sleep(48 * 3_600_000);
  const { worker, access } = workerOn(store, clock, scene);
  await assert.rejects(worker.prune(access, false), /is damaged/);
  assert.equal(servers.holdersOf(damaged), 4);
});

test("a run of many volumes reads each earlier backup's record only a few times", async (t) => {
  const scene = new BackupScene();
  await scene.create(true);
  const { worker, access } = workerOn(scene.store, scene.clock, scene);
  const volumes = Array.from({ length: 8 }, (_, at) => new MemoryVolume(at + 1, MiB));
  const run = () =>
    worker.run(access, {
      ...scene.about(volumes[0]!),
      ...unwatched,
      volumes: volumes.map((volume) => {
        const { name, uuid } = volume;
        return { name, uuid, base: "", source: volume.snapshot().since(null) };
      }),
    });
  await run();
  const earlier = [...scene.store.objects.keys()].filter((name) => name.startsWith(backupsFolder));
  const get = t.mock.method(scene.store, "get");
  await run();
  const reads = get.mock.calls.filter((call) => earlier.includes(call.arguments[0])).length;
  assert.ok(reads >= volumes.length && reads <= 2 * volumes.length, `${reads} reads`);
});

test("a backup has its own volume's time, and measuring it does not lock it", async () => {
  const scene = new BackupScene();
  await scene.create(true);
  const { worker, access } = workerOn(scene.store, scene.clock, scene);
  const volume = new MemoryVolume(1, MiB);
  const { name, uuid } = volume;
  await worker.run(access, {
    ...scene.about(volume),
    ...unwatched,
    volumes: [{ name, uuid, base: "", takenMs: 77, source: volume.snapshot().since(null) }],
  });
  const listed = async () => (await worker.list(access))[0]!;
  const { backup, takenMs } = await listed();
  assert.equal(takenMs, 77);
  await worker.measure(access, backup);
  assert.equal((await listed()).lockedUntilMs, 0);
  await worker.open(access, backup);
  assert.ok((await listed()).lockedUntilMs > 0);
});

test("a running restore follows new credentials to other servers", async () => {
  const { scene, deps, volume, snapshot } = await beginScene();
  const { name } = await backUpVolume(deps, scene.about(volume), snapshot.since(null), null);
  const { worker, access, others } = workerOn(scene.store, scene.clock, scene);
  await worker.open(access, backupIdOf(name));
  const { store } = new BackupScene();
  for (const entry of scene.store.objects) store.objects.set(...entry);
  scene.store.objects.clear();
  others.set("new", store);
  const opened = await worker.open({ ...access, secretAccessKey: "new" }, backupIdOf(name));
  const [grain] = await opened.read(0, 1);
  assert.ok(Buffer.isBuffer(grain) && grain.equals(snapshot.grains.get(0)!), "grain 0 is wrong");
});
