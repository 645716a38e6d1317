import assert from "node:assert/strict";
import { test } from "node:test";
import {
  MemoryRepositories,
  MemoryWorker,
} from "../../../brick/backup/worker/testing/memory-worker.ts";
import { grainBytes, MiB, TiB } from "../../../brick/sizes.ts";
import { releaseTest } from "../../tiers/run-size.ts";
import { pause } from "../engine/scene.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";

/** Schedules by the calendar, while leaders change, bricks are off and the clocks are changed. */

const repository = "usb";
const keep = { hourly: 99 };
const minuteMs = 60_000;
const nightly = { calendar: "daily at 02:30", timeZone: "Europe/Berlin" };

async function start(bricks: number) {
  const store = new MemoryRepositories();
  const backupWorker = () => new MemoryWorker(store, () => pause({ cluster }, 1));
  const cluster: SimCluster = await SimCluster.start({
    bricks,
    shardCount: 1,
    copies: 1,
    backupWorker,
  });
  await cluster.api("POST /v1/repositories", { name: repository, address: "/srv/backup" });
  await cluster.api("POST /v1/projects", { name: "pve" });
  const backups = () => store.backups.get("/srv/backup") ?? [];
  const setDate = (time: string) =>
    cluster.stepWallClocks(Date.parse(time) - cluster.node(1).platform.clock.wallMs());
  return { cluster, backups, setDate };
}

/** Sets all four kinds of schedule on a day. `expect` names the minutes in which all have run. */
async function startNightly(bricks: number, day: string) {
  const { cluster, backups, setDate } = await start(bricks);
  await cluster.volume("selected", { project: "pve" });
  const visit = async (time: string, forMs = 5000) => {
    setDate(time);
    await cluster.run(forMs);
  };
  await visit(`${day}T12:00Z`);
  for (const which of [{ volumes: [volumeName] }, { selector: { project: "pve" } }]) {
    await cluster.api("POST /v1/schedules", { ...which, ...nightly, keep });
    await cluster.api("POST /v1/backup-schedules", { ...which, ...nightly, keep, repository });
  }
  const minuteOf = (ms: number) => new Date(ms).toISOString().slice(5, 16);
  const expect = async (minutes: string[], next: string) => {
    const scheduled = cluster.state.snapshots.filter(({ scheduled }) => scheduled);
    for (const name of [volumeName, "selected"]) {
      const { uuid } = cluster.state.volumes[name]!;
      const snapshots = scheduled.filter(({ volumes }) => uuid in volumes);
      for (const made of [snapshots, backups().filter((backup) => backup.uuid === uuid)]) {
        assert.deepEqual(made.map(({ takenMs }) => minuteOf(takenMs)).sort(), minutes, name);
      }
    }
    for (const route of ["GET /v1/schedules", "GET /v1/backup-schedules"] as const) {
      const { items } = await cluster.api(route, {});
      assert.deepEqual(
        items.map(({ nextRunAt }) => minuteOf(Date.parse(nextRunAt!))),
        [next, next],
      );
    }
    const { problems } = (await cluster.api("GET /v1/status")).health;
    assert.doesNotMatch(JSON.stringify(problems), /snapshot_late|backup_old/);
  };
  return { cluster, visit, setDate, expect };
}

test("all schedules run once in the nights when the clocks go forward and back", async () => {
  const { visit, expect } = await startNightly(1, "2027-03-27");
  await visit("2027-03-28T00:30Z");
  await visit("2027-03-28T01:00Z");
  await expect([], "03-28T01:30");
  await visit("2027-03-28T01:29:58Z");
  await visit("2027-03-28T02:30Z");
  await expect(["03-28T01:30"], "03-29T00:30");
  // One run makes up for the whole summer.
  await visit("2027-10-30T12:00Z");
  await visit("2027-10-31T00:29:58Z");
  await visit("2027-10-31T01:29:58Z");
  await expect(["03-28T01:30", "10-30T12:00", "10-31T00:30"], "11-01T01:30");
});

