import assert from "node:assert/strict";
import { test } from "node:test";
import {
  MemoryRepositories,
  MemoryWorker,
  memoryIdentity,
} from "../../../brick/backup/worker/testing/memory-worker.ts";
import { chunkKey } from "../../../brick/chunk/key.ts";
import { workerBrickOf } from "../../../brick/cluster/worker-brick.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, grainBytes, MiB } from "../../../brick/sizes.ts";
import { timeOf } from "../../../control/api/resources/fields.ts";
import { sized } from "../../tiers/run-size.ts";
import { Ballast } from "../engine/ballast.ts";
import { KnownDisk } from "../engine/known-disk.ts";
import { pause } from "../engine/scene.ts";
import { SimCluster, type SimClusterOptions, someSeeds, volumeName } from "../sim-cluster.ts";
import { apiAt, resultOf } from "../testing/sim-api.ts";

/** Backups of simulated clusters, in repositories that are kept in memory. */

const second = 1000;
const hour = 3_600 * second;
const address = "/srv/backup";
const otherKey = `AGE-SECRET-KEY-1${"Q".repeat(58)}`;
const keep = { hourly: 48 };

/** `store.stepMsMax` is the longest pause between two steps of a backup run. */
async function startWithStore(options: SimClusterOptions = {}) {
  const store = Object.assign(new MemoryRepositories(), { stepMsMax: 20 });
  const step = () => pause({ cluster }, store.stepMsMax * cluster.world.prng.unit());
  const backupWorker = () => new MemoryWorker(store, step);
  const cluster: SimCluster = await SimCluster.start({ backupWorker, ...options });
  return { cluster, store, backups: () => store.backups.get(address) ?? [] };
}

function addRepository({ api }: SimCluster) {
  return api("POST /v1/repositories", { name: "offsite", address });
}

function startBackup({ api }: SimCluster) {
  return api("POST /v1/backups", { volumes: [volumeName], repository: "offsite" });
}

function write({ disk }: SimCluster, byte: number, grain = 0) {
  return disk.write(grain * grainBytes, Buffer.alloc(grainBytes, byte), { retry: true });
}

function workerOf({ state }: SimCluster): BrickNumber {
  return workerBrickOf(state, state.repositories.offsite!)!;
}

test("a backup holds the volume's data as of the time its request was acknowledged", async () => {
  const { cluster, backups } = await startWithStore({ encrypt: true });
  const { recoveryFile, repository } = await addRepository(cluster);
  assert.match(recoveryFile, new RegExp(memoryIdentity));
  assert.deepEqual([repository.encrypted, repository.confirmed], [true, false]);
  await write(cluster, 7);
  // Slow disks make the snapshot take longer than the rest of the request.
  for (const brick of cluster.bricks) cluster.world.machine(brick).disk.dials.slowness = 20;
  const { items: statuses } = await startBackup(cluster);
  assert.equal(cluster.state.snapshots.length, 1, "the snapshot precedes the acknowledgement");
  assert.equal(statuses.length, 1);
  assert.ok(statuses[0]!.run !== undefined || statuses[0]!.lastGoodAt !== undefined);
  await write(cluster, 8);
  await cluster.until(() => cluster.state.backedUp.length === 1);
  const [backup] = backups();
  assert.deepEqual([...backup!.content.keys()], [0]);
  assert.equal(backup!.content.get(0)![0], 7);
  assert.equal(cluster.state.backedUp[0]!.digest, backup!.digest);
  assert.deepEqual(cluster.state.backupRuns, {});
  assert.equal(cluster.state.snapshots.length, 1, "the next run compares with it");
});

test("an abandoned backup is reported as a problem until the next one succeeds", async () => {
  const { cluster } = await startWithStore();
  await addRepository(cluster);
  await write(cluster, 7);
  const key = chunkKey(Buffer.alloc(grainBytes, 7));
  for (const node of cluster.nodes.values()) node.store.chunks.drop(key);
  const failedAfterRun = async () => {
    await startBackup(cluster);
    await cluster.run(30 * second);
    assert.deepEqual(cluster.state.backupRuns, {});
    const { problems } = (await cluster.api("GET /v1/status")).health;
    const all = problems.flatMap((problem) => [problem, ...problem.effects]);
    return all.find(({ code }) => code === "backup_failed")?.what;
  };
  const told = /^the last backup of volume disk0 to offsite failed: no brick has the data/;
  assert.match((await failedAfterRun()) ?? "", told);
  await write(cluster, 8);
  assert.equal(await failedAfterRun(), undefined);
});

