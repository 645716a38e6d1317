import assert from "node:assert/strict";
import { test } from "node:test";
import { AssertionFailure } from "../assert.ts";
import { clockOf } from "../backup/store/testing/fake-clock.ts";
import { pauseFor } from "./pause.ts";
import { DiskError, type Platform } from "./platform.ts";
import { FakeTime } from "./testing/fake-time.ts";
import { errorCharactersMax, reportedWorkersMax, type Step, Workers } from "./workers.ts";

/** A sleeping worker whose steps take 10 ms. `begunMs` lists when they began. */
function workerWith(end: Step) {
  const time = new FakeTime();
  time.nowMs = 0;
  const clock = clockOf(time);
  const [begunMs, traced]: [number[], unknown[]] = [[], []];
  const workers = new Workers({
    clock,
    trace: (_name, fields) => void traced.push(fields?.error),
    crash: (_reason): never => assert.fail("the brick stops"),
  } as Platform);
  const step: Step = async (worker) => {
    begunMs.push(time.nowMs);
    await pauseFor(clock, 10);
    return end(worker);
  };
  return { time, workers, worker: workers.add("test", step, null), begunMs, traced };
}

for (const [call, when, atMs, pauseMs, expected] of [
  ["start", "a step that then sleeps", 5, null, [0, 10]],
  ["start", "a step that then pauses", 5, 100, [0, 110]],
  ["start", "a pause", 50, 100, [0, 110]],
  ["start", "a sleep", 50, null, [0, 50]],
  ["wake", "a step", 5, 100, [0, 10, 120]],
  ["wake", "a pause", 50, 100, [0, 50]],
  ["stop", "a step", 5, 100, [0]],
  ["stop", "a pause", 50, 100, [0]],
] as const) {
  test(`after ${call} during ${when}, steps begin at ${expected.join(", ")} ms`, async () => {
    const { time, worker, begunMs } = workerWith(() => pauseMs);
    worker.start();
    time.after(atMs, () => worker[call]());
    await time.run(150);
    assert.deepEqual(begunMs, expected);
  });
}

test("closing waits for the step, and no worker starts once all are stopped", async () => {
  const { time, workers, worker } = workerWith(() => 0);
  worker.start();
  await time.until(worker.close());
  assert.equal(time.nowMs, 10);
  workers.stop();
  workers.add("late", () => assert.fail("it ran"));
  await time.run(100);
  assert.deepEqual(workers.reports(), []);
});

test("errors double the pause up to its limit, and progress resets it", async () => {
  const { time, worker, begunMs, traced } = workerWith((it) => it.backOff("no", 100, 300));
  worker.start();
  await time.run(1000);
  assert.deepEqual(begunMs, [0, 110, 320, 630, 940]);
  assert.deepEqual([worker.report().state, traced], ["failing", ["no"]]);
  worker.noteProgress();
  assert.equal(worker.report().state, "working");
  assert.equal(worker.backOff("no", 100, 300), 100);
});

test("a report tells a step that hangs from an idle worker, and keeps the last error", async () => {
  const hang = Promise.withResolvers<null>();
  const { time, worker } = workerWith(() => hang.promise);
  worker.start();
  await time.run(60_000);
  assert.deepEqual(worker.report(), { name: "test", state: "working", busySeconds: 60 });
  worker.noteError("no");
  hang.resolve(null);
  await time.run(5000);
  const lastError = { message: "no", ageSeconds: 5 };
  assert.deepEqual(worker.report(), { name: "test", state: "idle", lastError });
});

test("a bug, a failed assertion or a failed disk never becomes a last error", async () => {
  const steps: [Step, RegExp][] = [
    [() => Promise.reject(new TypeError("bug")), /bug/],
    [() => Promise.reject(new DiskError("EIO", "flush")), /the brick stops/],
    [
      (it) => {
        it.noteError("caught", new AssertionFailure("broken"));
        return 0;
      },
      /broken/,
    ],
  ];
  for (const [step, expected] of steps) {
    const { time, worker } = workerWith(step);
    worker.start();
    await assert.rejects(time.until(worker.close()), expected);
    assert.equal(worker.report().lastError, undefined);
  }
});

test("reports are bounded and printable, and keep the failing workers", () => {
  const { workers } = workerWith(() => null);
  const many = Array.from({ length: 100 }, () => workers.add("mirror", () => null, null));
  many.at(-1)!.noteError("\u009b".repeat(10_000));
  assert.equal(workers.reports().length, reportedWorkersMax);
  assert.equal(workers.reports()[0]!.lastError?.message, "?".repeat(errorCharactersMax));
});

test("the progress of one subject does not hide the failure of another", () => {
  const { worker, traced } = workerWith(() => null);
  for (const site of ["oslo", "bern", "oslo", "bern"]) worker.noteError(site, null, site);
  worker.noteProgress("bern");
  const { state, lastError } = worker.report();
  assert.deepEqual([state, lastError?.message, traced], ["failing", "oslo", ["oslo", "bern"]]);
  worker.noteProgress("oslo");
  assert.equal(worker.report().state, "working");
});
