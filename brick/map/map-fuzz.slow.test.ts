import { test } from "node:test";
import { MapFuzz } from "../../test/testing/map/map-fuzz.ts";
import { upkeepRaces } from "../../test/testing/map/map-fuzz-dials.ts";
import { askedCount, sized } from "../../test/tiers/run-size.ts";

/**
 * Any new random draw in the simulation changes what a seed does. So seeds that found a bug are not
 * kept here; each such bug has its own test in map-cluster-faults.test.ts.
 */

/** ENDISK_TEST_SIZE is the number of seeds, SEED the first one. */
const seedCount = askedCount ?? sized({ gate: 4, release: 12 });
const seedFirst = Number(process.env.SEED ?? 1001);
const troubleMs = 4000;

for (let seed = seedFirst; seed < seedFirst + seedCount; seed += 1) {
  test(`seed ${seed}: replicas keep their invariants under random faults`, () =>
    new MapFuzz(seed).run(troubleMs));
}

for (let seed = seedFirst; seed < seedFirst + seedCount / 2; seed += 1) {
  test(`seed ${seed}: GC and rewrites racing with writes to clones change no data`, () =>
    new MapFuzz(seed, upkeepRaces).run(troubleMs / 2));
}