test("an incremental backup reads only the data written since the previous backup", async () => {
  const { cluster, store, backups } = await startWithStore();
  await addRepository(cluster);
  for (const grain of [0, 1, 2, 3]) await write(cluster, 1, grain);
  const backup = async (count: number) => {
    await startBackup(cluster);
    await cluster.until(() => backups().length === count);
    await cluster.until(() => Object.keys(cluster.state.backupRuns).length === 0);
  };
  await backup(1);
  await write(cluster, 2, 3);
  const before = store.grainsRead;
  await backup(2);
  assert.equal(store.grainsRead - before, 1);
  assert.equal(store.runs, 2);
  const bytes = [...backups()[1]!.content.values()].map((grain) => grain[0]);
  assert.deepEqual(bytes, [1, 1, 1, 2]);
});

test("after an accepted loss, one backup reads everything, also if a run was under way", async () => {
  const accepts = [
    (cluster: SimCluster) =>
      cluster.at(2).api("POST /v1/force-quorum", { lost: [1], acceptLoss: true }),
    (cluster: SimCluster) =>
      cluster
        .at(1)
        .api("POST /v1/bricks/{number}/remove", { number: 2, lost: true, acceptLoss: true }),
  ];
  for (const [at, accept] of accepts.entries()) {
    const { cluster, store } = await startWithStore({ bricks: 2 });
    await cluster.api("POST /v1/repositories", { name: "offsite", address, brick: 2 - at });
    for (const grain of [0, 1, 2, 3]) await write(cluster, 1, grain);
    const untilIdle = () => cluster.until(() => Object.keys(cluster.state.backupRuns).length === 0);
    const grainsReadByBackup = async () => {
      const before = store.grainsRead;
      await startBackup(cluster);
      await untilIdle();
      return store.grainsRead - before;
    };
    const isUnderWay = at === 1;
    if (isUnderWay) store.stepMsMax = 10 * second;
    await (isUnderWay ? startBackup(cluster) : grainsReadByBackup());
    await cluster.run(second);
    cluster.dismiss(at + 1);
    if (isUnderWay) await cluster.until(() => cluster.isDown(2));
    await accept(cluster);
    assert.equal(cluster.state.backedUp.length, isUnderWay ? 0 : 1);
    store.stepMsMax = 20;
    await untilIdle();
    assert.deepEqual([await grainsReadByBackup(), await grainsReadByBackup()], [4, 0]);
  }
});

test("no snapshot can take the id of the last backup's, and so make the next backup skip data", async () => {
  const { cluster, backups } = await startWithStore();
  await addRepository(cluster);
  const volumes = [volumeName];
  const backup = async () => {
    await cluster.api("POST /v1/backups", { volumes, repository: "offsite" });
    await cluster.run(30 * second);
  };
  await write(cluster, 1, 0);
  await backup();
  await write(cluster, 2, 0);
  const { id, name } = cluster.state.snapshots[0]!;
  await cluster.api("POST /v1/snapshots/{name}/delete", { name });
  const forged = { name: "forged", volumes, id };
  assert.equal((await cluster.ask("POST /v1/snapshots", forged)).ok, false);
  await backup();
  assert.equal(backups()[1]!.content.get(0)![0], 2);
});

test("the last backup's snapshot is deleted when writes need space; a full backup follows", async () => {
  const { cluster, backups } = await startWithStore({ capacityBytes: 64 * MiB });
  const { world } = cluster;
  await addRepository(cluster);
  const volume = new Ballast(cluster, volumeName, 48 * MiB);
  for (const count of [1, 2]) {
    const all = { first: 0, count: volume.blockCount };
    assert.equal(await world.complete(volume.fill(all), hour), volume.blockCount);
    await startBackup(cluster);
    await world.runUntil(() => backups().length === count, hour);
    await world.runFor(5 * second);
  }
  const [first, next] = backups().map(({ content }) => content);
  assert.equal(next!.size, (48 * MiB) / grainBytes);
  assert.ok([...next!].every(([grain, bytes]) => !bytes.equals(first!.get(grain)!)));
});

