import assert from "node:assert/strict";
import { test } from "node:test";
import { type DerivedValue, derivations, derive } from "./derived-values.ts";
import { goldenLines, versionsWith } from "./golden-folders.ts";
import { type NodeFiles, readNodeFiles } from "./node-files-io.ts";

/** A later build may add fields to an object, but a list must keep its items. */
function assertKept(found: unknown, golden: unknown): void {
  assert.partialDeepStrictEqual(found, golden);
  if (typeof golden !== "object" || golden === null) return;
  if (Array.isArray(golden)) assert.equal((found as unknown[]).length, golden.length, `${golden}`);
  for (const [key, part] of Object.entries(golden)) assertKept(Reflect.get(found!, key), part);
}

const growingLists = ["fields of a webhook"];

const allLines = <Line>(name: string) =>
  versionsWith(name).flatMap((it) => goldenLines<Line>(it, name));

test("the golden files of hosts and nodes are found, and mean the same", async () => {
  for (const golden of allLines<NodeFiles>("files.jsonl")) {
    assertKept(await readNodeFiles(golden), golden.read);
  }
});

test("keys, tokens, names and replies have their golden values", async () => {
  const values = allLines<DerivedValue>("values.jsonl");
  assert.deepEqual(new Set(values.map(({ of }) => of)), new Set(Object.keys(derivations)));
  for (const golden of values) {
    const compare = growingLists.includes(golden.of) ? assert.partialDeepStrictEqual : assertKept;
    compare(await derive(golden.of), golden);
  }
});
