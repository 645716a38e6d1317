import assert from "node:assert/strict";
import { test } from "node:test";
import { StoreError } from "../../brick/backup/store/backup-store.ts";
import { clockOf } from "../../brick/backup/store/testing/fake-clock.ts";
import { MemoryStore } from "../../brick/backup/store/testing/memory-store.ts";
import * as stored from "../../brick/backup/testing/backup-scene.ts";
import { memoryKv } from "../../brick/backup/testing/memory-kv.ts";
import { LocalWorker } from "../../brick/backup/worker/local-worker.ts";
import { expiringMax } from "../../brick/cluster/records/backups.ts";
import { workerBrickOf } from "../../brick/cluster/worker-brick.ts";
import type { Platform } from "../../brick/platform/platform.ts";
import { FakeTime } from "../../brick/platform/testing/fake-time.ts";
import { Workers } from "../../brick/platform/workers.ts";
import { MiB } from "../../brick/sizes.ts";
import type { Command } from "../state/commands.ts";
import { BackupScene, offsite } from "../state/testing/backup-scene.ts";
import { red } from "../state/testing/snapshot-scene.ts";
import { goneCommand, verifyRepository } from "./missing-backups.ts";
import { BackupRunner } from "./run-backups.ts";

/** A fork stops expiry, so a cluster must recognise its own backups after any mishap. */

const dayMs = 86_400_000;
const time = new FakeTime();
const clock = clockOf(time);

/** A repository, and a cluster that backs "red" up to it with `daily=3`. */
async function start() {
  const [store, { seal, random }] = [new MemoryStore(clock), new stored.BackupScene()];
  await stored.createRepository(store, seal);
  const stores = { openStore: () => store, openCache: async () => memoryKv() };
  const worker = new LocalWorker({ clock, random, guide: new Map(), ...stores });
  const none = { endpoint: "", region: "", accessKeyId: "", secretAccessKey: "", ca: "" };
  const access = { address: store.address, ...none, identity: seal.identity, isEncrypted: false };
  const cluster = new BackupScene();
  const rule = { everyMs: dayMs, keep: { daily: 3 } };
  cluster.ok({ type: "setBackupSchedule", uuids: [red], repository: offsite, rule });

  /** A brick starts, and works on the open run. It crashes before the commit if `isCut`. */
  const work = async (isCut = false) => {
    const platform = { clock, log: () => {}, trace: () => {} } as unknown as Platform;
    const source = new stored.MemoryVolume(1, MiB).snapshot().since(null);
    const runner = new BackupRunner({
      ...{ platform, workers: new Workers(platform), worker, state: () => cluster.state },
      self: workerBrickOf(cluster.state, cluster.state.repositories.offsite!)!,
      keys: { accessTo: () => access } as never,
      refresh: async () => true,
      submit: async (command) => (isCut ? new Promise(() => {}) : cluster.run(command)),
      openSnapshot: () => ({ ...source, confirm: async () => true }),
    });
    runner.review();
    await time.run(5000);
    runner.close();
  };
  const beginDay = () => {
    cluster.wait(dayMs);
    const id = cluster.beginRun([red], { scheduled: true });
    cluster.takeSnapshotOf(id);
    return id;
  };
  const passDays = async (count: number) => {
    for (let day = 0; day < count; day += 1) {
      beginDay();
      await work();
    }
  };
  /** The next run stores its backup, but `command` ends it before the cluster has learnt that. */
  const endEarly = async (command: (id: string) => Command) => {
    const id = beginDay();
    await work(true);
    cluster.ok(command(id));
  };
  const list = () => time.until(worker.list(access));
  /** Returns what the daily check reports. */
  const check = async () => {
    const deps = {
      worker,
      state: () => cluster.state,
      submit: async (it: Command) => cluster.run(it),
    };
    await time.until(verifyRepository(deps, cluster.state.repositories.offsite!, access, 1));
    return cluster.state.repositories.offsite!.alteration;
  };
  /** Removes the backup at this place among the newest, behind the cluster's back. */
  const drop = async (at: number) => time.until(worker.remove(access, (await list())[at]!.backup));
  return { cluster, store, worker, access, work, beginDay, passDays, endEarly, list, check, drop };
}

