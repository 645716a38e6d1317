import assert from "node:assert/strict";
import { test } from "node:test";
import { goldenLines, versionsWith } from "./golden-folders.ts";
import {
  bytesOf,
  encodedExamples,
  jsonPayloads,
  type MessageExample,
  messageRows,
  sides,
} from "./message-examples.ts";

const goldenVersions = versionsWith("messages.jsonl");
const examplesOf = (version: string) => goldenLines<MessageExample>(version, "messages.jsonl");

test("every request and reply has a golden example", () => {
  const pinned = new Set(goldenVersions.flatMap(examplesOf).map(({ of }) => of));
  const bodies = Object.entries(messageRows).flatMap(([name, row]) =>
    sides.filter((side) => row[side]).map((side) => `${name} ${side}`),
  );
  assert.deepEqual(
    [...bodies, ...Object.keys(jsonPayloads)].filter((body) => !pinned.has(body)),
    [],
  );
});

test("each golden message keeps its number and level, and is understood", () => {
  for (const version of goldenVersions) {
    const examples = examplesOf(version);
    for (const { of, type, level, json, hex } of examples.filter(({ type }) => type)) {
      const [name, side] = of.split(" ") as [string, "request"];
      const row = messageRows[name] ?? assert.fail(`${name} is gone`);
      assert.deepEqual([row.type, row.level], [type, level], name);
      const bytes = hex === undefined ? Buffer.from(JSON.stringify(json)) : Buffer.from(hex, "hex");
      const decoded = row[side].decode(bytes);
      assert.notEqual(decoded, null, `${of}: ${hex ?? bytes}`);
      if (hex !== undefined) continue;
      assert.deepEqual(JSON.parse(String(bytesOf(row[side].encode(decoded as never)))), json, of);
    }
  }
});

test("each golden greeting, request to join or attach, and result of work is understood", () => {
  for (const { of, type, hex, json } of goldenVersions.flatMap(examplesOf)) {
    if (type !== undefined || hex !== undefined) continue;
    assert.deepEqual(jsonPayloads[of]!.parse(json), json, of);
  }
});

test("each golden binary message is encoded to the same bytes", () => {
  for (const version of goldenVersions) {
    const examples = examplesOf(version);
    const now = Map.groupBy(encodedExamples(), ({ of }) => of);
    const binary = examples.filter(({ hex }) => hex !== undefined);
    for (const [of, then] of Map.groupBy(binary, (example) => example.of)) {
      assert.deepEqual(now.get(of)?.slice(0, then.length), then);
    }
  }
});
