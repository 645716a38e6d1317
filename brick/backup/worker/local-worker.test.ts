import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../platform/platform.ts";
import { grainBytes, MiB } from "../../sizes.ts";
import { backupIdOf, backupsFolder } from "../backup-record.ts";
import { backUpVolume } from "../backup-run.ts";
import { expireBackups, listBackups, lockBackup } from "../retention.ts";
import type { KnownSeries } from "../series.ts";
import type { BackupStore } from "../store/backup-store.ts";
import { inUseName } from "../store/servers-in-use.ts";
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

/** A repository on eight backup servers, of which each cluster has those that it names. */
async function sharedServers() {
  const servers = new MemoryServers({ dataCount: 2, parityCount: 2 }, 8);
  const scene = new BackupScene();
  await scene.create(true, servers.open(4));
  const volume = new MemoryVolume(1, MiB);
  const cluster = (id: string, ...indexes: number[]) => {
    const { worker, access } = workerOn(servers.openAs(id, indexes), servers.clock, scene);
    const volumes = () => [{ ...volume, base: "", source: volume.snapshot().since(null) }];
    return {
      add: () => worker.initialize(access),
      backUp: () =>
        worker.run(access, { ...scene.about(volume), ...unwatched, volumes: volumes() }),
      prune: (isNow = false) => worker.prune(access, isNow),
    };
  };
  return { servers, cluster };
}

test("no prune runs while another cluster has backed up to servers that this one lacks", async () => {
  const cases = [
    ["added servers", [0, 1, 2, 3, 4, 5, 6, 7]],
    ["a replaced server", [0, 1, 2, 4]],
  ] as const;
  for (const [what, indexes] of cases) {
    const { servers, cluster } = await sharedServers();
    const lacking = cluster("b", 0, 1, 2, 3);
    await cluster("a", ...indexes).backUp();
    for (const days of [0, 100]) {
      await servers.sleep(days * dayMs);
      await lacking.add();
      await lacking.backUp();
      for (const isNow of [false, true]) {
        await assert.rejects(lacking.prune(isNow), /same access tokens/, what);
      }
    }
    await cluster("b", ...indexes).prune();
    await cluster("a", ...indexes).prune();
  }
});

