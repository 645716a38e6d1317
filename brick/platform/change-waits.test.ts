import assert from "node:assert/strict";
import { test } from "node:test";
import { SimWorld } from "../../test/sim/platform/sim-platform.ts";
import { ChangeWaits } from "./change-waits.ts";

test("a waiter is woken by a change or by its timeout, and is then removed", async () => {
  const world = new SimWorld(1);
  const { clock } = world.platform(1);
  const waits = new ChangeWaits(clock);
  const short = waits.next(100);
  let woken = false;
  const long = waits.next(1000).then(() => {
    woken = true;
  });
  assert.equal(waits.size, 2);
  await world.complete(short);
  assert.deepEqual([waits.size, woken], [1, false]);
  waits.changed();
  await long;
  assert.equal(waits.size, 0);
});
