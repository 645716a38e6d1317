import assert from "node:assert/strict";
import { test } from "node:test";
import { fittedText } from "./fitted-text.ts";

test("text is wrapped and truncated to fit the terminal", () => {
  const terminal = { columns: 30, rows: 4 };
  const long = `${"x".repeat(31)}\n\nend`;
  assert.deepEqual(fittedText(long, terminal), ["x".repeat(30), "x", "", "end"]);
  assert.deepEqual(fittedText(`${long}\nlater`, terminal), [
    "x".repeat(30),
    "x",
    "",
    "... and 2 more lines",
  ]);
});
