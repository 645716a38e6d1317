import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../brick/platform/prng.ts";
import { GiB } from "../../brick/sizes.ts";
import { SpaceHistory } from "../history/space-history.ts";
import { dayMs } from "../history/steps.ts";
import { problemsOf } from "./problems.ts";
import { spaceForecast } from "./space-forecast.ts";
import { healthyInput, stats } from "./testing/healthy-input.ts";

/** The used GiB of a brick, at a time in days; undefined while it keeps no history. */
type Use = (day: number, brick: number) => number | undefined;

const capacityGiB = 1000;
const healthy = healthyInput();

/** What the cluster knows at every third hour, while its three bricks are used like this. */
function* factsOf(use: Use, days: number) {
  const histories = [1, 2, 3].map(() => new SpaceHistory(null as never));
  for (let day = 0; day < days; day += 1 / 8) {
    const wallMs = (20_000 + day) * dayMs;
    const reports = histories.flatMap((history, at) => {
      const usedGiB = use(day, at + 1);
      if (usedGiB === undefined) return [];
      const [usedBytes, freeBytes] = [usedGiB * GiB, (capacityGiB - usedGiB) * GiB];
      history.note(wallMs, usedBytes);
      return [
        [at + 1, { ...stats, wallMs, usedBytes, freeBytes, usedByDay: history.days }] as const,
      ];
    });
    yield { ...healthy, wallMs, stats: new Map(reports) };
  }
}

function forecasts(use: Use, days = 40) {
  return [...factsOf(use, days)].map((facts) => spaceForecast(facts)?.fullInDays);
}

/** Rises from 0 to 1 between two days. */
const ramp = (day: number, from: number, to: number) =>
  Math.min(1, Math.max(0, (day - from) / (to - from)));

const noise = new Prng(1);
const harmless: Record<string, Use> = {
  "one import": (day) => 100 + 600 * ramp(day, 12.4, 12.6),
  "an import over two midnights": (day) => 100 + 600 * ramp(day, 11.9, 13.5),
  "an import in the first hours": (day) => 700 * ramp(day, 0, 0.5),
  "two imports a week apart": (day) => 100 + 300 * (ramp(day, 12, 12.5) + ramp(day, 19, 19.5)),
  "a daily saw-tooth": (day) => 500 + 300 * ((day + 0.3) % 1),
  "a weekly saw-tooth": (day) => 300 + 60 * (day % 7),
  "an added brick that fills for a week": (day, brick) => {
    const movedGiB = 260 * ramp(day, 10, 17);
    return brick < 3 ? 780 - movedGiB : day < 10 ? undefined : 2 * movedGiB;
  },
  "the rebuild of a dead brick": (day, brick) =>
    brick < 3 ? 500 + 250 * ramp(day, 10.5, 11.5) : day < 10.5 ? 500 : undefined,
  "bricks that begin their history at different times": (day, brick) =>
    day < 3 * (brick - 1) ? undefined : 700,
};

for (const [name, use] of Object.entries(harmless)) {
  test(`there is no forecast after ${name}`, () => {
    assert.deepEqual(new Set(forecasts(use)), new Set([undefined]));
  });
}

test("noise around a constant use causes no warning", () => {
  const found = forecasts(() => 700 + noise.between(0, 20), 100);
  assert.ok(found.every((days = Infinity) => days > 30));
});

const growing: Record<string, [use: Use, fromDay: number, fullOnDay: number]> = {
  "steady growth": [(day) => 400 + 10 * day, 8, 60],
  "growth on working days": [
    (day) => 400 + 70 * (Math.floor(day / 7) + ramp(day % 7, 0, 5)),
    8,
    60,
  ],
  "one import each week": [(day) => 400 + 70 * Math.floor(day / 7), 22, 63],
  "growth under a daily saw-tooth": [(day) => 200 + 10 * day + 200 * (day % 1), 8, 62],
  "growth after an import": [(day) => 100 + 10 * day + 300 * ramp(day, 9, 9.5), 10, 60],
};

for (const [name, [use, fromDay, fullOnDay]] of Object.entries(growing)) {
  test(`${name} is forecast to within a fifth`, () => {
    for (const [at, days] of forecasts(use).entries()) {
      const leftDays = fullOnDay - at / 8;
      if (at / 8 < 8) assert.equal(days, undefined);
      if (at / 8 >= fromDay)
        assert.ok(Math.abs(days! - leftDays) <= leftDays / 5, `${at}: ${days}`);
    }
  });
}

test("the warning begins 30 days ahead, and does not come and go with a saw-tooth", () => {
  const [use] = growing["growth under a daily saw-tooth"]!;
  const warnings = [...factsOf(use, 40)].map(
    (facts) => problemsOf(facts).find(({ code }) => code === "space_running_out")?.what,
  );
  const first = warnings.findIndex((what) => what !== undefined);
  assert.equal(
    warnings[first],
    "the cluster will be full in about 30 days: its used space grows by 30GiB a day",
  );
  assert.ok(warnings.slice(first).every((what) => what !== undefined));
});
