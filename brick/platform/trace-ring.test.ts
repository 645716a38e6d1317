import assert from "node:assert/strict";
import { test } from "node:test";
import { fieldsText, TraceRing, tracesPerNameMax } from "./trace-ring.ts";

test("a flood evicts neither the traces of other names nor those of other subjects", () => {
  const ring = new TraceRing();
  ring.add(0, "lease.expired");
  ring.add(0, "iscsi.abort", { host: "quiet" });
  for (let lun = 1; lun <= 1000; lun += 1) ring.add(lun, "iscsi.abort", { host: "noisy", lun });
  const facts = ring.list().map((trace) => trace.facts);
  assert.equal(facts.length, 1 + tracesPerNameMax);
  assert.deepEqual(
    [facts[0], facts[1], facts.at(-1)],
    ["", 'host="quiet"', 'host="noisy" lun=1000'],
  );
});

test("a ring stays bounded under ever new subjects, and keeps the newest", () => {
  const ring = new TraceRing();
  for (let host = 1; host <= 1000; host += 1) ring.add(0, "iscsi.abort", { host });
  assert.equal(ring.list().length, tracesPerNameMax);
  assert.equal(ring.list().at(-1)!.facts, "host=1000");
});

test("repeats are counted, until there is a pause", () => {
  const ring = new TraceRing();
  for (const atMs of [0, 4000, 8000, 20_000]) ring.add(atMs, "call.timeout", { brick: 2 });
  const spans = ring.list().map(({ firstMs, lastMs, count }) => `${firstMs}-${lastMs}: ${count}`);
  assert.deepEqual(spans, ["0-8000: 3", "20000-20000: 1"]);
});

test("text from outside forges no line and no field, and is shortened", () => {
  assert.equal(fieldsText({ host: 'a" lun=1\nb\u202e' }), 'host="a\\" lun=1?b?"');
  assert.ok(fieldsText({ why: "x".repeat(100_000) }).length < 400);
});
