import assert from "node:assert/strict";
import { test } from "node:test";
import { recoveryPointCount } from "../../../brick/cluster/recovery-points.ts";
import { isTrimDue, recoveryPointsDue } from "../../planning/journal-planner.ts";
import { red, SnapshotScene } from "../testing/snapshot-scene.ts";
import { lossesBetween } from "../volumes/change-losses.ts";
import { retentionEvents } from "./event-rules-retention.ts";
import { snapshotsExpired } from "./expiry.ts";
import { retentionGraceMs as graceMs } from "./grace.ts";

const hour = 3_600_000;
const schedule = (hourly: number) =>
  ({ type: "setSchedule", uuids: [red], keep: { hourly }, graceMs }) as const;
const journal = (hours: number) => {
  const rule = hours === 0 ? null : { windowMs: hours * hour, everyMs: 1000 };
  return { type: "setJournal", uuid: red, journal: rule, graceMs } as const;
};

/** The volume "red" has four hourly snapshots, and recovery points of four hours. */
class Scene extends SnapshotScene {
  constructor() {
    super();
    this.ok(schedule(4));
    this.ok(journal(4));
    this.pass(30);
    this.wait(1);
  }

  /** Works as the leader would, and returns how many snapshots and recovery points are left. */
  pass(hours: number): number[] {
    for (let count = 0; count < hours; count += 1) {
      this.wait(hour);
      const nowMs = this.state.clusterTimeMs;
      this.take(`auto-${nowMs}`, [red], "scheduled");
      const due = recoveryPointsDue(this.state, { nowMs, changed: new Set([red]) });
      if (due.length > 0) this.take("", due, "recoveryPoint");
      const ids = snapshotsExpired(this.state);
      if (ids.length > 0) this.ok({ type: "deleteSnapshots", ids, why: "expired" });
      if (Object.values(this.state.journals).some((it) => isTrimDue(it, nowMs))) {
        this.ok({ type: "trimJournals", uuids: [red], beforeMs: 0 });
      }
    }
    const points = this.state.journals[red];
    return [this.state.snapshots.length, points ? recoveryPointCount(points) : 0];
  }
}

test("a shorter retention takes effect a day after the last change, and no later", () => {
  const scene = new Scene();
  const ids = scene.state.snapshots.map(({ id }) => id);
  for (const count of [2, 1]) {
    for (const command of [schedule(count), journal(count)]) scene.ok(command);
    scene.pass(12);
  }
  for (const command of [schedule(1), journal(1)])
    assert.equal(scene.refused(command), "no_change");
  assert.equal(scene.pass(11)[1], 5);
  assert.deepEqual(
    scene.state.snapshots.slice(0, 4).map(({ id }) => id),
    ids,
  );
  assert.deepEqual(scene.pass(1), [1, 2]);
});

test("setting the former retention again within the day loses nothing", () => {
  const scene = new Scene();
  for (const command of [schedule(1), journal(0), schedule(4), journal(4)]) scene.ok(command);
  assert.deepEqual(
    [scene.pass(1), scene.pass(30)],
    [
      [5, 5],
      [4, 5],
    ],
  );
});

test("a journal that is turned off gets no recovery point, and goes after a day", () => {
  const scene = new Scene();
  scene.ok(journal(0));
  assert.deepEqual(
    [scene.pass(1), scene.pass(22)],
    [
      [4, 4],
      [4, 1],
    ],
  );
  scene.pass(1);
  assert.deepEqual(scene.state.journals, {});
});

test("the warning says how many snapshots a shorter retention will delete, and when", () => {
  const scene = new Scene();
  const before = scene.state;
  scene.ok(schedule(1));
  const [event] = retentionEvents(before, scene.state, schedule(1));
  assert.match(event!.text, RegExp(`3 snapshots in 1 d, back to ${before.snapshots[0]!.name}$`));
});

test("a dry run counts the recovery points of a journal that is turned off after a day", () => {
  const scene = new Scene();
  const before = scene.state;
  scene.ok(journal(0));
  assert.match(lossesBetween(before, scene.state).join(), /^\d recovery points of volume red/);
});
