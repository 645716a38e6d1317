import { test } from "node:test";
import * as fc from "fast-check";
import { askedCount } from "../../../test/tiers/run-size.ts";
import { SnapshotHistory, type Step, stepKinds } from "../testing/snapshot-history.ts";

/** The number of random command sequences to test. Set ENDISK_TEST_SIZE=100000 for more. */
const runs = askedCount ?? 200;

const step: fc.Arbitrary<Step> = fc.record({
  kind: fc.constantFrom(...stepKinds),
  a: fc.nat(30),
  b: fc.nat(30),
});

test("under random commands, snapshots and clones keep their content and nothing leaks", async () => {
  const steps = fc.array(step, { minLength: 20, maxLength: 200, size: "max" });
  const property = fc.property(steps, (steps) => {
    const history = new SnapshotHistory();
    for (const next of steps) history.take(next);
    history.deleteAll();
  });
  await fc.assert(property, { numRuns: runs });
});
