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
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import type { AdminReply } from "../../../control/api/api.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import { timeOf } from "../../../control/api/resources/fields.ts";
import { Ballast } from "../engine/ballast.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { apiAt, resultOf } from "../testing/sim-api.ts";

/** Backups of simulated clusters, in repositories that are kept in memory. */

const second = 1000;
const hour = 3_600 * second;
const address = "/srv/backup";
const otherKey = `AGE-SECRET-KEY-1${"Q".repeat(58)}`;
const keep = { hourly: 48 };

class BackupCluster extends SimCluster {
  readonly repositories: MemoryRepositories;
  /** Longest pause between two steps of a backup run. */
  stepMsMax = 20;
  readonly #prng: Prng;

  constructor(seed: number, encrypt = false, more: { capacityBytes?: number } = {}) {
    const repositories = new MemoryRepositories();
    const prng = new Prng(seed);
    const pause = () =>
      new Promise<void>((resolve) => {
        this.world.after(this.stepMsMax * prng.unit(), resolve);
      });
    const sizes = { seed, bricks: 3, shardCount: 8, volumeBytes: 128 * MiB, copies: 2, encrypt };
    super({ ...sizes, ...more, backupWorker: () => new MemoryWorker(repositories, pause) });
    this.repositories = repositories;
    this.#prng = prng;
  }

  get backups() {
    return this.repositories.backups.get(address) ?? [];
  }