test("a cluster that was off for three nights makes up for them once", async () => {
  const { cluster, setDate, expect } = await startNightly(3, "2027-06-01");
  setDate("2027-06-04T09:00Z");
  cluster.crash(1, 2, 3);
  await cluster.bringBack(1, 2, 3);
  await cluster.run(20_000);
  await expect(["06-04T09:00"], "06-05T00:30");
});

releaseTest("a night has one run if the leader dies before, within or after it", async () => {
  const { cluster, visit } = await startNightly(3, "2027-06-01");
  const isTaking = () => Object.keys(cluster.state.pendingSnapshots).length > 0;
  const isDone = (count: number) =>
    cluster.state.snapshots.filter(({ scheduled }) => scheduled).length === count;
  const moments = [
    () => cluster.run(2500),
    () => cluster.until(isTaking),
    () => cluster.until(() => isDone(6)),
  ];
  for (const [at, untilMoment] of moments.entries()) {
    await visit(`2027-06-0${at + 2}T00:29:57Z`, 0);
    await untilMoment();
    const leader = cluster.raftLeader;
    await cluster.takeDown(leader);
    await cluster.bringBack(leader);
    await cluster.run(70_000);
    assert.notEqual(cluster.raftLeader, leader);
    assert.ok(isDone(2 * (at + 1)), `snapshots of night ${at + 1}`);
    const { items } = await cluster.api("GET /v1/backups", { repository });
    assert.equal(items.length, 2 * (at + 1));
  }
});

test("a new leader whose clock is behind does not repeat the run", async () => {
  const { cluster, visit, expect } = await startNightly(3, "2027-06-01");
  const next = cluster.otherThan(1, cluster.raftLeader);
  cluster.world.machine(next).clock.wallSkewMs -= minuteMs / 4;
  await visit("2027-06-02T00:29:58Z");
  await cluster.handOver(next);
  await cluster.run(30_000);
  await expect(["06-02T00:30"], "06-03T00:30");
});

test("a guest that keeps writing to two disks gets snapshots and backups of one moment", async () => {
  const { cluster, backups } = await start(3);
  const names = ["pve.vm-100-disk-0", "pve.vm-100-disk-1"];
  const disks = [];
  for (const name of names) disks.push(await cluster.volume(name, { project: "pve" }));
  await cluster.api("POST /v1/schedules", { selector: {}, keep });
  await cluster.api("POST /v1/backup-schedules", { selector: {}, keep, repository });
  const isDone = () =>
    backups().length === 3 &&
    cluster.state.snapshots.filter(({ scheduled }) => scheduled).length === 2;
  let count = 0;
  for (; !isDone(); count += 1) {
    for (const disk of disks)
      await disk.write(0, Buffer.from(new Uint32Array(128).fill(count).buffer));
    await cluster.run(5);
  }
  const { uuid } = disks[0]!.record;
  const shared = cluster.state.snapshots.filter(({ volumes }) => uuid in volumes);
  assert.equal(shared.length, 2);
  for (const [at, { id }] of shared.entries()) {
    const seen: number[] = [];
    for (const name of names) {
      const as = `${name.slice(-6)}.${at}`;
      await cluster.api("POST /v1/volumes/{name}/clone", { name, snapshot: id, as });
      const read = await cluster.world.complete(cluster.volumeAt(1, as)!.read(0, grainBytes));
      assert.ok(read.ok);
      seen.push(Buffer.concat(read.buffers).readUInt32LE(0));
    }
    assert.ok([0, 1].includes(seen[0]! - seen[1]!) && seen[0]! < count, `${seen} of ${count}`);
  }
  const ofGuest = backups().filter(({ volume }) => names.includes(volume));
  assert.equal(ofGuest[0]!.takenMs, ofGuest[1]!.takenMs);
});

