import assert from "node:assert/strict";
import { test } from "node:test";
import { BackupScene, offsite } from "../state/testing/backup-scene.ts";
import { green, red } from "../state/testing/snapshot-scene.ts";
import { deletion, firstWallMs } from "../state/testing/test-cluster.ts";
import { backupSnapshotsDue } from "./backup-planner.ts";
import { backupsDue } from "./schedule-planner.ts";

const minute = 60_000;
const hour = 60 * minute;
const day = 24 * hour;

class PlannerScene extends BackupScene {
  constructor(uuids: string[], everyMs: number) {
    super();
    const rule = { everyMs, keep: { daily: 7 } };
    this.ok({ type: "setBackupSchedule", uuids, repository: offsite, rule });
  }

  due() {
    return backupsDue(this.state, this.state.wallTimeMs);
  }

  /** Advances time, running due backups every minute. Returns the times at which runs began. */
  pass(forMs: number): number[] {
    const begun: number[] = [];
    for (let passedMs = 0; passedMs < forMs; passedMs += minute) {
      for (const { uuids } of this.due()) {
        begun.push(this.state.wallTimeMs);
        this.backup([...uuids], { scheduled: true });
      }
      this.wait(minute);
    }
    return begun;
  }
}

test("a schedule starts one backup per period, at the time of day when it was set", () => {
  const cluster = new PlannerScene([red], day);
  const setMs = cluster.state.wallTimeMs;
  assert.deepEqual(cluster.pass(3 * day), [setMs, setMs + day, setMs + 2 * day]);
});

test("a single backup run catches up on all missed periods", () => {
  const cluster = new PlannerScene([red], hour);
  cluster.pass(2 * hour);
  cluster.wait(20.5 * hour);
  assert.equal(cluster.pass(30 * minute).length, 1);
});

test("no run begins while its volumes are being backed up to that repository", () => {
  const cluster = new PlannerScene([red, green], hour);
  const run = cluster.beginRun([green]);
  cluster.takeSnapshotOf(run);
  assert.deepEqual(cluster.due(), []);
  cluster.endRun(run);
  assert.deepEqual(cluster.due(), [{ repository: offsite, uuids: [red, green] }]);
});

test("deleted volumes are skipped, and a clock that was ahead does not stall backups", () => {
  const cluster = new PlannerScene([red, green], hour);
  cluster.state = { ...cluster.state, wallTimeMs: firstWallMs + 1000 * day };
  cluster.backup([red, green], { scheduled: true });
  cluster.state = { ...cluster.state, wallTimeMs: firstWallMs + 2 * hour };
  cluster.ok(deletion(green, day));
  assert.deepEqual(cluster.due(), [{ repository: offsite, uuids: [red] }]);
});

test("a backup run gets one snapshot, named after its repository", () => {
  const cluster = new BackupScene();
  const run = cluster.beginRun([red, green]);
  const wanted = () => backupSnapshotsDue(cluster.state, firstWallMs);
  const { snapshot: id } = cluster.state.backupRuns[run]!;
  const name = "backup-offsite-2026-12-24T12:00:00Z";
  assert.deepEqual(wanted(), [{ run, id, name, uuids: [red, green] }]);
  cluster.ok(deletion(green, day));
  assert.deepEqual(wanted()[0]!.uuids, [red]);
  const by = { brick: 1, boot: 1 };
  cluster.ok({ type: "beginSnapshot", id, name, kind: "backup", uuids: [red], by });
  assert.deepEqual(wanted(), []);
  cluster.ok({ type: "endSnapshot", id, ok: false });
  assert.equal(wanted().length, 1, "it is tried again");
  cluster.ok(deletion(red, day));
  assert.deepEqual(wanted()[0]!.uuids, [], "there is nothing left to back up");
});
