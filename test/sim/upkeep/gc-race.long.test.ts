import assert from "node:assert/strict";
import { test } from "node:test";
import { isCheckDue, markSourceOf, sweepBefore } from "../../../brick/cluster/epochs.ts";
import { planGc } from "../../../control/planning/gc-planner.ts";
import { GcRace, type RaceRules, rightRules } from "./gc-race.ts";

test("no operation that races with garbage collection loses a chunk", async () => {
  for (const seed of [1, 2, 3]) {
    const report = await new GcRace(seed).run(150_000);
    assert.equal(report.violation, null, `seed ${seed}`);
    // Check that the races under test did occur.
    assert.ok(report.dropped > 1000, `only ${report.dropped} chunks dropped`);
    assert.ok(report.hits > 1000 && report.refusedAsStale > 10 && report.restarts > 10);
    assert.ok(report.wrongHints > 10 && report.failedChecks > 10 && report.diskFaults > 3);
    assert.ok(report.epochs > 100, `only ${report.epochs} epochs`);
  }
});

/** Deliberately broken garbage collection rules. The test must detect each of them. */
const wrong: Readonly<Record<string, Partial<RaceRules>>> = {
  "sweeps one epoch early": {
    sweepBefore: (...args) => {
      const before = sweepBefore(...args);
      return before === null ? null : before + 1;
    },
  },
  "checks and sweeps under a new boot": {
    isCheckDue: (state, self) => isCheckDue(state, self, state.gc.steady[self]?.boot ?? -1),
    sweepBefore: (state, self) => sweepBefore(state, self, state.gc.steady[self]?.boot ?? -1),
  },
  "sweeps whatever the brick has missed": {
    sweepBefore: (state) => state.gc.marked - 1,
  },
  "a hit protects nothing": { protectsHits: false },
  "takes a reference however old its chunk is": { isTooOld: () => false },
  "takes a reference that is two epochs old": {
    isTooOld: (protectedIn, present) => protectedIn < present - 2,
  },
  "a walk forgets what is on its way": { marksPending: false },
  "a failed check counts as passed": {
    planGc: (state, seen) => {
      const checks = new Map([...seen.checks.keys()].map((brick) => [brick, true]));
      return planGc(state, { ...seen, checks });
    },
  },
  "a recheck skips the records that name a doubted brick": { isDoubted: () => false },
  "a recheck needs all named bricks to be doubted": {
    isDoubted: ({ gc }, holders) => holders.every((brick) => gc.doubted!.includes(brick)),
  },
  "a new primary relies on the first pass of the old one": {
    markSourceOf: (state) => markSourceOf(state, true),
  },
  "a mark is not repeated": { marksAgain: false },
};
for (const [what, rules] of Object.entries(wrong)) {
  test(`the GC race test detects a deliberately broken rule: ${what}`, async () => {
    for (let seed = 1; seed <= 20; seed += 1) {
      const { violation } = await new GcRace(seed, { ...rightRules, ...rules }).run(200_000);
      if (violation !== null) return;
    }
    assert.fail("never caught");
  });
}
