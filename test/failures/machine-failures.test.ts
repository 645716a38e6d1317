import assert from "node:assert/strict";
import { test } from "node:test";
import { documentFiles } from "../testing/source-files.ts";
import { machineFailures } from "./machine-failures.ts";

test("docs/failures.md has the table that real bricks go through", () => {
  const { text } = documentFiles.find(({ path }) => path === "docs/failures.md")!;
  const rows = [...text.matchAll(/^\| ([^|]+) \| `(\w+)` \|/gm)];
  assert.deepEqual(
    rows.map(([, what, problem]) => [what, problem]),
    machineFailures.map(({ what, problem }) => [what, problem]),
  );
});
