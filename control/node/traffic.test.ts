import assert from "node:assert/strict";
import { test } from "node:test";
import { slotCount, slotMs, TrafficMeter, tickMs } from "./traffic.ts";

const startMs = 1_790_000_000_000;

/** Ticks the meter until `untilMs` after the start, and calls `each` before every tick. */
function run(meter: TrafficMeter, untilMs: number, each: (atMs: number) => void = () => {}): void {
  for (let atMs = tickMs; atMs <= untilMs; atMs += tickMs) {
    each(atMs);
    meter.tick(startMs + atMs);
  }
}

test("the current traffic rates come from the last complete sampling interval", () => {
  const meter = new TrafficMeter();
  meter.tick(startMs);
  meter.answered("read", 3, "a", 4096);
  meter.answered("write", 5, "a", 512);
  meter.answered("unmap", 1, "a", 2 ** 30);
  assert.deepEqual([...meter.now()], []);
  meter.tick(startMs + tickMs);
  const sums = { readBytes: 4096, writeBytes: 512, reads: 1, writes: 2, busyMs: 9 };
  assert.deepEqual([...meter.now()], [["a", sums]]);
  meter.tick(startMs + 2 * tickMs);
  assert.deepEqual([...meter.now()], []);
});

test("the traffic history has a total per 10 s slot, for one volume or for all", () => {
  const meter = new TrafficMeter();
  meter.tick(startMs);
  run(meter, 3 * slotMs, (atMs) => {
    meter.answered("read", 1, "a", 10);
    if (atMs > slotMs) meter.answered("write", 2, "b", 7);
  });
  const ticks = slotMs / tickMs;
  const { slot, readBytes, busyMs } = meter.history(null);
  assert.equal(slot, startMs / slotMs + 2);
  assert.equal(readBytes.length, slotCount);
  // The tick at the very end of the first slot is counted in the next slot.
  assert.deepEqual(readBytes.slice(-4), [0, 10 * (ticks - 1), 10 * ticks, 10 * ticks]);
  assert.deepEqual(meter.history("a").busyMs.slice(-2), [ticks, ticks]);
  assert.deepEqual(busyMs.slice(-2), [ticks + 2 * (ticks - 1), 3 * ticks]);
  assert.deepEqual(new Set(meter.history("nobody").readBytes), new Set([0]));
});

test("traffic older than 15 minutes expires from the history", () => {
  const meter = new TrafficMeter();
  meter.tick(startMs);
  meter.answered("read", 1, "a", 10);
  run(meter, slotMs);
  const sum = () => meter.history(null).readBytes.reduce((total, bytes) => total + bytes, 0);
  assert.equal(sum(), 10);
  // The machine was suspended, so there was no tick in between.
  meter.tick(startMs + (slotCount + 5) * slotMs);
  assert.equal(sum(), 0);
});
