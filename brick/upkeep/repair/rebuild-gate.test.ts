import assert from "node:assert/strict";
import { test } from "node:test";
import { SimWorld } from "../../../test/sim/platform/sim-platform.ts";
import { pauseFor } from "../../platform/pause.ts";
import { RebuildGate } from "./rebuild-gate.ts";

const spanMs = 20_000;

/**
 * Four workers send batches of 20 ms, beside hosts with this many commands in each millisecond.
 * Returns the share of the time in which a batch ran, and the hosts' commands in a millisecond.
 */
async function rebuildBeside(
  rateOf: (isCopying: boolean, nowMs: number) => number,
  hasFrozenBatch = false,
) {
  const world = new SimWorld(1);
  const { clock } = world.platform(1);
  let [served, copying, copyingMs, nowMs] = [0, 0, 0, 0];
  const gate = new RebuildGate({
    clock,
    share: () => 0.1,
    servedCount: () => Math.floor(served),
    areHostsBusy: () => rateOf(false, nowMs) > 0,
  });
  const copy = async () => {
    copying += 1;
    await pauseFor(clock, 20);
    copying -= 1;
  };
  if (hasFrozenBatch) void gate.run(() => new Promise(() => {}));
  const workers = Array.from({ length: 4 }, async () => {
    while (nowMs < spanMs) await gate.run(copy);
  });
  const serve = async () => {
    for (; nowMs < spanMs; nowMs += 1) {
      served += rateOf(copying > 0, nowMs);
      if (copying > 0) copyingMs += 1;
      await pauseFor(clock, 1);
    }
  };
  await world.complete(Promise.all([serve(), ...workers]));
  return { duty: copyingMs / spanMs, rate: served / spanMs };
}

test("a rebuild does not pause without hosts, and hardly for those that it does not slow", async () => {
  assert.ok((await rebuildBeside(() => 0)).duty > 0.999);
  assert.ok((await rebuildBeside(() => 1)).duty > 0.93);
});

test("hosts that a rebuild slows lose about the share, and the rebuild goes on", async () => {
  for (const slowedRate of [0, 0.25, 0.7]) {
    const { duty, rate } = await rebuildBeside((isCopying) => (isCopying ? slowedRate : 1));
    assert.ok(rate > 0.85 && duty > 0.09, `${slowedRate}: rate ${rate}, duty ${duty}`);
  }
});

test("hosts that ask for less hold a rebuild up only briefly", async () => {
  const { duty } = await rebuildBeside((_, nowMs) => (nowMs < 5000 ? 10 : 0.1));
  assert.ok(duty > 0.8, `${duty}`);
});

test("a batch whose target is frozen holds up the others only briefly", async () => {
  const { duty } = await rebuildBeside(() => 1, true);
  assert.ok(duty > 0.85, `${duty}`);
});
