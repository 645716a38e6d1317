import assert from "node:assert/strict";
import { test } from "node:test";
import { sized } from "../../tiers/run-size.ts";
import { type DialGroup, dialGroups } from "./fault-dials.ts";
import { simulate } from "./simulate.ts";

for (const dials of sized<(readonly DialGroup[])[]>({
  gate: [["network", "clock"]],
  release: [[], dialGroups],
})) {
  test(`a run is determined by its seed (${dials.length} fault groups)`, async () => {
    const hours = sized({ gate: 0.002, release: 0.01 });
    const options = { seed: 4, bricks: 3, hours, clients: 3, pauseMsMax: 400, dials };
    const first = await simulate(options);
    assert.equal(first.violation, null);
    assert.ok(first.counts.writes > 0);
    assert.ok(first.status.answers > 0);
    const second = await simulate(options);
    assert.equal(second.hash, first.hash);
    assert.deepEqual(second.counts, first.counts);
    assert.deepEqual(second.faults, first.faults);
    if (dials.length > 0) return;
    assert.notEqual((await simulate({ ...options, seed: 5 })).hash, first.hash);
  });
}
