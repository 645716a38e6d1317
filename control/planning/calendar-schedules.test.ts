import assert from "node:assert/strict";
import { test } from "node:test";
import { type Calendar, longestGapMs } from "../../brick/cluster/records/calendar.ts";
import { retainedBy } from "../../brick/cluster/records/keep-rule.ts";
import { advanceTime } from "../state/cluster-machine.ts";
import type { Command } from "../state/commands.ts";
import { schedulesOf } from "../state/schedules/schedules.ts";
import { BackupScene, offsite } from "../state/testing/backup-scene.ts";
import { red } from "../state/testing/snapshot-scene.ts";
import { firstWallMs } from "../state/testing/test-cluster.ts";
import { runAfter } from "./calendar-runs.ts";
import { isDue, nextRunMs, snapshotsDue } from "./schedule-planner.ts";

const hour = 3_600_000;
const day = 24 * hour;
const nightly = { minutes: [150], timeZone: "Europe/Berlin", offsetMinutes: 60 };

function runs(calendar: Calendar, from: string, count: number): number[] {
  let atMs = Date.parse(from);
  return Array.from({ length: count }, () => {
    atMs = runAfter(calendar, atMs);
    return atMs;
  });
}

const shown = (times: number[]) =>
  times.map((ms) => new Date(ms).toISOString().slice(5, 16)).join(" ");

test("a time that the clocks skip runs an hour later, and one that they repeat runs once", () => {
  assert.equal(shown(runs(nightly, "2027-03-27", 3)), "03-27T01:30 03-28T01:30 03-29T00:30");
  assert.equal(shown(runs(nightly, "2027-10-30", 3)), "10-30T00:30 10-31T00:30 11-01T01:30");
});

test("weekdays and days of the month are those of the zone, and a short month uses its last", () => {
  const tokyo = { minutes: [60], timeZone: "Asia/Tokyo", offsetMinutes: 540 };
  const [weekly, monthly] = [
    { ...tokyo, weekdays: [1, 5] },
    { ...tokyo, monthDays: [30, 31] },
  ];
  assert.equal(shown(runs(weekly, "2027-01-01", 3)), "01-03T16:00 01-07T16:00 01-10T16:00");
  assert.equal(shown(runs(monthly, "2028-01-30", 3)), "01-30T16:00 02-28T16:00 03-29T16:00");
  assert.deepEqual(
    [tokyo, weekly, monthly].map((it) => longestGapMs(it) / day),
    [1, 4, 30],
  );
});

test("each date of a year has one run, and a daily retention keeps them all", () => {
  // These change at midnight, by half an hour, by two hours, and in the southern summer.
  const zones = {
    "America/Santiago": -180,
    "America/Nuuk": -120,
    "Australia/Lord_Howe": 660,
    "Antarctica/Troll": 0,
    "Europe/London": 0,
    "Europe/Berlin": 60,
  };
  for (const [timeZone, offsetMinutes] of Object.entries(zones)) {
    for (const minute of [0, 90, 135, 23 * 60 + 30]) {
      const calendar = { minutes: [minute], timeZone, offsetMinutes };
      const times = runs(calendar, "2027-01-01", 366);
      const place = `${timeZone} ${minute}`;
      assert.equal(times.at(-1)! - times[0]!, 365 * day, place);
      assert.ok(
        times.slice(1).every((ms, at) => Math.abs(ms - times[at]! - day) <= 2 * hour),
        place,
      );
      const taken = times.toReversed().map((takenMs) => ({ takenMs }));
      assert.equal(retainedBy({ keep: { daily: 366 }, calendar }, taken, 0).size, 366, place);
    }
  }
});

const keep = { daily: 7 };
const backup = { repository: offsite, everyMs: day };
/** The commands that set each kind of schedule. */
const kinds: ((more: { calendar?: Calendar; keep?: typeof keep }) => Command)[] = [
  (more) => ({ type: "setSchedule", uuids: [red], keep, ...more }),
  (more) => ({ type: "setSelectorSchedule", selector: {}, keep, ...more }),
  (more) => ({ type: "setSelectorSchedule", selector: {}, keep, backup, ...more }),
  (more) => {
    const rule = { everyMs: day, keep, ...more };
    return { type: "setBackupSchedule", uuids: [red], repository: offsite, rule };
  },
];

test("every kind of schedule waits for its calendar, and a new retention drops no due run", () => {
  for (const setting of kinds) {
    const scene = new BackupScene();
    const next = () => shown([nextRunMs(schedulesOf(scene.state)[0]!, scene.state.wallTimeMs)]);
    scene.ok(setting({ calendar: nightly }));
    assert.equal(next(), "12-25T01:30");
    scene.wait(3 * day);
    assert.equal(scene.refused(setting({ calendar: nightly })), "no_change");
    scene.ok(setting({ calendar: nightly, keep: { daily: 9 } }));
    assert.equal(next(), "12-25T01:30");
    scene.ok(setting({ calendar: { ...nightly, minutes: [240] } }));
    assert.equal(next(), "12-28T03:00");
    assert.ok(isDue(schedulesOf(scene.state)[0]!, firstWallMs), "the clock was ahead");
    scene.ok(setting({}));
    assert.equal(schedulesOf(scene.state)[0]!.calendar, undefined);
  }
});

test("a run is not repeated if it ends under a leader whose date is a little earlier", () => {
  const scene = new BackupScene();
  scene.ok(kinds[0]!({ calendar: nightly }));
  const next = () => nextRunMs(schedulesOf(scene.state)[0]!, scene.state.wallTimeMs);
  const runMs = next();
  scene.wait(runMs - scene.state.wallTimeMs);
  const id = scene.begin(snapshotsDue(scene.state, runMs)[0]!.name, [red], "scheduled");
  scene.state = advanceTime(scene.state, scene.state.clusterTimeMs + 500, runMs - 1500);
  scene.ok({ type: "endSnapshot", id, ok: true });
  assert.equal(next(), runMs + day);
});

test("no command looks a zone up, and a leader that lacks the zone uses its stored offset", (t) => {
  const calendar = { ...nightly, timeZone: "Atlantic/Atlantis", offsetMinutes: -210 };
  for (const setting of kinds) {
    const scene = new BackupScene();
    const temporal = t.mock.property(globalThis, "Temporal");
    scene.ok(setting({ calendar }));
    assert.equal(temporal.mock.accessCount(), 0);
    temporal.mock.restore();
    assert.equal(shown([nextRunMs(schedulesOf(scene.state)[0]!, firstWallMs)]), "12-25T06:00");
  }
});

test("a schedule without a calendar keeps the times that it has always had", () => {
  const begunMs = Date.parse("2027-02-10T09:10Z");
  const named = { uuids: ["8".padEnd(32, "0")], setMs: begunMs - 50 * hour, begunMs };
  const periods = ["hourly", "daily", "weekly", "monthly", "yearly"];
  const schedules = [...periods.map((it) => ({ keep: { [it]: 1 } })), { keep, backup }];
  assert.equal(
    shown(schedules.map((schedule) => nextRunMs({ ...named, ...schedule }, begunMs))),
    "02-10T09:30 02-11T00:30 02-15T00:30 03-01T00:30 01-01T00:30 02-11T07:10",
  );
});
