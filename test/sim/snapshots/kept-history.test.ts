import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryStore } from "../../../brick/backup/store/testing/memory-store.ts";
import { MemoryVolume } from "../../../brick/backup/testing/backup-scene.ts";
import { memoryKv } from "../../../brick/backup/testing/memory-kv.ts";
import { LocalWorker } from "../../../brick/backup/worker/local-worker.ts";
import { decodeRecoveryPoints } from "../../../brick/cluster/recovery-points.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { timeOf } from "../../../control/api/resources/fields.ts";
import { sized } from "../../tiers/run-size.ts";
import { SimMachineClock } from "../platform/sim-clock.ts";
import { volumeName as name, SimCluster } from "../sim-cluster.ts";

/** History ends only by its time, or by a command that named it. Each kind meets each cause. */

const dayMs = 86_400_000;
const sizes = { capacityBytes: 32 * MiB, segmentBytes: MiB / 2, shardCount: 2 };
const [repository, volumes, selector] = ["usb", [name], { project: "lab" }];
/** The leader looks for expired snapshots once a minute. */
const tidyMs = 61_000;

/** Project "lab" has a volume with three days of every kind of history, and deleted volumes. */
async function start() {
  const prng = new Prng(1);
  const backupWorker = (): LocalWorker => {
    const cache = memoryKv();
    const random = (bytes: number) => prng.fill(Buffer.alloc(bytes));
    const stores = { openStore: () => store, openCache: async () => cache };
    return new LocalWorker({ clock, random, guide: new Map(), ...stores });
  };
  const cluster = new SimCluster({ ...sizes, volumeBytes: 64 * MiB, backupWorker });
  const owner = { brick: 0, alive: true, frozenUntilMs: 0, failed: assert.ifError };
  const clock = new SimMachineClock(cluster.world.clock, 0).of(owner);
  const store = new MemoryStore(clock);
  await cluster.create();
  const { api } = cluster;
  await api("POST /v1/repositories", { name: repository, address: "/srv/usb" });
  await api("POST /v1/projects", { name: "lab" });
  await api("POST /v1/volumes/{name}/move", { name, project: "lab" });
  for (const unattended of [false, true]) {
    await cluster.volume("old", { project: "lab", filledGrains: 2 });
    await api("POST /v1/volumes/{name}/delete", { name: "old", unattended });
  }
  await api("POST /v1/volumes/{name}/journal", { name, windowSeconds: 7200, everySeconds: 1 });
  await setSchedules(cluster, { daily: 3 });
  for (let day = 0; day < 3; day += 1) await passDay(cluster, day === 0 ? 0 : dayMs);
  const { control, backups } = cluster.anyNode()!;
  const access = backups.keys.accessTo(control.state().repositories[repository]!)!;
  return { cluster, worker: backupWorker(), access };
}
type Scene = Awaited<ReturnType<typeof start>>;

async function setSchedules({ api }: SimCluster, keep?: { daily: number }): Promise<void> {
  for (const which of [{ volumes }, { selector }]) {
    await api("POST /v1/schedules", { ...which, keep });
    await api("POST /v1/backup-schedules", { ...which, keep, repository });
  }
}

/** Moves every brick's date, and lets the schedules do what is due. */
async function passDay(cluster: SimCluster, byMs = dayMs): Promise<void> {
  await cluster.disk.write(0, grainBytes);
  cluster.stepWallClocks(byMs);
  await cluster.run(6000);
}

async function historyOf({ cluster, worker, access }: Scene) {
  const { snapshots, journals, deleted } = cluster.state;
  const scheduled = snapshots.filter(({ scheduled }) => scheduled);
  const backups = await cluster.world.complete(worker.list(access));
  return {
    "snapshots by name": scheduled.flatMap(({ id, schedule }) => (schedule ? [] : id)),
    "snapshots by selector": scheduled.flatMap(({ id, schedule }) => (schedule ? id : [])),
    "recovery points": Object.values(journals)
      .flatMap(({ lines }) => lines.flatMap((line) => decodeRecoveryPoints(line.recoveryPoints)))
      .map(({ generation }) => `${generation}`),
    backups: backups.map(({ backup }) => backup),
    "deleted volumes": Object.keys(deleted),
  };
}

