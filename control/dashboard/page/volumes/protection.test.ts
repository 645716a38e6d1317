import assert from "node:assert/strict";
import { test } from "node:test";
import { protectionOf } from "./protection.ts";

test("the failures that a volume tolerates are limited by its copies and the quorum", () => {
  const said = [0, 1, 2, 3].map((copies) => protectionOf(copies, 1));
  assert.deepEqual(said, [
    "no brick fails",
    "no brick fails",
    "any 1 brick fails",
    "any 1 brick fails; its data survives the loss of 2",
  ]);
});
