import assert from "node:assert/strict";
import { test } from "node:test";
import { removalRisk } from "./safety.ts";
import { healthyInput, withBrick, withState } from "./testing/healthy-input.ts";

test("a lost brick is not safe to remove while some lost chunks are unlisted", () => {
  const facts = withBrick(healthyInput(), 3, { status: "failed", reachable: false });
  const riskIf = (isPartial: boolean) => {
    const loss = { chunks: 0, branches: [], isPartial, sinceMs: 0 };
    const lossChecks = { round: 0, shards: { 0: { round: 0, loss } } };
    return removalRisk(withState(facts, { lossChecks }), 3);
  };
  assert.equal(riskIf(false), null);
  assert.match(riskIf(true)?.why ?? "", /cannot tell yet/);
});