/** Writes new data from the start of the volume until a write is refused. Returns their amount. */
async function writeUntilFull(cluster: SimCluster, volume: string): Promise<number> {
  const prng = new Prng(2);
  for (let at = 0; ;) {
    const write = cluster.volumeAt(1, volume)!.write(at, [prng.fill(Buffer.alloc(MiB / 2))]);
    const result = await cluster.world.complete(write, 600_000);
    if (result.ok) at += MiB / 2;
    else if (result.fault.code === "no_space") return at;
    else assert.equal(result.fault.code, "unavailable");
    await cluster.run(100);
  }
}

const causes: Record<string, (scene: Scene) => Promise<void>> = {
  async "a quota that is used up"({ cluster }) {
    await cluster.submit({ type: "changeProject", name: "lab", usedBytesMax: MiB / 2 });
    await cluster.run(sized({ gate: 20_000, release: 6 * tidyMs }));
    assert.ok(cluster.state.projects.lab!.usedBytes! >= MiB / 2);
    await cluster.submit({ type: "changeProject", name: "lab", usedBytesMax: null });
  },
  async "the leader's wrong date"({ cluster }) {
    const { clock } = cluster.world.machine(cluster.raftLeader);
    const [{ snapshots }, { wallSkewMs }] = [cluster.state, clock];
    const trueMs = () =>
      cluster.node(cluster.otherThan(cluster.raftLeader)).platform.clock.wallMs();
    for (const days of [1, 2, 3, -400]) {
      clock.wallSkewMs = wallSkewMs + days * dayMs;
      await cluster.disk.write(0, grainBytes);
      await cluster.run(4000);
      const { date } = await cluster.at(cluster.raftLeader).api("GET /v1/date");
      assert.ok(Math.abs(Date.parse(date) - trueMs()) < 1000, date);
      const clone = { name, as: `at${days}`, at: date };
      await cluster
        .at(cluster.otherThan(cluster.raftLeader))
        .api("POST /v1/volumes/{name}/clone", clone);
      await cluster.disk.expectIn(clone.as).verify({ retry: true });
      await cluster.api("POST /v1/volumes/{name}/delete", {
        name: clone.as,
        now: true,
        force: true,
      });
    }
    clock.wallSkewMs = wallSkewMs;
    assert.deepEqual(cluster.state.snapshots, snapshots, "no period has begun");
  },
  async "a date that is wrong on every brick"({ cluster }) {
    for (const days of [1, 1, 1, -4]) await passDay(cluster, days * dayMs);
    await cluster.run(tidyMs);
  },
  async "a power cut after which every clock says 1970"({ cluster }) {
    const { wallTimeMs } = cluster.state;
    cluster.stepWallClocks(-wallTimeMs);
    await cluster.reboot(...cluster.bricks);
    await passDay(cluster, 0);
    const { date } = await cluster.api("GET /v1/date");
    assert.ok(Date.parse(date) >= wallTimeMs - 1000, date);
    await cluster.api("POST /v1/volumes/{name}/clone", { name, as: "unset", at: date });
    await cluster.api("POST /v1/volumes/{name}/delete", { name: "unset", now: true });
    cluster.stepWallClocks(wallTimeMs);
  },
  async "a shorter retention, and a journal that is turned off"({ cluster }) {
    await setSchedules(cluster, { daily: 1 });
    await cluster.api("POST /v1/volumes/{name}/journal", { name });
    await passDay(cluster, 2 * dayMs);
    await cluster.run(tidyMs);
  },
  async "a schedule that is removed, and set again with less"({ cluster }) {
    await setSchedules(cluster);
    await setSchedules(cluster, { daily: 1 });
    await passDay(cluster, 3 * dayMs);
    await cluster.run(tidyMs);
  },
  async "another project that fills the cluster"({ cluster }) {
    await cluster.api("POST /v1/projects", { name: "shop" });
    await cluster.volume("greedy", { project: "shop" });
    await writeUntilFull(cluster, "greedy");
  },
};

