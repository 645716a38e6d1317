import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../../brick/sizes.ts";
import { budgetInContainer } from "./container-io.ts";

test("a brick takes half of its container's memory limit, and never more than the limit", (t) => {
  const limit = t.mock.method(process, "constrainedMemory");
  const budgetMiB = (limitMiB: number, isGiven: boolean) => {
    limit.mock.mockImplementation(() => limitMiB * MiB);
    return budgetInContainer(320 * MiB, isGiven) / MiB;
  };
  assert.equal(budgetMiB(1024, false), 512);
  assert.equal(budgetMiB(400, false), 320);
  assert.equal(budgetMiB(1024, true), 320);
  for (const unlimited of [0, 2 ** 43]) assert.equal(budgetMiB(unlimited, false), 320);
  assert.throws(() => budgetMiB(300, true), /--memory is 320.*limit is 300/);
  assert.throws(() => budgetMiB(200, false), /a brick needs 320.*limit is 200/);
});
