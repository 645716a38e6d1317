import assert from "node:assert/strict";
import { test } from "node:test";
import { problemsOf } from "../problems.ts";
import { healthyInput, withState, withStats } from "../testing/healthy-input.ts";

test("a package that is too old or too new for the feature level is reported", () => {
  const codesWith = (oldest: number, newest: number) => {
    const installed = { build: "other", levels: { oldest, newest } };
    const facts = withStats(withState(healthyInput(), { level: 2 }), 3, { installed });
    return problemsOf(facts).map(({ code }) => code);
  };
  assert.deepEqual(codesWith(1, 3), []);
  assert.deepEqual(codesWith(1, 1), ["build_incompatible"]);
  assert.deepEqual(codesWith(3, 3), ["build_incompatible"]);
});
