import assert from "node:assert/strict";
import { test } from "node:test";
import { fuzzPortal } from "../fuzz/portal-fuzz-io.ts";
import { sized } from "../tiers/run-size.ts";

/**
 * A short `npm run dev -- fuzz --connections`: mutated streams, half-open connections and resets.
 */

const connections = 800;
for (const seed of [...sized({ gate: [], release: [1] }), Number(process.env.SEED ?? 2)]) {
  test(`${connections} hostile connections do not affect a good session, seed ${seed}`, async () => {
    const { violation, coverage } = await fuzzPortal(seed, connections);
    assert.equal(violation, null);
    assert(coverage.logins > connections / 10, `${coverage.logins} logins`);
    assert(coverage.mutated > connections / 4, `${coverage.mutated} mutated PDUs`);
  });
}