test("no kind of history ends early, whatever happens", async (t) => {
  const scene = await start();
  for (const [cause, happen] of Object.entries(causes)) {
    await t.test(cause, async () => {
      const before = await historyOf(scene);
      await happen(scene);
      const after = new Set(Object.values(await historyOf(scene)).flat());
      const lost = Object.entries(before).filter(([, ids]) => !ids.every((id) => after.has(id)));
      assert.deepEqual(Object.fromEntries(lost), {});
      for (const [kind, ids] of Object.entries(before)) assert.ok(ids.length > 1, kind);
    });
  }
  await t.test("but a command that says so deletes at once", async () => {
    const { api } = scene.cluster;
    await api("POST /v1/volumes/{name}/journal", { name, now: true });
    for (const which of [{ volumes }, { selector }]) {
      await api("POST /v1/schedules", { ...which, keep: { daily: 1 }, now: true });
    }
    await scene.cluster.run(tidyMs);
    const left = Object.values(await historyOf(scene)).map(({ length }) => length);
    assert.deepEqual(left.slice(0, 3), [1, 1, 0]);
  });
});

test("a cluster expires no backup that its copy or its original has made", async () => {
  const scene = await start();
  const { cluster, worker, access } = scene;
  const { clusterId, clusterTimeMs, wallTimeMs } = cluster.state;
  await cluster.api("POST /v1/backup-schedules", { selector, repository });
  // The original's next backup, from the day on which this cluster will make its own.
  const [{ uuid }, original] = [cluster.disk.record, new MemoryVolume(1, MiB)];
  const times = { takenMs: wallTimeMs + dayMs, clusterMs: clusterTimeMs };
  const run = worker.run(access, {
    ...{ clusterId, isScheduled: true, rateBytes: 0, signal: new AbortController().signal },
    ...{ report: () => {}, confirm: async () => true },
    snapshot: { id: "f".repeat(32), name: "newer", volumeCount: 1, ...times },
    volumes: [{ uuid, name, project: "lab", base: "", source: original.snapshot().since(null) }],
  });
  await cluster.world.complete(run);
  const { backups } = await historyOf(scene);
  for (let day = 0; day < 2; day += 1) await passDay(cluster);
  const after = (await historyOf(scene)).backups;
  assert.deepEqual(after.slice(2), backups);
  const { problems } = (await cluster.api("GET /v1/status")).health;
  assert.ok(problems.some(({ code }) => code === "backups_forked"));
});

test("an overwrite of a whole volume in a cluster that is 42 % full can be undone", async () => {
  const cluster = await SimCluster.start(sizes);
  const freeBytes = cluster.sum(({ store }) => store.space().freeBytes);
  const grainCount = Math.floor((0.42 * freeBytes) / 2 / grainBytes);
  await cluster.disk.fill(grainCount);
  await cluster.api("POST /v1/volumes/{name}/journal", { name, windowSeconds: 2 * 86_400 });
  await cluster.run(3000);
  const [at, before] = [
    timeOf(cluster.node(1).platform.clock.wallMs()),
    cluster.disk.expectIn("undone"),
  ];
  await cluster.run(2000);
  await cluster.disk.fill(grainCount);
  await cluster.volume("more");
  await writeUntilFull(cluster, "more");
  await cluster.run(30_000);
  await cluster.api("POST /v1/volumes/{name}/clone", { name, as: "undone", at });
  await before.verify({ retry: true });
});