const cancel = (id: string): Command => ({ type: "endBackup", id, backups: [], sentBytes: 0 });
const mishaps: Record<string, (scene: Awaited<ReturnType<typeof start>>) => Promise<void>> = {
  async "a crash between a backup's publication and its commit"({ beginDay, work }) {
    beginDay();
    await work(true);
    await work();
  },
  "a run that is cancelled late": ({ endEarly }) => endEarly(cancel),
  async "the cancellation of many waiting runs after that"({ cluster, beginDay, endEarly }) {
    await endEarly(cancel);
    for (let count = 0; count < 50; count += 1) cluster.ok(cancel(beginDay()));
  },
  "a volume that leaves its run late": ({ endEarly }) =>
    endEarly((id) => ({ type: "skipBackup", id, uuid: red, fault: "its brick is down" })),
  async "the deletion of the newest backup"({ cluster, worker, access, list }) {
    const [newest, ...left] = await list();
    await time.until(worker.remove(access, newest!.backup));
    cluster.ok(goneCommand(cluster.state, cluster.state.backedUp[0]!, left));
  },
  async "days at feature level 1"({ cluster, passDays }) {
    const backedUp = cluster.state.backedUp.map(({ count: _, ...known }) => known);
    cluster.state = { ...cluster.state, backedUp, level: 1 };
    await passDays(4);
    cluster.ok({ type: "raiseLevel", expect: 1 });
  },
};

for (const [mishap, happen] of Object.entries(mishaps)) {
  test(`old backups still expire after ${mishap}`, async () => {
    const scene = await start();
    await scene.passDays(2);
    await happen(scene);
    await scene.passDays(3);
    const { backedUp, wallTimeMs } = scene.cluster.state;
    assert.equal(backedUp[0]!.fork, undefined);
    const ages = (await scene.list()).map(({ takenMs }) => (wallTimeMs - takenMs) / dayMs);
    assert.deepEqual(ages, [0, 1, 2]);
    assert.equal(scene.cluster.state.repositories.offsite!.alteration, undefined);
  });
}

type Remove = (names: readonly string[]) => Promise<void>;
const failures: Record<string, (remove: Remove) => Remove> = {
  fails: () => () => Promise.reject(new StoreError("unreachable", "it is down")),
  "is denied": () => () => Promise.reject(new StoreError("denied", "it is append-only")),
  "meets the store's lock": () => () => Promise.reject(new StoreError("locked", "it is locked")),
  "loses its answer": (remove) => async (names) => {
    await remove(names);
    throw new StoreError("unreachable", "it is down");
  },
  "is cut off by a crash": () => () => new Promise(() => {}),
};

for (const [failure, broken] of Object.entries(failures)) {
  test(`only a backup that the store has dropped is reported after an expiry that ${failure}`, async () => {
    const { store, passDays, check, drop } = await start();
    await passDays(3);
    const remove = store.remove.bind(store);
    const isBackup = (name: string) => name.startsWith("backups/");
    store.remove = (names) => (names.some(isBackup) ? broken(remove) : remove)(names);
    await passDays(2);
    store.remove = remove;
    assert.equal(await check(), undefined);
    await drop(1);
    assert.match((await check()) ?? "", /^1 older backup of volume \w+ is gone/);
  });
}

test("a backlog of expired backups goes in one run, and leaves the right count", async () => {
  const { cluster, store, passDays, list } = await start();
  const remove = store.remove.bind(store);
  store.remove = (names) => remove(names.filter((name) => !name.startsWith("backups/")));
  await passDays(expiringMax + 5);
  store.remove = remove;
  await passDays(1);
  const { count, expiring } = cluster.state.backedUp[0]!;
  assert.deepEqual([(await list()).length, count, expiring], [3, 3, undefined]);
});

test("the count outlives a newest backup that the store has dropped", async () => {
  const { passDays, check, drop } = await start();
  await passDays(3);
  await drop(0);
  assert.equal(await check(), undefined);
  await drop(1);
  assert.match((await check()) ?? "", /^1 older backup/);
});
