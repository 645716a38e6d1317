import assert from "node:assert/strict";
import { test } from "node:test";
import type { History, Traffic } from "../../../api/resources/cluster-resources.ts";
import { linesOf, withTraffic } from "./history.ts";
import { mergePatch } from "./merge-patch.ts";

test("a merge patch changes, adds and removes fields as in RFC 7396, appendix A", () => {
  const cases: [unknown, unknown, unknown][] = [
    [{ a: "b" }, { a: "c" }, { a: "c" }],
    [{ a: "b" }, { b: "c" }, { a: "b", b: "c" }],
    [{ a: "b", b: "c" }, { a: null }, { b: "c" }],
    [{ a: ["b"] }, { a: "c" }, { a: "c" }],
    [{ a: "c" }, { a: ["b"] }, { a: ["b"] }],
    [{ a: { b: "c" } }, { a: { b: "d", c: null } }, { a: { b: "d" } }],
    [{ a: [{ b: "c" }] }, { a: [1] }, { a: [1] }],
    [
      ["a", "b"],
      ["c", "d"],
      ["c", "d"],
    ],
    [{ a: "b" }, ["c"], ["c"]],
    [{ e: null }, { a: 1 }, { e: null, a: 1 }],
    [[1, 2], { a: "b", c: null }, { a: "b" }],
    [{}, { a: { bb: { ccc: null } } }, { a: { bb: {} } }],
  ];
  for (const [target, patch, merged] of cases) assert.deepEqual(mergePatch(target, patch), merged);
});

test("a merge patch keeps the identity of objects that it does not change", () => {
  const target = { volumes: { a: { size: 1 }, b: { size: 1 } } };
  const merged = mergePatch(target, { volumes: { a: { size: 2 } } }) as typeof target;
  assert.equal(merged.volumes.b, target.volumes.b);
  assert.notEqual(merged.volumes.a, target.volumes.a);
  assert.equal(target.volumes.a.size, 1);
});

const until = "2026-12-24T10:00:00.000Z";
const history: History = {
  until,
  everySeconds: 300,
  readBytesPerSecond: [5, 6],
  writeBytesPerSecond: [1, 2, 3, 4],
  responseMs: [],
};
const traffic = { readBytesPerSecond: 9, writeBytesPerSecond: 8 } as Traffic;

test("a chart's traffic history is padded or trimmed to 15 minutes", () => {
  const lines = linesOf(history);
  assert.deepEqual(lines.reading, [0, 5, 6]);
  assert.deepEqual(lines.writing, [2, 3, 4]);
  assert.deepEqual(lines.responding, [0, 0, 0]);
});

test("a chart gains one value per elapsed interval, even after a pause in updates", () => {
  const lines = linesOf(history);
  const after = (seconds: number) =>
    withTraffic(lines, traffic, Date.parse(until) + seconds * 1000);
  assert.equal(after(299), lines);
  assert.deepEqual(after(301).reading, [5, 6, 9]);
  assert.equal(after(301).untilMs, Date.parse(until) + 300_000);
  assert.deepEqual(after(9000).reading, [9, 9, 9]);
});
