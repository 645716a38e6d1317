import assert from "node:assert/strict";
import { test } from "node:test";
import { KiB, MiB } from "../../sizes.ts";
import { spaceOf } from "./file-system-space.ts";

test("space is counted in fragments where a file system prefers larger transfers", () => {
  const counts = { blocks: 1024, bfree: 512, bavail: 256, bsize: MiB, frsize: 4 * KiB };
  assert.deepEqual(spaceOf(counts), {
    sizeBytes: 4 * MiB,
    freeBytes: MiB,
    freeForRootBytes: 2 * MiB,
  });
});
