import assert from "node:assert/strict";
import { test } from "node:test";
import { noSums, TrafficMeter, tickMs } from "./traffic-meter.ts";

test("a tick returns each session's totals, and the rates are those of the last tick", () => {
  const meter = new TrafficMeter();
  meter.answered("read", 3, "a", 4096, "iqn.2026-11.example:web,i,0x00023d000001");
  meter.answered("write", 5, "a", 512, "");
  meter.answered("unmap", 1, "a", 2 ** 30, "");
  assert.deepEqual([...meter.now()], []);
  const read = { ...noSums(), readBytes: 4096, reads: 1, busyMs: 3 };
  assert.deepEqual(meter.tick(), [
    { volume: "a", host: "iqn.2026-11.example:web", sums: read },
    { volume: "a", host: "", sums: { ...noSums(), writeBytes: 512, writes: 2, busyMs: 6 } },
  ]);
  const sums = { readBytes: 4096, writeBytes: 512, reads: 1, writes: 2, busyMs: 9 };
  assert.deepEqual([...meter.now()], [["a", sums]]);
  assert.deepEqual([meter.tick(), [...meter.now()], meter.total("a")], [[], [], sums]);
  for (let idleMs = 0; idleMs < 15 * 60_000; idleMs += tickMs) meter.tick();
  assert.deepEqual(meter.total("a"), noSums());
});