for (const seed of someSeeds(3)) {
  test(`seed ${seed}: each scheduled backup is made exactly once, whichever brick dies`, async () => {
    const { cluster, store, backups } = await startWithStore({ seed });
    await addRepository(cluster);
    const rule = { volumes: [volumeName], repository: "offsite", everySeconds: 3600, keep };
    await write(cluster, 1);
    await cluster.api("POST /v1/backup-schedules", rule);
    const prng = new Prng(seed);
    store.stepMsMax = 4 * second;
    const periods = sized({ gate: 2, release: 5 });
    for (let period = 1; period <= periods; period += 1) {
      // Crash the brick that runs the backup, or any brick, at a random time in the run.
      await cluster.run(6 * second * prng.unit());
      const brick = prng.chance(0.5) ? workerOf(cluster) : prng.pick([...cluster.bricks]);
      cluster.crash(brick);
      await cluster.run(8 * second * prng.unit());
      await cluster.bringBack(brick);
      await cluster.until(() => {
        const { backedUp, backupRuns } = cluster.state;
        return backedUp.length === 1 && Object.keys(backupRuns).length === 0;
      }, 300 * second);
      const taken = new Set(backups().map(({ takenMs }) => takenMs));
      assert.deepEqual([backups().length, taken.size], [period, period]);
      assert.equal(backups().at(-1)!.content.get(0)![0], period);
      await write(cluster, period + 1);
      cluster.stepWallClocks(hour);
      await cluster.until(() => Object.keys(cluster.state.backupRuns).length === 1);
    }
    assert.ok(cluster.state.snapshots.length <= 2, "old snapshots of runs stay behind");
  });
}

test("a volume restored from a backup has the backup's data", async () => {
  const { cluster, store, backups } = await startWithStore({ encrypt: true });
  await addRepository(cluster);
  for (const grain of [0, 5, 1500]) await write(cluster, 9, grain);
  await startBackup(cluster);
  await cluster.until(() => cluster.state.backedUp.length === 1);
  await write(cluster, 3);
  const { digest } = backups()[0]!;
  store.stepMsMax = 2 * second;
  await cluster.api("POST /v1/backups/{backup}/restore", {
    repository: "offsite",
    backup: digest,
    as: "old",
  });
  const early = await cluster.ask("POST /v1/backups/{backup}/delete", {
    repository: "offsite",
    backup: digest,
  });
  assert.match(early.ok ? "" : early.fault.message, /volume old is being restored from it/);
  store.stepMsMax = 20;
  const old = new KnownDisk(cluster, "old");
  const byteAt = async (grain: number) =>
    (await old.read(grain * grainBytes, 4096, { through: 2 }))[0];
  assert.deepEqual([await byteAt(0), await byteAt(1), await byteAt(1500)], [9, 0, 9]);
  await cluster.until(() => cluster.state.volumes.old!.restore === undefined, 120 * second);
  assert.equal(await byteAt(5), 9);
  assert.notEqual(cluster.state.volumes.old!.keyDomain, undefined, "as the original");
});

test("a store that denies access is reported once, and the backup resumes later", async () => {
  const { cluster, store } = await startWithStore();
  await addRepository(cluster);
  store.fault = "denied";
  await write(cluster, 1);
  await startBackup(cluster);
  const faultOf = () => Object.values(cluster.state.backupRuns)[0]?.fault;
  const told = /^brick \d says: the store is denied$/;
  await cluster.until(() => told.test(faultOf() ?? ""));
  const { items: statuses } = await cluster.api("GET /v1/backup-status");
  assert.match(statuses[0]!.fault ?? "", told);
  const { problems } = (await cluster.api("GET /v1/status")).health;
  assert.ok(problems.some(({ code }) => code === "backup_stuck"));
  await cluster.run(60 * second);
  store.fault = null;
  await cluster.until(() => cluster.state.backedUp.length === 1, 200 * second);
  const kinds = cluster
    .anyNode()!
    .control.events()
    .records.map(({ kind }) => kind);
  assert.equal(kinds.filter((kind) => kind === "backup_stuck").length, 1);
  assert.ok(kinds.includes("backup_done"));
});

