import assert from "node:assert/strict";
import { test } from "node:test";
import type { RepositoryRecord } from "../../brick/cluster/records/backups.ts";
import { newUnit } from "../../brick/logical-unit/unit-record.ts";
import { progressOf } from "../../brick/metrics/progress.ts";
import { uuid } from "../state/testing/test-cluster.ts";
import type { HealthInput } from "./health-input.ts";
import { jobsOf } from "./jobs.ts";
import { problemsOf } from "./problems.ts";
import {
  downFor,
  healthyInput,
  moving,
  noted,
  withBrick,
  withShards,
  withState,
  withStats,
} from "./testing/healthy-input.ts";

const MiB = 2 ** 20;
const GiB = 2 ** 30;

test("a restore counts the data that its repository's brick reports, and no empty space", () => {
  const volume = healthyInput().state.volumes.disk0!;
  const source = { repository: "", digest: "", backup: "", branch: volume.branch };
  const restore = { ...source, sizeBytes: 1024 * GiB, doneBytes: GiB, fault: "" };
  const restoring = withState(healthyInput(), { volumes: { disk0: { ...volume, restore } } });
  assert.equal(jobsOf(restoring)[0]!.totalBytes, undefined);
  const restores = [{ uuid: volume.uuid, doneBytes: 16 * MiB, totalBytes: 32 * MiB }];
  const [job] = jobsOf(withStats(restoring, 2, { restores }));
  assert.deepEqual([job!.doneBytes, job!.totalBytes], [16 * MiB, 32 * MiB]);
});

test("a healthy cluster has no jobs", () => {
  assert.deepEqual(jobsOf(healthyInput()), []);
});

test("a drain reports progress only after every primary has counted the data to move", () => {
  const draining = moving(healthyInput(), { status: "draining" });
  const [job] = jobsOf(draining);
  assert.deepEqual([job!.kind, job!.brick, job!.waitsFor], ["drain", 3, undefined]);
  assert.partialDeepStrictEqual(job, {
    doneBytes: MiB,
    totalBytes: 4 * MiB,
    bytesPerSecond: 2 ** 16,
    leftSeconds: 48,
  });
  for (const counting of [{ uncountedShards: 1 }, { shardsLed: 1 }]) {
    const [unknown] = jobsOf(withStats(draining, 2, counting));
    assert.equal(unknown!.totalBytes, undefined);
  }
});

test("a job whose copies are made names the brick that the address map waits for", () => {
  const facts = healthyInput();
  const disk0 = { ...facts.state.volumes.disk0!, copiesMade: 1 };
  const short = withShards(withState(facts, { volumes: { disk0 } }), { members: [1] });
  assert.equal(jobsOf(short)[0]!.waitsFor, undefined);
  assert.match(jobsOf(downFor(short, 1000))[0]!.waitsFor ?? "", /map .*: start brick 3$/);
});

test("a backup of several volumes reports the current volume and its progress", () => {
  const uuids = ["a".repeat(32), uuid(50)];
  const run = { id: uuid(1), repository: uuid(2), snapshot: uuid(3), uuids, scheduled: false };
  const repository = { name: "offsite", id: uuid(2), brick: 0 } as RepositoryRecord;
  const running = withState(healthyInput(), {
    repositories: { offsite: repository },
    backupRuns: { [run.id]: { ...run, begunMs: 1, fault: "it is full", faultSinceMs: 2 } },
  });
  const [waiting] = jobsOf(running);
  assert.deepEqual([waiting!.totalBytes, waiting!.waitsFor], [undefined, "it is full"]);
  const report = (volume: string, doneBytes: number) => ({
    repository: run.repository,
    uuid: volume,
    sentBytes: 0,
    progress: progressOf(doneBytes, MiB, 0),
  });
  const backups = [report(uuids[0]!, 4 * MiB), report(uuids[1]!, MiB)];
  const [job] = jobsOf(withStats(running, 2, { backups }));
  assert.match(job!.what, /^backing up volumes a+, disk0 to offsite, number 2 of 2$/);
  assert.deepEqual([job!.doneBytes, job!.totalBytes], [MiB, 2 * MiB]);
});

