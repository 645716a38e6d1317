import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../brick/platform/prng.ts";
import { ratioInterval } from "./interval.ts";

test("the interval contains the true ratio in about 95 % of the trials", () => {
  const prng = new Prng(1);
  const intervals = Array.from({ length: 2000 }, () =>
    ratioInterval(Array.from({ length: 30 }, () => 0.9 * Math.exp(prng.unit() - 0.5))),
  );
  const hits = intervals.filter(({ low, high }) => low <= 0.9 && high >= 0.9).length;
  assert.ok(hits >= 1870 && hits <= 1930, `${hits} of 2000`);
});
