import assert from "node:assert/strict";
import { test } from "node:test";
import { runFaults } from "./faults-run.ts";
import { measureLeaders } from "./leaders-run.ts";
import { linearityOf, measureScaling, type ScalingPlan, scalingJobs } from "./scaling-run.ts";

const plan = (bricks: number, more: Partial<ScalingPlan> = {}): ScalingPlan => ({
  seed: 7,
  bricks,
  shardCount: 16,
  shardSpan: 4,
  volumesPerBrick: 1,
  depth: 4,
  warmUpMs: 10,
  measureMs: 20,
  jobs: scalingJobs.slice(0, 2),
  ...more,
});

test("scaling figures are the same for one seed and differ between seeds", async () => {
  const first = await measureScaling(plan(2));
  assert.deepEqual(await measureScaling(plan(2)), first);
  // In so short a run, one other seed may give the same counts by chance.
  const others = [8, 9, 10].map((seed) => measureScaling(plan(2, { seed })));
  const figures = (await Promise.all(others)).map((result) => JSON.stringify(result));
  assert.ok(figures.some((figure) => figure !== JSON.stringify(first)));
  assert.ok(first.every(({ operationsPerSecond }) => operationsPerSecond > 0));
});

test("write throughput grows about linearly from two to four bricks", async () => {
  const jobs = scalingJobs.slice(0, 1);
  const [two] = await measureScaling(plan(2, { jobs }));
  const [four] = await measureScaling(plan(4, { jobs }));
  const linear = linearityOf(four!, [two!, four!])!;
  assert.ok(linear > 0.7 && linear < 1.3, `${linear}`);
  assert.equal(linearityOf(two!, [two!]), 1);
  assert.equal(linearityOf(four!, [four!]), null);
});

test("volumes created on two bricks are faster once backup replicas use all four", async () => {
  const jobs = scalingJobs.slice(0, 1);
  const shape = { jobs, shardCount: 64, volumesPerBrick: 2, depth: 16, madeOn: 2 };
  const [before] = await measureScaling(plan(4, shape));
  const [after] = await measureScaling(plan(4, { ...shape, evened: true }));
  const gain = after!.operationsPerSecond / before!.operationsPerSecond;
  assert.ok(gain > 1.05, `${gain}`);
});

test("every brick leads shards after the cluster has grown from three to eight", async () => {
  const { shards, leaders } = await measureLeaders({ seed: 7, bricks: 8, madeOn: 3 });
  assert.deepEqual({ shards, leaders }, { shards: 32, leaders: 8 });
});

test("60 bricks hold the invariants through crashes, power cuts and the loss of one", async () => {
  const { reads, writes, rebuiltBytes, idleMessagesPerBrick } = await runFaults({
    seed: 7,
    bricks: 60,
  });
  assert.ok(reads > 100 && writes > 100, `${reads} reads, ${writes} writes`);
  assert.ok(rebuiltBytes > 0);
  assert.ok(idleMessagesPerBrick <= 50, `${idleMessagesPerBrick}`);
});
