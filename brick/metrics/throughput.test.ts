import assert from "node:assert/strict";
import { test } from "node:test";
import { Throughput } from "./throughput.ts";

test("a steady rate is measured within seconds, and decays once the bytes stop", () => {
  const throughput = new Throughput(1000);
  assert.equal(throughput.bytesPerSecond(0), 0);
  for (let nowMs = 100; nowMs <= 3000; nowMs += 100) throughput.add(nowMs, 5000);
  const steady = throughput.bytesPerSecond(3000);
  assert.ok(steady > 45_000 && steady < 60_000, String(steady));
  const later = throughput.bytesPerSecond(5000);
  assert.ok(later > 0 && later < steady / 6, String(later));
  assert.equal(throughput.bytesPerSecond(60_000), 0);
});

test("after 30 s without bytes the rate is 0, not a tiny value that predicts years", () => {
  const throughput = new Throughput();
  throughput.add(0, 2 ** 30);
  assert.equal(throughput.bytesPerSecond(40_000), 0);
});