test("a server can be replaced at once, also by the successor of a lost cluster", async () => {
  const { servers, cluster } = await sharedServers();
  await cluster("lost", 0, 1, 2, 3).backUp();
  const outdated = servers.servers[0]!.objects.get(inUseName)!;
  await cluster("new", 0, 1, 2, 3).add();
  servers.servers[0]!.objects.set(inUseName, outdated);
  await cluster("new", 0, 1, 2, 4).prune();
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

const [hourMs, dayMs] = [3_600_000, 86_400_000];

/** Backs a volume up, and applies `daily=1`, as a cluster that remembers `newest` does. */
async function scheduledScene() {
  const scene = new BackupScene();
  await scene.create(true);
  const { worker, access } = workerOn(scene.store, scene.clock, scene);
  const volume = new MemoryVolume(1, MiB);
  const { name, uuid } = volume;
  const backUp = async (newest?: KnownSeries["newest"], meanwhile = async () => {}) => {
    const about = scene.about(volume);
    const { id, takenMs } = about.snapshot;
    const known = { firstSequence: 0, newest, unrecorded: [id] };
    const data = volume.snapshot().since(null);
    const look: typeof data.look = (...asked) => meanwhile().then(() => data.look(...asked));
    const volumes = [{ name, uuid, base: "", known, source: { ...data, look } }];
    const { backups } = await worker.run(access, { ...about, ...unwatched, volumes });
    const made = { snapshot: id, takenMs };
    const after = { firstSequence: backups[0]!.firstSequence ?? 0, newest: made, unrecorded: [] };
    const rule = { keep: { daily: 1 }, used: [], known: { [uuid]: after } };
    await worker.expire(access, { clusterId: about.clusterId, uuids: [uuid], ...rule });
    scene.wallMs += hourMs;
    return made;
  };
  return { backUp, left: async () => (await worker.list(access)).map(({ snapshot }) => snapshot) };
}

test("a copy of the cluster expires no backup whose run its own runs have overtaken", async () => {
  const { backUp, left } = await scheduledScene();
  const common = await backUp();
  let ofCopy = common;
  const slow = await backUp(common, async () => {
    for (let count = 0; count < 2; count += 1) ofCopy = await backUp(ofCopy);
  });
  const last = await backUp(ofCopy);
  assert.deepEqual(await left(), [last.snapshot, ofCopy.snapshot, slow.snapshot]);
});

test("a locked backup expires only once the store, the cluster and its age agree", async () => {
  const cases = [
    ["the store's clock is ahead", { store: 20, date: 5, age: 5 }, 2],
    ["every clock is ahead", { store: 20, date: 20, age: 5 }, 2],
    ["the cluster's clocks are ahead", { store: 5, date: 20, age: 20 }, 2],
    ["the lock has ended", { store: 20, date: 20, age: 20 }, 1],
    ["the store's clock is ahead, at level 1", { store: 20, date: 5, age: null }, 2],
    ["the lock has ended, at level 1", { store: 20, date: 20, age: null }, 1],
  ] as const;
  for (const [what, days, leftCount] of cases) {
    const { scene, deps, volume, snapshot, repository } = await beginScene();
    const about = scene.about(volume);
    const { clusterId, snapshot: first } = about;
    const aged = { ...about, snapshot: { ...first, ...(days.age && { clusterMs: hourMs }) } };
    const { name } = await backUpVolume(deps, aged, snapshot.since(null), null);
    await backUpVolume(deps, scene.about(volume), snapshot.since(null), null);
    await lockBackup(repository, name, first.takenMs + 10 * dayMs);
    scene.wallMs += days.store * dayMs;
    const nowMs = hourMs + (days.age ?? 0) * dayMs;
    const rule = { keep: { daily: 1 }, used: [], nowMs, dateMs: first.takenMs + days.date * dayMs };
    await expireBackups(repository, { clusterId, uuids: [volume.uuid] }, rule);
    assert.equal((await listBackups(repository)).length, leftCount, what);
  }
});

test("checks of consecutive shares read all data, and each block once", async () => {
  const scene = new BackupScene();
  const repository = await scene.create(true);
  for (let number = 1; number <= 12; number += 1) {
    const volume = new MemoryVolume(number, MiB);
    volume.writeRandom(0);
    const source = volume.snapshot().since(null);
    await backUpVolume(scene.deps(repository), scene.about(volume), source, null);
  }
  const { worker, access } = workerOn(scene.store, scene.clock, scene);
  const { readBytes } = await worker.verify(access, 1);
  let unreadBytes = readBytes;
  for (let at = 0; at < 8; at += 1) {
    unreadBytes -= (await worker.verify(access, 1 / 8, at / 8)).readBytes;
  }
  assert.deepEqual([readBytes > 0, unreadBytes], [true, 0]);
});

test("each backup tells what it added, and the repository what all its objects take", async () => {
  const scene = new BackupScene();
  await scene.create(true);
  const { worker, access } = workerOn(scene.store, scene.clock, scene);
  const volume = new MemoryVolume(1, 4 * MiB);
  for (const [grainCount, first] of [
    [16, 0],
    [4, 16],
  ] as const) {
    const beforeBytes = await worker.storedBytes(access);
    for (let at = 0; at < grainCount; at += 1) volume.writeRandom(first + at);
    const volumes = [{ ...volume, base: "", source: volume.snapshot().since(null) }];
    const run = await worker.run(access, { ...scene.about(volume), ...unwatched, volumes });
    const listed = await worker.list(access);
    const { addedBytes = 0 } = listed.find(({ digest }) => digest === run.backups[0]!.digest)!;
    const afterBytes = await worker.storedBytes(access);
    assert.equal(afterBytes, scene.store.usedBytes());
    assert.ok(addedBytes >= grainCount * grainBytes, `${addedBytes} bytes`);
    // The rest are its record, and the indexes of its packs.
    assert.ok(Math.abs(afterBytes - beforeBytes - addedBytes) < 8192);
  }
});

test("a missing base is blamed on the store, unless the run is late and its own expiry took it", async () => {
  const scene = new BackupScene();
  await scene.create(true);
  const { worker, access } = workerOn(scene.store, scene.clock, scene);
  const volume = new MemoryVolume(1, MiB);
  const newRun = (base: string) => {
    scene.wallMs += hourMs;
    volume.writeRandom(0);
    const volumes = [{ ...volume, base, source: volume.snapshot().since(null) }];
    return { ...scene.about(volume), ...unwatched, volumes };
  };
  const digestOf = async (run: ReturnType<typeof newRun>) =>
    (await worker.run(access, run)).backups[0]!.digest;
  const remove = async (wanted: string) => {
    const found = (await worker.list(access)).filter(({ digest }) => digest === wanted);
    for (const { backup } of found) await worker.remove(access, backup);
  };
  const first = await digestOf(newRun(""));
  const repeated = newRun(first);
  const second = await digestOf(repeated);
  await remove(first);
  await digestOf(repeated);
  assert.equal(worker.troubles.of(access, "damage"), "");

  await remove(second);
  await digestOf(newRun(second));
  assert.match(worker.troubles.of(access, "damage"), /the previous backup of \S+ is gone/);
});
