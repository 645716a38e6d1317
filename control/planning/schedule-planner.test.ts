import assert from "node:assert/strict";
import { test } from "node:test";
import type { KeepRule } from "../../brick/cluster/records/keep-rule.ts";
import { snapshotsExpired } from "../state/schedules/expiry.ts";
import { green, red, SnapshotScene } from "../state/testing/snapshot-scene.ts";
import { deletion, firstWallMs, uuid } from "../state/testing/test-cluster.ts";
import { snapshotsDue } from "./schedule-planner.ts";

const minute = 60_000;
const hour = 60 * minute;
const day = 24 * hour;

class ScheduleScene extends SnapshotScene {
  constructor(uuids: string[], keep: KeepRule) {
    super();
    this.ok({ type: "setSchedule", uuids, keep });
  }

  /** Advances time, taking and expiring snapshots every ten minutes as the leader would. */
  pass(forMs: number): void {
    for (let passedMs = 0; passedMs < forMs; passedMs += 10 * minute) {
      for (const { name, uuids } of this.due()) this.take(name, [...uuids], "scheduled");
      const ids = snapshotsExpired(this.state);
      if (ids.length > 0) this.ok({ type: "deleteSnapshots", ids, why: "expired" });
      this.wait(10 * minute);
    }
  }

  due() {
    return snapshotsDue(this.state, this.state.wallTimeMs);
  }

  /** Lists the volume's snapshots, newest first, by day of the month and hour, such as "24T12". */
  kept(volume: string): string[] {
    return this.state.snapshots
      .filter(({ volumes }) => volumes[volume] !== undefined)
      .sort((a, b) => b.takenMs - a.takenMs)
      .map(({ takenMs }) => new Date(takenMs).toISOString().slice(8, 13));
  }
}

test("retention keeps the newest snapshot of each recent hour, day and week", () => {
  // From Thursday noon to Thursday noon, two weeks later.
  const cluster = new ScheduleScene([red], { hourly: 3, daily: 4, weekly: 3 });
  cluster.pass(14 * day + minute);
  assert.deepEqual(cluster.kept(red), [
    "07T12",
    "07T11",
    "07T10",
    "06T23",
    "05T23",
    "04T23",
    "03T23",
    "27T23",
  ]);
  assert.match(cluster.state.snapshots.at(-1)!.name, /^auto-2027-01-07T12:\d\d:\d\dZ$/);
});

test("monthly and yearly retention follow the calendar", () => {
  const cluster = new ScheduleScene([red], { monthly: 3, yearly: 2 });
  for (let month = 0; month < 16; month += 1) {
    cluster.pass(10 * minute);
    cluster.wait(30.5 * day);
  }
  const months = cluster.state.snapshots.map(({ name }) => name.slice(5, 12));
  assert.deepEqual(months, ["2027-12", "2028-01", "2028-02", "2028-03"]);
});

test("a single snapshot catches up on all missed periods", () => {
  const cluster = new ScheduleScene([red], { hourly: 48 });
  cluster.pass(2 * hour);
  const { length } = cluster.kept(red);
  cluster.wait(20 * hour);
  assert.equal(cluster.due().length, 1);
  cluster.pass(10 * minute);
  assert.deepEqual(cluster.due(), []);
  assert.equal(cluster.kept(red).length, length + 1);
});

test("a clock that was temporarily ahead does not stall a schedule", () => {
  const cluster = new ScheduleScene([red], { hourly: 48 });
  const setClock = (wallTimeMs: number) => {
    cluster.state = { ...cluster.state, wallTimeMs };
  };
  setClock(firstWallMs + 1000 * day);
  cluster.pass(10 * minute);
  setClock(firstWallMs + hour);
  assert.equal(cluster.due().length, 1);
});

test("snapshots with future timestamps do not cause the newest real ones to expire", () => {
  const cluster = new ScheduleScene([red], { hourly: 2 });
  cluster.state = { ...cluster.state, wallTimeMs: firstWallMs + 365 * day };
  cluster.pass(3 * hour);
  const ahead = cluster.state.snapshots.map(({ id }) => id);
  cluster.take("auto-now", [red], "scheduled");
  const newest = { ...cluster.state.snapshots.at(-1)!, takenMs: firstWallMs };
  const snapshots = cluster.state.snapshots.with(-1, newest);
  assert.deepEqual(snapshotsExpired({ ...cluster.state, snapshots }), ahead.slice(0, 1));
});

test("hourly snapshots of different schedules are staggered over the hour", () => {
  const cluster = new SnapshotScene();
  const volumes = Array.from({ length: 12 }, (_, at) => {
    return `${Math.floor((at / 12) * 2 ** 32)
      .toString(16)
      .padStart(8, "0")}${uuid(1).slice(8)}`;
  });
  for (const [at, volume] of volumes.entries()) {
    cluster.create(`disk${at}`, volume);
    cluster.ok({ type: "setSchedule", uuids: [volume], keep: { hourly: 1 } });
  }
  const takeDue = () => {
    const due = snapshotsDue(cluster.state, cluster.state.wallTimeMs);
    for (const { name, uuids } of due) cluster.take(name, [...uuids], "scheduled");
    return due.length;
  };
  assert.equal(takeDue(), 12, "the first one of each is due at once");
  for (let passedMs = 0; passedMs < hour; passedMs += 5 * minute) {
    cluster.wait(5 * minute);
    assert.equal(takeDue(), 1);
  }
});

test("manual and locked snapshots never expire, nor do those of a removed schedule", () => {
  const cluster = new ScheduleScene([red], { hourly: 1 });
  const named = cluster.take("monday", [red]);
  cluster.pass(10 * minute);
  const locked = cluster.state.snapshots.find(({ scheduled }) => scheduled)!.id;
  cluster.ok({ type: "lockSnapshot", id: locked, untilMs: cluster.state.wallTimeMs + day });
  cluster.pass(5 * hour);
  const { snapshots } = cluster.state;
  const ids = snapshots.map(({ id }) => id);
  assert.ok(ids.includes(named) && ids.includes(locked));
  assert.equal(ids.length, 3);
  cluster.ok({ type: "setSchedule", uuids: [red], keep: null });
  cluster.wait(day);
  assert.deepEqual(snapshotsExpired(cluster.state), []);
});

test("a snapshot of several volumes is kept while any volume's retention needs it", () => {
  const cluster = new ScheduleScene([red, green], { hourly: 2 });
  cluster.pass(3 * hour);
  assert.equal(cluster.kept(red).length, 2);
  const before = cluster.kept(green);
  cluster.ok(deletion(green, 10 * day));
  cluster.pass(5 * hour);
  assert.equal(cluster.kept(red).length, 4, "two of its own, and two that green would need");
  cluster.ok({ type: "restoreVolume", uuid: green, name: "green" });
  assert.deepEqual(cluster.kept(green), before);
  cluster.pass(2 * hour);
  assert.deepEqual(cluster.kept(green), cluster.kept(red));
  assert.equal(cluster.kept(green).length, 2);
});
