import assert from "node:assert/strict";
import { test } from "node:test";
import { latestHolders } from "./new-hints.ts";
import type { Replica } from "./replica-state.ts";

test("a pending hint overrides the holders in the table, and only for its own record", () => {
  const chunk = { key: Buffer.alloc(32, 1), owner: 7 };
  const record = { branch: 1, grain: 5, generation: 0 };
  const hints = [{ grain: 5, generation: 0, ...chunk, holders: [3, 1] }];
  const listed = latestHolders({
    pending: new Map([[9, { branch: 1, hints }]]),
    table: { get: () => ({ extents: [{ ...chunk, holders: [2, 3] }] }) },
    metadata: {},
  } as unknown as Replica);
  assert.deepEqual(listed(record, chunk), [3, 1]);
  assert.deepEqual(listed({ ...record, grain: 6 }, chunk), [2, 3]);
  assert.equal(listed(record, { ...chunk, key: Buffer.alloc(32, 2) }), null);
});
