import assert from "node:assert/strict";
import { test } from "node:test";
import { KiB, MiB } from "../../sizes.ts";
import { spaceOf } from "./file-system-space.ts";

test("space is counted in fragments where a file system prefers larger transfers", () => {
  const counts = { type: 0, blocks: 1024, bfree: 512, bavail: 256, files: 0, ffree: 0 };
  assert.deepEqual(spaceOf({ ...counts, bsize: MiB, frsize: 4 * KiB }), {
    sizeBytes: 4 * MiB,
    freeBytes: MiB,
    freeForRootBytes: 2 * MiB,
  });
});
