import assert from "node:assert/strict";
import { test } from "node:test";
import { ClusterClock } from "./cluster-clock.ts";

const dayMs = 86_400_000;
const trueMs = 20_000 * dayMs;

/** The clock of brick 1, which leads after the cluster was off for a week. */
function clockAfterOutage(isAlone = false): ClusterClock {
  return new ClusterClock(1, () => [1], { atMs: 1, dateMs: trueMs - 7 * dayMs, nowMs: 0, isAlone });
}

function errorMs(clock: ClusterClock, [own, ...others]: number[], nowMs: number): number {
  for (const [at, skewMs] of others.entries())
    clock.noteDate(2 + at, trueMs + nowMs + skewMs, nowMs);
  return clock.dateMs(nowMs, trueMs + nowMs + own!) - trueMs - nowMs;
}

test("one wrong date decides nothing among two bricks or more, whichever brick has it", () => {
  for (const count of [2, 3, 4, 5]) {
    for (let wrong = 0; wrong < count; wrong += 1) {
      const skewed = (byMs: number) =>
        Array.from({ length: count }, (_, at) => (at === wrong ? byMs : 0));
      for (const firstMs of [0, 365 * dayMs, -365 * dayMs]) {
        const clock = clockAfterOutage();
        const errors = [firstMs, dayMs, -60_000, -dayMs, 0].map((byMs, at) =>
          errorMs(clock, skewed(byMs), 1000 * at),
        );
        assert.deepEqual(errors, [0, 0, 0, 0, 0], `brick ${wrong + 1} of ${count}`);
      }
    }
  }
});

test("the date follows clocks that are all corrected, and forgets a brick that is silent", () => {
  const clock = clockAfterOutage();
  assert.equal(errorMs(clock, [dayMs, dayMs], 0), dayMs);
  assert.equal(errorMs(clock, [0, 0], 1000), 0);
  assert.equal(errorMs(clock, [dayMs], 2000), 0);
  assert.equal(errorMs(clock, [dayMs], 60_000), dayMs);
});

test("a new leader waits briefly for a second date, unless it is the only brick", () => {
  const clock = clockAfterOutage();
  const known = [
    clock.isDateKnown(0),
    clock.isDateKnown(5000),
    clockAfterOutage(true).isDateKnown(0),
  ];
  assert.deepEqual(known, [false, true, true]);
  clock.noteDate(2, trueMs, 0);
  assert.ok(clock.isDateKnown(0));
});

test("clocks that boot in 1970 decide nothing, however many they are", () => {
  const cases = [
    [[-trueMs], -7 * dayMs],
    [[-trueMs, -trueMs, -trueMs], -7 * dayMs],
    [[-trueMs, -trueMs, 0], 0],
    [[0, -trueMs, -trueMs], 0],
  ] as const;
  for (const [skews, expectedMs] of cases) {
    assert.equal(errorMs(clockAfterOutage(), [...skews], 1000), expectedMs, `${skews}`);
  }
  const fresh = new ClusterClock(1, () => [1], { atMs: 1, dateMs: 0, nowMs: 0, isAlone: true });
  assert.equal(fresh.dateMs(0, dayMs), dayMs, "a cluster that never had a date follows them");
});
