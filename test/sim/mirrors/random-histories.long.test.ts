import { test } from "node:test";
import { askedCount } from "../../tiers/run-size.ts";
import { modeOf, RandomHistory } from "./testing/random-history.ts";

/** `SEED=100 ENDISK_TEST_SIZE=300` runs other seeds. The seed chooses the mode. */
const first = Number(process.env.SEED ?? 1);

for (let seed = first; seed < first + (askedCount ?? 12); seed += 1) {
  test(`a random history keeps every promise: ${modeOf(seed)}, seed ${seed}`, () =>
    RandomHistory.run(seed));
}
