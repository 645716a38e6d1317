import assert from "node:assert/strict";
import { test } from "node:test";
import { clockOf } from "../../brick/backup/store/testing/fake-clock.ts";
import type { BackupRun, BackupRunDone } from "../../brick/backup/worker/backup-worker.ts";
import { workerBrickOf } from "../../brick/cluster/worker-brick.ts";
import type { Host } from "../../brick/host/host.ts";
import { SnapshotFault } from "../../brick/volume/past/snapshot-fault.ts";
import { FakeTime } from "../../brick/volume/testing/fake-time.ts";
import type { Command } from "../state/commands.ts";
import { BackupScene, digest, offsite } from "../state/testing/backup-scene.ts";
import { red } from "../state/testing/snapshot-scene.ts";
import { BackupRunner } from "./run-backups.ts";

const minute = 60_000;
const done: BackupRunDone = { backups: [{ uuid: red, digest }], sentBytes: 5 };

/** The brick that serves the repository, with a run to carry out. */
class RunnerScene extends BackupScene {
  readonly time = new FakeTime();
  readonly submitted: Command[] = [];
  readonly runner: BackupRunner;
  runs = 0;

  constructor(run: (run: BackupRun) => Promise<BackupRunDone>) {
    super();
    this.takeSnapshotOf(this.beginRun([red]));
    const host = { clock: clockOf(this.time) } as Host;
    const source = {
      sizeBytes: 2 ** 30,
      look: () => Promise.reject(new SnapshotFault("lost", "no brick has byte 0")),
      read: () => Promise.resolve([]),
      confirm: () => Promise.resolve(true),
    };
    const worker = {
      run: (_access: unknown, order: BackupRun) => {
        this.runs += 1;
        return run(order);
      },
    };
    this.runner = new BackupRunner({
      host,
      self: workerBrickOf(this.state, this.state.repositories.offsite!)!,
      worker: worker as never,
      keys: { accessTo: () => ({}) } as never,
      state: () => this.state,
      submit: async (command) => {
        this.submitted.push(command);
        return { ok: true, value: 0 };
      },
      openSnapshot: () => source,
    });
  }

  /** Lets the runner look at the cluster state again and again. */
  async pass(forMs: number): Promise<void> {
    for (let passedMs = 0; passedMs < forMs; passedMs += minute / 6) {
      this.runner.review();
      const end = new Promise<void>((resolve) => this.time.after(minute / 6, resolve));
      await this.time.until(end, minute);
    }
  }
}

test("a run is carried out once, though the news of its end is late", async () => {
  const scene = new RunnerScene(async () => done);
  await scene.pass(5 * minute);
  assert.equal(scene.runs, 1);
  assert.deepEqual(
    scene.submitted.map(({ type }) => type),
    ["endBackup"],
  );
  assert.equal(scene.runner.sentBytes.get(`${red} ${offsite}`), 5);
});

test("a run that fails is tried again after longer and longer pauses", async () => {
  const scene = new RunnerScene(() => Promise.reject(new Error("the process has ended")));
  await scene.pass(10 * minute);
  assert.ok(scene.runs >= 7 && scene.runs <= 9, `${scene.runs} tries`);
  assert.equal(scene.submitted[0]!.type, "noteBackupFault");
});

test("a run is given up once no brick has some of its data any more", async () => {
  const scene = new RunnerScene(async ({ volumes }) => {
    await volumes[0]!.source.look(0, 1);
    return done;
  });
  await scene.pass(minute / 6);
  const [id] = Object.keys(scene.state.backupRuns);
  assert.deepEqual(scene.submitted, [
    { type: "noteBackupFault", id, fault: "no brick has byte 0" },
    { type: "endBackup", id, backups: [], sentBytes: 0 },
  ]);
});
