import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeList, encodeList } from "./removal-list.ts";

test("a removal list in its stored format is read and written unchanged", () => {
  const stored = '{"version":1,"backups":["backups/a/b"],"blocks":{"c":""},"pages":{}}';
  const list = decodeList(Buffer.from(stored));
  assert.ok(list !== null);
  assert.equal(encodeList(list).toString(), stored);
});