test("the error for a missing repository folder names the brick that checked it", async () => {
  const { cluster, store } = await startWithStore();
  store.fault = "wrong";
  const s3 = { endpoint: "", region: "", accessKeyId: "", secretAccessKey: "" };
  const asked = { name: "usb", address, ...s3, encrypt: false };
  const told = await cluster.ask("POST /v1/repositories", { ...asked });
  assert.match(told.ok ? "" : told.fault.message, /^brick \d says: .*; if .* give --brick$/);
});

test("a repository gets new credentials only with its recovery key", async () => {
  const { cluster } = await startWithStore();
  const address = "s3://backup/end";
  const first = { accessKeyId: "me", secretAccessKey: "secret" };
  await cluster.api("POST /v1/repositories", { name: "offsite", address, ...first });
  const access = { endpoint: "", region: "", accessKeyId: "new", secretAccessKey: "other" };
  const again = {
    name: "offsite",
    address,
    ...access,
    encrypt: true,
    bytesPerSecondMax: 2 ** 20,
  };
  const ask = (key?: string) => cluster.ask("POST /v1/repositories", { ...again, key });
  for (const wrong of [undefined, otherKey]) {
    const told = await ask(wrong);
    assert.equal(told.ok ? null : told.fault.code, "exists");
  }
  const told = await ask(memoryIdentity);
  assert.ok(told.ok, JSON.stringify(told));
  const { keys } = cluster.anyNode()!.backups;
  const { accessKeyId, identity } = keys.accessTo(cluster.state.repositories.offsite!)!;
  assert.deepEqual([accessKeyId, identity], ["new", memoryIdentity]);
  assert.equal(cluster.state.repositories.offsite!.rateBytes, 2 ** 20);
});

test("a repository that has moved keeps its schedule, and its stuck restore resumes", async () => {
  const { cluster, store, backups } = await startWithStore();
  const repository = "offsite";
  await addRepository(cluster);
  await write(cluster, 7);
  const { id } = cluster.state.repositories.offsite!;
  const uuids = [cluster.state.volumes[volumeName]!.uuid];
  await startBackup(cluster);
  await cluster.until(() => cluster.state.backedUp.length === 1);
  const backup = backups()[0]!.digest;
  store.stepMsMax = second;
  await cluster.api("POST /v1/backups/{backup}/restore", { repository, backup, as: "old" });
  store.backups.set("/new", backups()).delete(address);
  store.identities.set("/new", memoryIdentity);
  store.stepMsMax = 20;
  const stuckRestore = async () => {
    await cluster.run(15 * second);
    const { problems } = (await cluster.api("GET /v1/status")).health;
    return problems.find(({ code }) => code === "restore_stuck")?.what ?? "none";
  };
  assert.match(await stuckRestore(), /volume old is stuck: .* no repository at .srv/);
  const rule = { everyMs: 24 * hour, keep };
  await cluster.submit({ type: "setBackupSchedule", uuids, repository: id, rule });
  await cluster.until(() => Object.keys(cluster.state.backupRuns).length === 1);
  const move = (to: string, key = memoryIdentity) =>
    ["POST /v1/repositories", { name: repository, address: to, key }] as const;
  await cluster.api("POST /v1/repositories", { name: "other", address: "/other" });
  assert.match(await cluster.refusal(...move("/new", otherKey)), /give its recovery file/);
  assert.match(await cluster.refusal(...move("/empty")), /no repository at .empty/);
  assert.match(await cluster.refusal(...move("/other")), /is repository other already/);
  assert.match(await cluster.refusal(...move("/new")), /a backup to .srv.backup is running/);
  await cluster.api("POST /v1/backups/cancel", { repository });
  assert.match((await cluster.api(...move("/new"))).recoveryFile, /\/new/);
  assert.equal(await stuckRestore(), "none");
  assert.equal(cluster.state.volumes.old!.restore, undefined);
  assert.equal(cluster.state.backupSchedules.length, 1);
});