test("a stalled rebuild reports what it waits for", () => {
  const lost = withBrick(healthyInput(), 3, { status: "removed", reachable: false, moving: true });
  const [job] = jobsOf(withStats(lost, 1, { repairStuck: 2 }));
  assert.equal(job!.kind, "repair");
  assert.match(job!.waitsFor!, /^no running brick has the data, or space for it/);
});

/** Brick 3 is new: the others have used half of their space. */
function withNewBrick(): HealthInput {
  const bricks = [1, 2].reduce(
    (facts, number) => withBrick(facts, number, { capacityBytes: GiB, usedBytes: GiB / 2 }),
    healthyInput(),
  );
  const facts = { capacityBytes: GiB, usedBytes: 100 * MiB, rebalancing: true };
  return withBrick(bricks, 3, facts);
}

test("rebalancing reports its progress, or why it is waiting", () => {
  const moves = withStats(withNewBrick(), 1, { fillBytesPerSecond: MiB });
  const [job] = jobsOf(moves);
  assert.deepEqual([job!.kind, job!.brick, job!.waitsFor], ["rebalance", 3, undefined]);
  // The others are 50 % full, and the new brick is filled to 5 percentage points below that.
  assert.equal(job!.totalBytes, Math.round(0.45 * GiB));
  assert.equal(job!.doneBytes, 100 * MiB);
  const waits = (facts: HealthInput) => jobsOf(facts)[0]!.waitsFor!;
  assert.match(waits(withNewBrick()), /hosts must be idle/);
  assert.equal(waits(withBrick(withNewBrick(), 1, { full: true })), undefined);
  const down = withBrick(withNewBrick(), 1, { status: "down", reachable: false });
  assert.match(waits(down), /start brick 1$/);
  assert.match(waits(withState(withNewBrick(), { rebalance: "off" })), /endisk rebalance idle/);
  assert.match(
    waits(withStats(withNewBrick(), 1, { repairPending: 1 })),
    /a check of all copies comes first/,
  );
  assert.match(
    waits(withStats(withNewBrick(), 1, { repairPending: 1, repairShort: 1 })),
    /missing copies come first/,
  );
});

test("a crypto erase waits for bricks that are down and still have the old key", () => {
  const well = healthyInput();
  const { uuid } = well.state.volumes.disk0!;
  const sanitize = {
    state: "running",
    progress: 2 ** 14,
    allowUnrestrictedExit: false,
    method: "crypto",
    retiredKey: 1,
  } as const;
  const units = { [uuid]: { ...newUnit, sanitize } };
  const facts = noted(withState(well, { units }), "sanitize_begun", "volume disk0", 10_000);
  const [job] = jobsOf(facts);
  assert.deepEqual(
    [job!.kind, job!.what, job!.waitsFor],
    ["erase", "erasing volume disk0", undefined],
  );
  const { doneBytes, totalBytes, leftSeconds } = job!;
  assert.deepEqual([doneBytes! / totalBytes!, leftSeconds], [1 / 4, 30]);
  assert.match(jobsOf(downFor(facts, 5000))[0]!.waitsFor!, /^brick 3 must be up/);
});

test("raising a volume's copy count shows as a job with progress, not as a problem", () => {
  const well = healthyInput();
  const disk0 = { ...well.state.volumes.disk0!, copies: 3, copiesMade: 2 };
  const facts = withStats(withState(well, { volumes: { disk0 } }), 1, {
    moves: [{ brick: 0, doneBytes: 2 ** 20, leftBytes: 3 * 2 ** 20 }],
    repairBytesPerSecond: 2 ** 20,
  });
  const [job, ...others] = jobsOf(facts);
  assert.deepEqual(others, []);
  assert.equal(job!.kind, "replicate");
  assert.equal(job!.what, "making 3 copies of volume disk0, which had 2");
  assert.partialDeepStrictEqual(job, {
    doneBytes: 2 ** 20,
    totalBytes: 4 * 2 ** 20,
    bytesPerSecond: 2 ** 20,
    leftSeconds: 3,
  });
  assert.ok(!problemsOf(facts).some(({ code }) => code === "copies_missing"));
});