test("a calendar needs its zone, stays with a new retention, and never ends silently", async () => {
  const { cluster } = await start(1);
  const named = { volumes: [volumeName], keep };
  const { api, refusal } = cluster.at(1);
  for (const [route, fields] of [
    ["POST /v1/schedules", named],
    ["POST /v1/backup-schedules", { ...named, repository }],
  ] as const) {
    assert.match(await refusal(route, { ...fields, calendar: "2am" }), /`timeZone` together/);
    assert.match(
      await refusal(route, { ...fields, ...nightly, timeZone: "Berlin" }),
      /not a time zone/,
    );
    await api(route, { ...fields, ...nightly });
    assert.match(
      JSON.stringify(await api(route, fields)),
      /no longer daily at 02:30 \(Europe.Berlin/,
    );
  }
  const calendarAfter = async (more: object) =>
    (await api("POST /v1/volumes/{name}/retention", { name: volumeName, ...more })).schedules[0]!
      .calendar;
  assert.equal(await calendarAfter({ keep, ...nightly }), nightly.calendar);
  assert.equal(await calendarAfter({ keep: { daily: 3 } }), nightly.calendar);
  assert.equal(await calendarAfter({ calendar: null }), undefined);
});

test("the size limit of backups is met when a schedule is set or a volume grows", async () => {
  const { cluster } = await start(1);
  const { api, refusal } = cluster.at(1);
  const [rule, sizeBytes] = [{ repository, keep }, 64 * TiB + MiB];
  await api("POST /v1/volumes", { name: "huge", sizeBytes, copies: 1 });
  await cluster.volume("db", { project: "pve" });
  const tooLarge = /volume huge is too large: .* up to 64TiB, and this one has 67108865MiB/;
  assert.match(
    await refusal("POST /v1/backup-schedules", { ...rule, volumes: ["huge"] }),
    tooLarge,
  );
  assert.match(
    JSON.stringify(await api("POST /v1/backup-schedules", { ...rule, selector: {} })),
    tooLarge,
  );
  await cluster.until(() => cluster.state.backedUp.length === 2);
  assert.match(JSON.stringify((await api("GET /v1/status")).health.problems), tooLarge);
  const resize = "POST /v1/volumes/{name}/resize";
  const tenant = cluster.operatorOf("pve");
  assert.match(await tenant.refusal(resize, { name: "db", sizeBytes }), /has scheduled backups/);
  await tenant.api(resize, { name: "db", sizeBytes: 64 * TiB });
  await api("POST /v1/backup-schedules", { repository, selector: {} });
  await tenant.api(resize, { name: "db", sizeBytes });
});

test("a project sees the backups of its volumes, and no repository or other volume", async () => {
  const { cluster, setDate } = await start(1);
  const { api } = cluster.operatorOf("pve");
  for (const name of ["saved", "bare"]) await cluster.volume(name, { project: "pve" });
  const volumes = ["saved", volumeName];
  await cluster.api("POST /v1/backup-schedules", { volumes, repository, keep, ...nightly });
  await cluster.api("POST /v1/backup-schedules", {
    selector: { label: "secret" },
    repository,
    keep,
  });
  await cluster.api("POST /v1/backups", { volumes, repository });
  await cluster.until(() => cluster.state.backedUp.length === 2);
  const statuses = (await api("GET /v1/backup-status")).items;
  const schedules = (await api("GET /v1/backup-schedules")).items;
  const missing = (await api("GET /v1/backup-status/missing")).items;
  assert.deepEqual(
    statuses.map(({ volume, lastGoodAt }) => [volume, !!lastGoodAt]),
    [["saved", true]],
  );
  assert.deepEqual(
    schedules.map(({ volumes, calendar }) => [volumes, calendar]),
    [[["saved"], nightly.calendar]],
  );
  assert.deepEqual(
    missing.map(({ volume }) => volume),
    ["bare"],
  );
  setDate("2031-01-01T00:00Z");
  const late = (await api("GET /v1/backup-status")).items;
  assert.match(JSON.stringify(late), /backup_old/);
  assert.doesNotMatch(JSON.stringify([statuses, schedules, missing, late]), /usb|srv|disk0|secret/);
});
