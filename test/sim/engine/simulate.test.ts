import assert from "node:assert/strict";
import { test } from "node:test";
import { CommitPace } from "../../../brick/log/commit-pace.ts";
import { CarriedChunks } from "../../../brick/store/slots/carried-chunks.ts";
import { sized } from "../../tiers/run-size.ts";
import { type DialGroup, dialGroups } from "./fault-dials.ts";
import { isBursting } from "./run-traits.ts";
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

test("a run with bursts reaches rounds, and large chunks in map entries", async (t) => {
  const reached = [
    t.mock.method(CommitPace.prototype, "endRound").mock,
    t.mock.method(CarriedChunks.prototype, "add").mock,
  ];
  const seed = Array.from({ length: 100 }, (_, at) => at + 1).find(isBursting)!;
  // Power cuts can take up most of a shorter run, and flushes count as slow only after a while.
  const options = { seed, bricks: 3, hours: 0.006, clients: 4, pauseMsMax: 400 };
  assert.equal((await simulate({ ...options, dials: ["clock"] })).violation, null);
  for (const mock of reached) assert.ok(mock.callCount() > 0);
});
