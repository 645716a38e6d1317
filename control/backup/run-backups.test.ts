import assert from "node:assert/strict";
import { test } from "node:test";
import { clockOf } from "../../brick/backup/store/testing/fake-clock.ts";
import type {
  BackupRun,
  BackupRunDone,
  KeptBackups,
} from "../../brick/backup/worker/backup-worker.ts";
import { StoreTroubles } from "../../brick/backup/worker/store-troubles.ts";
import { workerBrickOf } from "../../brick/cluster/worker-brick.ts";
import type { Platform } from "../../brick/platform/platform.ts";
import { FakeTime } from "../../brick/platform/testing/fake-time.ts";
import { Workers } from "../../brick/platform/workers.ts";
import { SnapshotFault } from "../../brick/volume/snapshot/snapshot-fault.ts";
import type { Command } from "../state/commands.ts";
import { BackupScene, digest, offsite } from "../state/testing/backup-scene.ts";
import { red } from "../state/testing/snapshot-scene.ts";
import { uuid } from "../state/testing/test-cluster.ts";
import { BackupRunner } from "./run-backups.ts";

const minute = 60_000;
const done: BackupRunDone = { backups: [{ uuid: red, digest }], sentBytes: 5 };

/** A brick that serves a repository and has one backup run pending. */
class RunnerScene extends BackupScene {
  readonly time = new FakeTime();
  readonly submitted: Command[] = [];
  readonly lines: string[] = [];
  readonly expired: KeptBackups[] = [];
  readonly runner: BackupRunner;
  readonly workers: Workers;
  runs = 0;
  refresh = async () => true;

  constructor(run: (run: BackupRun) => Promise<BackupRunDone>) {
    super();
    this.takeSnapshotOf(this.beginRun([red]));
    const platform = {
      clock: clockOf(this.time),
      log: (line, _level) => void this.lines.push(line),
      trace: (_name) => {},
    } as Platform;
    this.workers = new Workers(platform);
    const source = {
      sizeBytes: 2 ** 30,
      look: () => Promise.reject(new SnapshotFault("lost", "no brick has byte 0")),
      stretchAt: () => Promise.resolve(null),
      read: () => Promise.resolve([]),
      confirm: () => Promise.resolve(true),
    };
    const worker = {
      troubles: new StoreTroubles(),
      expire: (_access: unknown, kept: KeptBackups) => {
        this.expired.push(kept);
        return Promise.reject(new Error("deleting is forbidden"));
      },
      run: (_access: unknown, order: BackupRun) => {
        this.runs += 1;
        return run(order);
      },
    };
    this.runner = new BackupRunner({
      platform,
      workers: this.workers,
      self: workerBrickOf(this.state, this.state.repositories.offsite!)!,
      worker: worker as never,
      keys: { accessTo: () => ({}) } as never,
      state: () => this.state,
      refresh: () => this.refresh(),
      submit: async (command) => {
        this.submitted.push(command);
        return { ok: true, value: 0 };
      },
      openSnapshot: () => source,
    });
  }

  /** Advances the time, and lets the runner check the cluster state every 10 s. */
  async pass(forMs: number): Promise<void> {
    for (let passedMs = 0; passedMs < forMs; passedMs += minute / 6) {
      this.runner.review();
      const end = new Promise<void>((resolve) => this.time.after(minute / 6, resolve));
      await this.time.until(end, minute);
    }
  }
}

test("a backup runs once, even if the cluster state is slow to record its completion", async () => {
  const scene = new RunnerScene(async () => done);
  await scene.pass(5 * minute);
  assert.equal(scene.runs, 1);
  assert.deepEqual(
    scene.submitted.map(({ type }) => type),
    ["endBackup"],
  );
  assert.equal(scene.runner.sentBytes.get(`${red} ${offsite}`), 5);
});

test("a brick with an old state begins no run, least of all one that has ended", async () => {
  const scene = new RunnerScene(async () => done);
  scene.refresh = async () => false;
  await scene.pass(minute);
  scene.refresh = async () => {
    scene.endRun(Object.keys(scene.state.backupRuns)[0]!);
    return true;
  };
  await scene.pass(5 * minute);
  assert.deepEqual([scene.runs, scene.state.backupRuns], [0, {}]);
});

test("a failure to expire old backups is logged, and does not fail the new one", async () => {
  const scene = new RunnerScene(async () => done);
  const rule = { everyMs: 60 * minute, keep: { daily: 1 } };
  scene.ok({ type: "setBackupSchedule", uuids: [red], repository: offsite, rule });
  await scene.pass(minute);
  assert.equal(scene.runs, 1);
  assert.match(scene.lines.join(), /offsite cannot be expired: .*deleting is forbidden/);
});

test("a selector's run marks its backups, and expires them by that schedule's retention", async () => {
  const marks: unknown[] = [];
  const scene = new RunnerScene(async ({ schedule }) => {
    marks.push(schedule);
    return done;
  });
  scene.endRun(Object.keys(scene.state.backupRuns)[0]!);
  const [keep, backup] = [{ daily: 3 }, { repository: offsite, everyMs: 60 * minute }];
  scene.ok({ type: "setSelectorSchedule", selector: {}, keep, backup });
  const { id: schedule } = scene.state.selectorSchedules![0]!;
  scene.ok({ type: "queueVolumes", id: schedule, repository: offsite, begunMs: 0 });
  scene.takeSnapshotOf(scene.beginRun([red], { scheduled: true, schedule }));
  await scene.pass(minute);
  const kept = { clusterId: scene.state.clusterId, uuids: [red], keep, schedule, used: [] };
  const { clusterTimeMs: nowMs, wallTimeMs: dateMs } = scene.state;
  assert.deepEqual([marks, scene.expired.length], [[schedule], 1]);
  assert.partialDeepStrictEqual(scene.expired[0], { ...kept, nowMs, dateMs });
});

test("a failed backup is retried with exponential backoff", async () => {
  const scene = new RunnerScene(() => Promise.reject(new Error("the process has ended")));
  await scene.pass(10 * minute);
  assert.ok(scene.runs >= 7 && scene.runs <= 9, `${scene.runs} tries`);
  assert.equal(scene.submitted[0]!.type, "noteBackupFault");
});

test("a backup is abandoned if data of its snapshot is lost", async () => {
  const scene = new RunnerScene(async ({ volumes }) => {
    await volumes[0]!.source.look(0, 1, true);
    return done;
  });
  await scene.pass(minute / 6);
  const [id] = Object.keys(scene.state.backupRuns);
  assert.deepEqual(scene.submitted, [
    { type: "skipBackup", id, uuid: red, fault: "no brick has byte 0" },
  ]);
});

test("two stores that stall their runs keep a third repository waiting for ten minutes only", async () => {
  const scene = new RunnerScene(() => new Promise(() => {}));
  const brick = workerBrickOf(scene.state, scene.state.repositories.offsite!)!;
  for (const repository of [uuid(502), uuid(503)]) {
    scene.addRepository(`r${repository.slice(-3)}`, repository, { brick });
    scene.takeSnapshotOf(scene.beginRun([red], { repository }));
  }
  await scene.pass(9 * minute);
  assert.equal(scene.runs, 2);
  await scene.pass(2 * minute);
  assert.equal(scene.runs, 3);
});
