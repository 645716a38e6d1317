import assert from "node:assert/strict";
import { test } from "node:test";
import { logLevels } from "../../../brick/platform/log-levels.ts";
import { logLevelSchema, parseOption } from "./options.ts";
import { filteredLog, withSeverity } from "./severity.ts";

test("a log keeps its level and the more severe ones", () => {
  const lines: string[] = [];
  const log = filteredLog("warn", (line) => lines.push(line));
  for (const level of logLevels) log(level, level);
  assert.deepEqual(lines, ["error", "warn"]);
});

test("quoted text neither begins a line of the log nor steers a terminal", () => {
  const lines: string[] = [];
  filteredLog("info", (line) => lines.push(line))("a\r\u001b[2J\nbrick 1 stops", "warn");
  assert.deepEqual(lines, ["a??[2J\n  brick 1 stops"]);
});

test("an unknown level is refused with the known ones", () => {
  assert.throws(() => parseOption("--log-level", "loud", logLevelSchema), {
    message: '--log-level "loud" must be error, warn, info or debug',
  });
});

test("every line of a stack trace gets the severity", () => {
  assert.equal(withSeverity("failed\n  at f", "error"), "<3>failed\n<3>  at f");
});
