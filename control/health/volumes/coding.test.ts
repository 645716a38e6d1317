import assert from "node:assert/strict";
import { test } from "node:test";
import type { VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import { noPressure } from "../../../brick/cluster/space/brick-space.ts";
import { MiB } from "../../../brick/sizes.ts";
import { noCounts } from "../../../brick/upkeep/rewrite/code-counts.ts";
import { codeGoal } from "../../../brick/upkeep/rewrite/code-goal.ts";
import { withLayout } from "../../state/testing/machine-layout.ts";
import { TestCluster } from "../../state/testing/test-cluster.ts";
import type { HealthInput } from "../health-input.ts";
import { jobsOf } from "../jobs.ts";
import { problemsOf } from "../problems.ts";
import { isDataSafe } from "../safety.ts";
import {
  downFor,
  healthyInput,
  moving,
  stats,
  wellState,
  withBrick,
  withState,
  withStats,
} from "../testing/healthy-input.ts";
import { codingOf } from "./coding.ts";

function withVolume(facts: HealthInput, change: Partial<VolumeRecord>): HealthInput {
  return withState(facts, { volumes: { disk0: { ...facts.state.volumes.disk0!, ...change } } });
}

/** A volume has 8 MiB, of which `dueMiB` are cold and still to be converted. */
function converting(dueMiB: number, change: Partial<VolumeRecord> = { dataFragments: 2 }) {
  const facts = withVolume(healthyInput(), change);
  const { branch } = facts.state.volumes.disk0!;
  const dueBytes = dueMiB * MiB;
  const counts = { ...noCounts(), branch, dataBytes: 8 * MiB, waitingBytes: dueBytes, dueBytes };
  const scanned = { goal: codeGoal(facts.state).fingerprint, shards: [0, 1, 2, 3] };
  return withStats(facts, 1, { coding: { ...scanned, bytesPerSecond: MiB, branches: [counts] } });
}

const codingIn = (facts: HealthInput) => codingOf(facts, facts.state.volumes.disk0!);

test("coding is a job with its time left, and no problem", () => {
  const what = "converting volume disk0 to code 2+1";
  const job = { kind: "code", what, doneBytes: 2 * MiB, totalBytes: 8 * MiB, leftSeconds: 6 };
  assert.partialDeepStrictEqual(jobsOf(converting(6)), [job]);
  assert.deepEqual(problemsOf(converting(6)), []);
  assert.deepEqual(jobsOf(converting(0)), []);
});

test("counts from before a request to code everything do not say that it is done", () => {
  assert.equal(codingIn(converting(0))!.counted, true);
  assert.equal(codingIn(withVolume(converting(0), { coldAtMs: 5 }))!.counted, false);
});

test("a volume whose code is off is shown as coded until its last fragment is gone", () => {
  assert.equal(codingIn(healthyInput()), undefined);
  assert.equal(codingIn(withVolume(healthyInput(), { coldAtMs: 5 }))!.counted, false);
  assert.equal(codingIn(converting(1, { coldAtMs: 5 }))!.dueBytes, MiB);
  assert.equal(codingIn(converting(0, { coldAtMs: 5 })), undefined);
});

test("data that only a snapshot keeps since a rollback count for their volume", () => {
  const facts = converting(6);
  const { uuid, branch, sizeBytes } = facts.state.volumes.disk0!;
  const volumes = { [uuid]: { branch, generation: 1, origins: [], sizeBytes } };
  const snapshot = { id: uuid, name: "undo", scheduled: false, takenMs: 0, lockedUntilMs: 0 };
  const rolledBack = withVolume(facts, { branch: branch + 1 });
  assert.equal(codingIn(rolledBack)!.dueBytes, 0);
  const kept = withState(rolledBack, { snapshots: [{ ...snapshot, volumes }] });
  assert.equal(codingIn(kept)!.dueBytes, 6 * MiB);
});

test("status says that fragments go back to copies only while the bricks have space", () => {
  const off = converting(6, { coldAtMs: 5 });
  const stalled = withStats(off, 1, { coding: { ...off.stats.get(1)!.coding, bytesPerSecond: 0 } });
  assert.equal(jobsOf(stalled)[0]!.waitsFor, undefined);
  const pressure = { ...noPressure, storedBytes: 0.95 * off.state.bricks[3]!.capacityBytes };
  assert.match(jobsOf(withBrick(stalled, 3, { pressure }))[0]!.waitsFor!, /free some.*former code/);
});

test("status says which brick keeps data from being coded", () => {
  const full = withBrick(converting(6), 3, { full: true });
  assert.match(jobsOf(full)[0]!.waitsFor!, /^brick 3 is full, .* add a brick/);
  assert.match(JSON.stringify(problemsOf(full)), /6MiB of volume disk0 cannot be converted/);
  assert.doesNotMatch(
    JSON.stringify(problemsOf(withBrick(converting(0), 3, { full: true }))),
    /code_/,
  );
  const usedBytes = 0.98 * full.state.bricks[3]!.capacityBytes;
  assert.match(
    jobsOf(withBrick(converting(6), 3, { usedBytes }))[0]!.waitsFor!,
    /3 is nearly full/,
  );
  const down = downFor(converting(6), 60_000);
  assert.match(jobsOf(down)[0]!.waitsFor!, /^brick 3 is down/);
  const cause = problemsOf(down).find(({ code }) => code === "brick_down")!;
  assert.ok(cause.effects.some(({ code }) => code === "code_blocked"));
});

test("status asks for a brick when a lost fragment has nowhere to go", () => {
  const lost = moving(converting(0), { status: "failed", reachable: false });
  const { doing, advice } = problemsOf(lost).find(({ code }) => code === "brick_failed")!;
  assert.match(doing, /fragments of volume disk0 have nowhere to go, as code 2\+1 needs 3 bricks/);
  assert.match(advice, /^add a brick/);
});

test("data in 4+2 are not called safe without bricks of two machines that three copies survive", () => {
  const state = {
    ...withLayout(new TestCluster(6, 4).state, "aabbcc"),
    volumes: wellState().volumes,
  };
  let facts: HealthInput = { ...healthyInput(), state, stats: new Map() };
  for (const brick of [1, 2, 3])
    facts = withBrick(facts, brick, { status: "down", reachable: false });
  facts = {
    ...facts,
    stats: new Map([4, 5, 6].map((brick) => [brick, { ...stats, shardsLed: 2 }])),
  };
  assert.equal(isDataSafe(withVolume(facts, { copies: 3 }), []), true);
  assert.equal(isDataSafe(withVolume(facts, { copies: 3, dataFragments: 4 }), []), false);
  // After `--code off`, fragments may be left until the primaries have counted none.
  assert.equal(isDataSafe(withVolume(facts, { copies: 3, coldAtMs: 5 }), []), false);
  assert.equal(isDataSafe(withVolume(facts, { copies: 3, compress: true }), []), true);
});
