import assert from "node:assert/strict";
import { test } from "node:test";
import { planFallback } from "./fallback.ts";

test("a shard does not fall back to a replica that was emptied, even with a loss", () => {
  const fallback = { view: 3, bricks: [1, 2], sinceMs: 0, isOutdated: true } as const;
  const ops = { baseOp: 0, commitOp: 0, lastOp: 0, pendingFrom: 1, overlays: [], starts: [] };
  const emptied = { brick: 1, promised: 5, accepted: 0, damaged: false, windows: "", ...ops };
  assert.equal(planFallback(fallback, [emptied], true), null);
  assert.equal(planFallback(fallback, [{ ...emptied, accepted: 3 }], true)?.fallsBack, "outdated");
});
