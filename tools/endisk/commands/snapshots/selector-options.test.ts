import assert from "node:assert/strict";
import { test } from "node:test";
import { selectionIn } from "./selector-options.ts";

test("a schedule covers all volumes only with --all, never for a missing or empty option", () => {
  assert.equal(JSON.stringify(selectionIn([], { all: true })), '{"selector":{}}');
  for (const options of [{}, { label: "" }, { project: "" }, { exceptLabel: "scratch" }]) {
    assert.throws(() => selectionIn([], options), /--label|--project/);
  }
  assert.throws(() => selectionIn(["disk0"], { all: true }), /in one way/);
  assert.throws(() => selectionIn([], { all: true, project: "shop" }), /in one way/);
  assert.throws(() => selectionIn(["disk0"], { exceptLabel: "scratch" }), /--except-label needs/);
});
