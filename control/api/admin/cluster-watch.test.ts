import assert from "node:assert/strict";
import { test } from "node:test";
import { slotCount } from "../../node/traffic.ts";
import { historyOf } from "./cluster-watch.ts";

/** Builds a brick's traffic history, whose most recent samples are `newest`. */
function measured(slot: number, newest: readonly number[]) {
  const list = (factor: number) => [
    ...new Array<number>(slotCount - newest.length).fill(0),
    ...newest.map((value) => value * factor),
  ];
  const [readBytes, writeBytes] = [list(100), list(50)];
  return { slot, readBytes, writeBytes, commands: list(1), busyMs: list(3) };
}

test("the cluster's traffic history sums the bricks' samples for the same interval", () => {
  // The second brick's clock is one sampling interval behind.
  const history = historyOf([measured(1000, [1, 2, 3]), measured(999, [10, 20])]);
  assert.equal(history.until, new Date(1001 * 10_000).toISOString());
  assert.equal(history.readBytesPerSecond.length, slotCount);
  assert.deepEqual(history.readBytesPerSecond.slice(-4), [0, 110, 220, 30]);
  assert.deepEqual(history.writeBytesPerSecond.slice(-4), [0, 55, 110, 15]);
  assert.deepEqual(history.responseMs.slice(-4), [0, 3, 3, 3]);
  assert.deepEqual(new Set(historyOf([]).responseMs), new Set([0]));
});