test("repeating a create request with encryption fails if the repository is unencrypted", async () => {
  const { cluster } = await startWithStore();
  const s3 = { endpoint: "", region: "", accessKeyId: "", secretAccessKey: "" };
  const asked = { name: "usb", address, ...s3 };
  await cluster.api("POST /v1/repositories", { ...asked, encrypt: false });
  const told = await cluster.ask("POST /v1/repositories", { ...asked, encrypt: true });
  assert.match(told.ok ? "" : told.fault.message, /already, and it is not encrypted/);
});

test("8000 backups are listed completely, and a verify job survives its brick's crash", async () => {
  const { cluster, store, backups } = await startWithStore();
  await addRepository(cluster);
  const about = { digest: "5c".repeat(32), volume: "old", sizeBytes: 1, uuid: "6".repeat(32) };
  const more = { clusterId: "7".repeat(32), snapshot: "", lockedUntilMs: 0, content: new Map() };
  for (let takenMs = 1; takenMs <= 8000; takenMs += 1) {
    backups().push({ backup: `${takenMs}`, takenMs, ...about, ...more });
  }
  const worker = workerOf(cluster);
  const asked = cluster.bricks.find((brick) => brick !== worker)!;
  const api = apiAt(cluster.node(asked));
  const listed = await cluster.world.complete(
    api("GET /v1/backups", { repository: "offsite" }),
    60 * second,
  );
  assert.ok(listed.ok && listed.value.items.length === 8000);
  store.stepMsMax = 8 * second;
  const verified = resultOf(
    cluster.node(asked),
    api("POST /v1/repositories/{name}/verify", { name: "offsite" }),
  );
  await cluster.run(second);
  cluster.crash(worker);
  const told = await cluster.world.complete(verified, 60 * second);
  assert.ok(told.ok && told.value.readBytes === 8000 * grainBytes, JSON.stringify(told));
});

test("backups can be listed, locked and deleted; a wrong recovery key is rejected", async () => {
  const { cluster, backups } = await startWithStore();
  await addRepository(cluster);
  const confirm = (key: string) =>
    ["POST /v1/repositories/{name}/confirm", { name: "offsite", key }] as const;
  assert.match(await cluster.refusal(...confirm(otherKey)), /^refused/);
  assert.equal((await cluster.api(...confirm(memoryIdentity))).confirmed, true);
  await startBackup(cluster);
  await cluster.until(() => cluster.state.backedUp.length === 1);
  const list = () => cluster.api("GET /v1/backups", { repository: "offsite", volume: volumeName });
  const start = (await list()).items[0]!.digest.slice(0, 8);
  const untilMs = cluster.anyNode()!.platform.clock.wallMs() + hour;
  const backup = { repository: "offsite", backup: start };
  const lock = (ms: number) =>
    ["POST /v1/backups/{backup}/lock", { ...backup, until: timeOf(ms) }] as const;
  await cluster.api(...lock(untilMs));
  const shorter = untilMs - 60 * second;
  const remove = ["POST /v1/backups/{backup}/delete", backup] as const;
  assert.match(await cluster.refusal(...lock(shorter)), /^conflict/);
  assert.match(await cluster.refusal(...remove), /^conflict/);
  backups()[0]!.lockedUntilMs = 0;
  await cluster.api(...remove);
  assert.deepEqual((await list()).items, []);
  assert.match(await cluster.refusal(...remove), /^not_found/);
  const { items: checks } = await cluster.api("POST /v1/repositories/{name}/test", {
    name: "offsite",
  });
  assert.equal(checks.length, 3);
  await cluster.api("POST /v1/repositories/{name}/forget", { name: "offsite" });
  assert.deepEqual(cluster.state.snapshots, []);
  assert.match(
    await cluster.refusal("POST /v1/repositories/{name}/test", { name: "offsite" }),
    /^not_found/,
  );
});
