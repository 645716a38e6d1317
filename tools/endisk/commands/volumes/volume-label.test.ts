import assert from "node:assert/strict";
import { test } from "node:test";
import { claimOf } from "../../../../brick/cluster/records/labels.ts";
import { printableJson } from "../../../../brick/printable.ts";
import { labelsIn, labelsText } from "./volume-label.ts";

test("a label on the command line is split at its first equals sign", () => {
  assert.deepEqual(labelsIn({ label: ["a=b=c", "empty="] }), { a: "b=c", empty: "" });
  assert.throws(() => labelsIn({ label: ["team"] }), /has no value: write KEY=VALUE/);
  assert.throws(() => labelsIn({ label: ["a b=c"] }), /is not a label's key/);
});

test("no control character of a label reaches the terminal, and JSON still has the value", () => {
  const value = "é\u001b[2J\u009b\u007f\u202e\u{e0001}\nforged";
  const labels = { note: value };
  assert.equal(labelsText({ labels }), "label  value\nnote   é?[2J?????forged");
  assert.equal(claimOf({ labels: { "kubernetes/claim": value } }), "é?[2J?????forged");
  const json = printableJson(labels, 0);
  assert.match(json, /^[ -~é]*$/);
  assert.deepEqual(JSON.parse(json), labels);
});
