import assert from "node:assert/strict";
import { test } from "node:test";
import { CacheProbes } from "./cache-probes.ts";

/** How many of a thousand reads ask the page cache. */
function triesOf(probes: CacheProbes, isHit: (read: number) => boolean): number {
  let tries = 0;
  for (let read = 0; read < 1000; read += 1) {
    if (!probes.isWorthTrying()) continue;
    tries += 1;
    probes.record(isHit(read));
  }
  return tries;
}

test("reads of a file that is not cached seldom ask the page cache, until it is", () => {
  const probes = new CacheProbes();
  assert.ok(triesOf(probes, () => false) < 40);
  assert.ok(triesOf(probes, () => true) > 960);
});

test("a rare miss costs no later read its chance", () => {
  assert.equal(
    triesOf(new CacheProbes(), (read) => read % 10 !== 0),
    1000,
  );
});
