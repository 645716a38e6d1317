import assert from "node:assert/strict";
import { test } from "node:test";
import { scaleTop } from "./chart.ts";
import { sizeBytesOf, sizeInput } from "./size-field.ts";

const gib = 1024 ** 3;

test("a chart's scale ends at a round number above the highest value", () => {
  assert.equal(scaleTop([0, 0], 1e6), 1.5e6);
  assert.equal(scaleTop([123e6], 1e6), 150e6);
  assert.equal(scaleTop([0.4, 7.9], 1), 10);
  for (let value = 1; value < 1e9; value *= 1.37) assert.ok(scaleTop([value], 1) > value);
});

test("a typed size is rounded up to whole MiB, and invalid text gives null", () => {
  assert.equal(sizeBytesOf({ text: "1.5", unit: "GiB" }), 1.5 * gib);
  assert.equal(sizeBytesOf({ text: " 1,5 ", unit: "GiB" }), 1.5 * gib);
  assert.equal(sizeBytesOf({ text: "0.0001", unit: "GiB" }), 1024 ** 2);
  for (const text of ["", " ", "0", "-1", "x", "1 TiB"]) {
    assert.equal(sizeBytesOf({ text, unit: "GiB" }), null, text);
  }
  assert.deepEqual(sizeInput(2048 * gib), { text: "2", unit: "TiB" });
  assert.deepEqual(sizeInput(100 * gib), { text: "100", unit: "GiB" });
});