  asked<Value>(ask: (api: Api) => Promise<AdminReply<Value>>): Promise<AdminReply<Value>> {
    return this.world.complete(ask(apiAt(this.anyNode()!, { prng: this.#prng })), 120 * second);
  }

  async order<Value>(ask: (api: Api) => Promise<AdminReply<Value>>): Promise<Value> {
    const told = await this.asked(ask);
    assert.ok(told.ok, JSON.stringify(told));
    return told.value;
  }

  addRepository(name = "offsite") {
    const s3 = { endpoint: "", region: "", accessKeyId: "me", secretAccessKey: "secret" };
    const repository = { name, address, ...s3, encrypt: true };
    return this.order((api) => api("POST /v1/repositories", { ...repository }));
  }

  async write(byte: number, grain = 0): Promise<void> {
    for (;;) {
      const volume = this.volumeAt([...this.nodes.keys()][0]!)!;
      const data = [Buffer.alloc(grainBytes, byte)];
      const done = await this.world.complete(volume.write(grain * grainBytes, data), 120 * second);
      if (done.ok) return;
      await this.world.runFor(second);
    }
  }

  /** Advances every brick's wall clock by an hour. */
  passHour(): void {
    for (const brick of this.bricks) this.world.machine(brick).clock.wallSkewMs += hour;
  }

  worker(): number {
    return workerBrickOf(this.state, this.state.repositories.offsite!)!;
  }
}

test("a backup holds the volume's data as of the time its request was acknowledged", async () => {
  const cluster = new BackupCluster(1, true);
  await cluster.create();
  const { recoveryFile, repository } = await cluster.addRepository();
  assert.match(recoveryFile, new RegExp(memoryIdentity));
  assert.deepEqual([repository.encrypted, repository.confirmed], [true, false]);
  await cluster.write(7);
  // Slow disks make the snapshot take longer than the rest of the request.
  for (const brick of cluster.bricks) cluster.world.machine(brick).disk.dials.slowness = 20;
  const { items: statuses } = await cluster.order((api) =>
    api("POST /v1/backups", { volumes: [volumeName], repository: "offsite" }),
  );
  assert.equal(cluster.state.snapshots.length, 1, "the snapshot precedes the acknowledgement");
  assert.equal(statuses.length, 1);
  assert.ok(statuses[0]!.run !== undefined || statuses[0]!.lastGoodAt !== undefined);
  await cluster.write(8);
  await cluster.world.runUntil(() => cluster.state.backedUp.length === 1, 60 * second);
  const [backup] = cluster.backups;
  assert.deepEqual([...backup!.content.keys()], [0]);
  assert.equal(backup!.content.get(0)![0], 7);
  assert.equal(cluster.state.backedUp[0]!.digest, backup!.digest);
  assert.deepEqual(cluster.state.backupRuns, {});
  assert.equal(cluster.state.snapshots.length, 1, "the next run compares with it");
});

test("an abandoned backup is reported as a problem until the next one succeeds", async () => {
  const cluster = new BackupCluster(11);
  await cluster.create();
  await cluster.addRepository();
  await cluster.write(7);
  const key = chunkKey(Buffer.alloc(grainBytes, 7));
  for (const { store } of cluster.nodes.values()) store.chunks.drop(key);
  const failedAfterRun = async () => {
    await cluster.order((api) =>
      api("POST /v1/backups", { volumes: [volumeName], repository: "offsite" }),
    );
    await cluster.world.runFor(30 * second);
    assert.deepEqual(cluster.state.backupRuns, {});
    const { problems } = (await cluster.order((api) => api("GET /v1/status"))).health;
    const all = problems.flatMap((problem) => [problem, ...problem.effects]);
    return all.find(({ code }) => code === "backup_failed")?.what;
  };
  const told = /^the last backup of volume disk0 to offsite failed: no brick has the data/;
  assert.match((await failedAfterRun()) ?? "", told);
  await cluster.write(8);
  assert.equal(await failedAfterRun(), undefined);
});

test("an incremental backup reads only the data written since the previous backup", async () => {
  const cluster = new BackupCluster(2);
  await cluster.create();
  await cluster.addRepository();
  for (const grain of [0, 1, 2, 3]) await cluster.write(1, grain);
  const backup = async (count: number) => {
    await cluster.order((api) =>
      api("POST /v1/backups", { volumes: [volumeName], repository: "offsite" }),
    );
    await cluster.world.runUntil(() => cluster.backups.length === count, 60 * second);
    await cluster.world.runUntil(
      () => Object.keys(cluster.state.backupRuns).length === 0,
      60 * second,
    );
  };
  await backup(1);
  await cluster.write(2, 3);
  const before = cluster.repositories.grainsRead;
  await backup(2);
  assert.equal(cluster.repositories.grainsRead - before, 1);
  assert.equal(cluster.repositories.runs, 2);
  const bytes = [...cluster.backups[1]!.content.values()].map((grain) => grain[0]);
  assert.deepEqual(bytes, [1, 1, 1, 2]);
});

test("no snapshot can take the id of the last backup's, and so make the next backup skip data", async () => {
  const cluster = new BackupCluster(2);
  await cluster.create();
  await cluster.addRepository();
  const volumes = [volumeName];
  const backup = async () => {
    await cluster.order((api) => api("POST /v1/backups", { volumes, repository: "offsite" }));
    await cluster.world.runFor(30 * second);
  };
  await cluster.write(1, 0);
  await backup();
  await cluster.write(2, 0);
  const { id, name } = cluster.state.snapshots[0]!;
  await cluster.order((api) => api("POST /v1/snapshots/{name}/delete", { name }));
  const forged = { name: "forged", volumes, id };
  assert.equal((await cluster.asked((api) => api("POST /v1/snapshots", forged))).ok, false);
  await backup();
  assert.equal(cluster.backups[1]!.content.get(0)![0], 2);
});

test("the last backup's snapshot is deleted when writes need space; a full backup follows", async () => {
  const cluster = new BackupCluster(2, false, { capacityBytes: 64 * MiB });
  const { world } = cluster;
  await cluster.create();
  await cluster.addRepository();
  const volume = new Ballast(cluster, volumeName, 48 * MiB);
  for (const count of [1, 2]) {
    const all = { first: 0, count: volume.blockCount };
    assert.equal(await world.complete(volume.fill(all), hour), volume.blockCount);
    await cluster.order((api) =>
      api("POST /v1/backups", { volumes: [volumeName], repository: "offsite" }),
    );
    await world.runUntil(() => cluster.backups.length === count, hour);
    await world.runFor(5 * second);
  }
  const [first, next] = cluster.backups.map(({ content }) => content);
  assert.equal(next!.size, (48 * MiB) / grainBytes);
  assert.ok([...next!].every(([grain, bytes]) => !bytes.equals(first!.get(grain)!)));
});

for (const seed of [3, 4, 5]) {
  test(`seed ${seed}: each scheduled backup is made exactly once, whichever brick dies`, async () => {
    const cluster = new BackupCluster(seed);
    await cluster.create();
    await cluster.addRepository();
    const rule = { volumes: [volumeName], repository: "offsite", everySeconds: 3600, keep };
    await cluster.write(1);
    await cluster.order((api) => api("POST /v1/backup-schedules", rule));
    const prng = new Prng(seed);
    cluster.stepMsMax = 4 * second;
    const periods = 5;
    for (let period = 1; period <= periods; period += 1) {
      // Crash the brick that runs the backup, or any brick, at a random time in the run.
      await cluster.world.runFor(6 * second * prng.unit());
      const brick = prng.chance(0.5) ? cluster.worker() : prng.pick([...cluster.bricks]);
      cluster.crash(brick);
      await cluster.world.runFor(8 * second * prng.unit());
      cluster.start(brick);
      await cluster.settled();
      await cluster.world.runUntil(() => {
        const { backedUp, backupRuns } = cluster.state;
        return backedUp.length === 1 && Object.keys(backupRuns).length === 0;
      }, 300 * second);
      const taken = new Set(cluster.backups.map(({ takenMs }) => takenMs));
      assert.deepEqual([cluster.backups.length, taken.size], [period, period]);
      assert.equal(cluster.backups.at(-1)!.content.get(0)![0], period);
      await cluster.write(period + 1);
      cluster.passHour();
      await cluster.world.runUntil(
        () => Object.keys(cluster.state.backupRuns).length === 1,
        60 * second,
      );
    }
    assert.ok(cluster.state.snapshots.length <= 2, "old snapshots of runs stay behind");
  });
}

test("a volume restored from a backup has the backup's data", async () => {
  const cluster = new BackupCluster(8, true);
  await cluster.create();
  await cluster.addRepository();
  for (const grain of [0, 5, 1500]) await cluster.write(9, grain);
  await cluster.order((api) =>
    api("POST /v1/backups", { volumes: [volumeName], repository: "offsite" }),
  );
  await cluster.world.runUntil(() => cluster.state.backedUp.length === 1, 60 * second);
  await cluster.write(3);
  const { digest } = cluster.backups[0]!;
  cluster.stepMsMax = 2 * second;
  await cluster.order((api) =>
    api("POST /v1/backups/{backup}/restore", { repository: "offsite", backup: digest, as: "old" }),
  );
  const early = await cluster.asked((api) =>
    api("POST /v1/backups/{backup}/delete", { repository: "offsite", backup: digest }),
  );
  assert.match(early.ok ? "" : early.fault.message, /volume old is being restored from it/);
  cluster.stepMsMax = 20;
  await cluster.world.runUntil(() => cluster.volumeAt(2, "old") !== undefined, 10 * second);
  const byteAt = async (grain: number) => {
    const read = cluster.volumeAt(2, "old")!.read(grain * grainBytes, 4096);
    const found = await cluster.world.complete(read, 60 * second);
    assert.ok(found.ok, JSON.stringify(found));
    return found.buffers[0]![0];
  };
  assert.deepEqual([await byteAt(0), await byteAt(1), await byteAt(1500)], [9, 0, 9]);
  await cluster.world.runUntil(
    () => cluster.state.volumes.old!.restore === undefined,
    120 * second,
  );
  assert.equal(await byteAt(5), 9);
  assert.notEqual(cluster.state.volumes.old!.keyDomain, undefined, "as the original");
});

test("a store that denies access is reported once, and the backup resumes later", async () => {
  const cluster = new BackupCluster(6);
  await cluster.create();
  await cluster.addRepository();
  cluster.repositories.fault = "denied";
  await cluster.write(1);
  await cluster.order((api) =>
    api("POST /v1/backups", { volumes: [volumeName], repository: "offsite" }),
  );
  const faultOf = () => Object.values(cluster.state.backupRuns)[0]?.fault;
  const told = /^brick \d says: the store is denied$/;
  await cluster.world.runUntil(() => told.test(faultOf() ?? ""), 60 * second);
  const { items: statuses } = await cluster.order((api) => api("GET /v1/backup-status"));
  assert.match(statuses[0]!.fault ?? "", told);
  const { problems } = (await cluster.order((api) => api("GET /v1/status"))).health;
  assert.ok(problems.some(({ code }) => code === "backup_stuck"));
  await cluster.world.runFor(60 * second);
  cluster.repositories.fault = null;
  await cluster.world.runUntil(() => cluster.state.backedUp.length === 1, 200 * second);
  const kinds = cluster
    .anyNode()!
    .control.events()
    .records.map(({ kind }) => kind);
  assert.equal(kinds.filter((kind) => kind === "backup_stuck").length, 1);
  assert.ok(kinds.includes("backup_done"));
});

test("the error for a missing repository folder names the brick that checked it", async () => {
  const cluster = new BackupCluster(12);
  await cluster.create();
  cluster.repositories.fault = "wrong";
  const s3 = { endpoint: "", region: "", accessKeyId: "", secretAccessKey: "" };
  const asked = { name: "usb", address, ...s3, encrypt: false };
  const told = await cluster.asked((api) => api("POST /v1/repositories", { ...asked }));
  assert.match(told.ok ? "" : told.fault.message, /^brick \d says: .*; if .* give --brick$/);
});

test("a repository gets new credentials only with its recovery key", async () => {
  const cluster = new BackupCluster(10);
  await cluster.create();
  await cluster.addRepository();
  const access = { endpoint: "", region: "", accessKeyId: "new", secretAccessKey: "other" };
  const again = {
    name: "offsite",
    address,
    ...access,
    encrypt: true,
    bytesPerSecondMax: 2 ** 20,
  };
  const ask = (key?: string) =>
    cluster.asked((api) => api("POST /v1/repositories", { ...again, key }));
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

test("repeating a create request with encryption fails if the repository is unencrypted", async () => {
  const cluster = new BackupCluster(13);
  await cluster.create();
  const s3 = { endpoint: "", region: "", accessKeyId: "", secretAccessKey: "" };
  const asked = { name: "usb", address, ...s3 };
  await cluster.order((api) => api("POST /v1/repositories", { ...asked, encrypt: false }));
  const told = await cluster.asked((api) =>
    api("POST /v1/repositories", { ...asked, encrypt: true }),
  );
  assert.match(told.ok ? "" : told.fault.message, /already, and it is not encrypted/);
});

test("8000 backups are listed completely, and a verify job survives its brick's crash", async () => {
  const cluster = new BackupCluster(11);
  await cluster.create();
  await cluster.addRepository();
  const about = { digest: "5c".repeat(32), volume: "old", sizeBytes: 1, uuid: "6".repeat(32) };
  const more = { clusterId: "7".repeat(32), snapshot: "", lockedUntilMs: 0, content: new Map() };
  for (let takenMs = 1; takenMs <= 8000; takenMs += 1) {
    cluster.backups.push({ backup: `${takenMs}`, takenMs, ...about, ...more });
  }
  const worker = cluster.worker();
  const asked = cluster.bricks.find((brick) => brick !== worker)!;
  const api = apiAt(cluster.nodes.get(asked)!);
  const listed = await cluster.world.complete(
    api("GET /v1/backups", { repository: "offsite" }),
    60 * second,
  );
  assert.ok(listed.ok && listed.value.items.length === 8000);
  cluster.stepMsMax = 8 * second;
  const verified = resultOf(
    cluster.nodes.get(asked)!,
    api("POST /v1/repositories/{name}/verify", { name: "offsite" }),
  );
  await cluster.world.runFor(second);
  cluster.crash(worker);
  const told = await cluster.world.complete(verified, 60 * second);
  assert.ok(told.ok && told.value.readBytes === 8000 * grainBytes, JSON.stringify(told));
});

test("backups can be listed, locked and deleted; a wrong recovery key is rejected", async () => {
  const cluster = new BackupCluster(7);
  await cluster.create();
  await cluster.addRepository();
  const faultOf = async (ask: Parameters<typeof cluster.asked>[0]) => {
    const told = await cluster.asked(ask);
    return told.ok ? null : told.fault.code;
  };
  const confirm = (key: string) => (api: Api) =>
    api("POST /v1/repositories/{name}/confirm", { name: "offsite", key });
  assert.equal(await faultOf(confirm(otherKey)), "refused");
  assert.equal((await cluster.order(confirm(memoryIdentity))).confirmed, true);
  await cluster.order((api) =>
    api("POST /v1/backups", { volumes: [volumeName], repository: "offsite" }),
  );
  await cluster.world.runUntil(() => cluster.state.backedUp.length === 1, 60 * second);
  const list = () =>
    cluster.order((api) => api("GET /v1/backups", { repository: "offsite", volume: volumeName }));
  const start = (await list()).items[0]!.digest.slice(0, 8);
  const untilMs = cluster.anyNode()!.platform.clock.wallMs() + hour;
  const lock = (ms: number) => (api: Api) =>
    api("POST /v1/backups/{backup}/lock", {
      repository: "offsite",
      backup: start,
      until: timeOf(ms),
    });
  await cluster.order(lock(untilMs));
  const shorter = untilMs - 60 * second;
  const remove = (api: Api) =>
    api("POST /v1/backups/{backup}/delete", { repository: "offsite", backup: start });
  assert.equal(await faultOf(lock(shorter)), "conflict");
  assert.equal(await faultOf(remove), "conflict");
  cluster.backups[0]!.lockedUntilMs = 0;
  await cluster.order(remove);
  assert.deepEqual((await list()).items, []);
  assert.equal(await faultOf(remove), "not_found");
  const { items: checks } = await cluster.order((api) =>
    api("POST /v1/repositories/{name}/test", { name: "offsite" }),
  );
  assert.equal(checks.length, 1);
  await cluster.order((api) => api("POST /v1/repositories/{name}/forget", { name: "offsite" }));
  assert.deepEqual(cluster.state.snapshots, []);
  assert.equal(
    await faultOf((api) => api("POST /v1/repositories/{name}/test", { name: "offsite" })),
    "not_found",
  );
});
