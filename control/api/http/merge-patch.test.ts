import assert from "node:assert/strict";
import { test } from "node:test";
import { mergePatchOf } from "./merge-patch.ts";

test("a patch has only what changed, and null for what is gone", () => {
  const before = { at: 1, volumes: { a: { used: 1, hosts: ["x"] }, b: { used: 2 } }, same: [1] };
  const after = { at: 2, volumes: { a: { used: 1, hosts: [] }, c: { used: 3 } }, same: [1] };
  assert.deepEqual(mergePatchOf(before, after), {
    at: 2,
    volumes: { a: { hosts: [] }, b: null, c: { used: 3 } },
  });
  assert.equal(mergePatchOf(before, structuredClone(before)), undefined);
  assert.deepEqual(mergePatchOf({ a: { b: 1 } }, { a: 5 }), { a: 5 });
  assert.deepEqual(mergePatchOf({ a: 1, b: undefined }, { a: undefined }), { a: null });
});
