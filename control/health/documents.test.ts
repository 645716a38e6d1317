import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { eventKinds } from "../state/event-kinds.ts";
import { problemSeverity } from "./problem-codes.ts";

/** Checks that the tables in docs/operations.md match the problem codes and event kinds. */

const guide = readFileSync(new URL("../../docs/operations.md", import.meta.url), "utf8");

/** The rows of the table with these headings, as cells. */
function tableUnder(heading: string): string[][] {
  const from = guide.indexOf(`${heading}\n`);
  assert.ok(from >= 0, `no table has the headings ${heading}`);
  const [, , ...lines] = guide.slice(from).split("\n");
  const rows = lines.slice(0, lines.indexOf(""));
  return rows.map((row) =>
    row
      .split("|")
      .slice(1, -1)
      .map((cell) => cell.trim()),
  );
}

test("the guide has every problem, and says how severe it is", () => {
  const told = tableUnder("| code | problem |").map(([code, text]) => {
    const [, word] = /^(note|critical): /.exec(text!) ?? [];
    return [code!.replaceAll("`", ""), word === "note" ? "info" : (word ?? "warning")];
  });
  assert.deepEqual(Object.fromEntries(told), problemSeverity);
  assert.equal(told.length, Object.keys(problemSeverity).length);
});

test("the guide has every kind of event", () => {
  const told = tableUnder("| about | kinds in `--json` |").map(([about, kinds]) => [
    about,
    [...kinds!.matchAll(/`(\w+)`/g)].map(([, kind]) => kind),
  ]);
  assert.deepEqual(Object.fromEntries(told), eventKinds);
});
