import { test } from "node:test";
import { sized } from "../../tiers/run-size.ts";
import { modeOf, RandomHistory } from "./testing/random-history.ts";

/** `SEEDS=100-400` runs other seeds. The seed chooses the mode. */
const seeds = process.env.SEEDS ?? sized({ gate: "1-2", release: "1-12" });
const [first = 1, last = first] = seeds.split("-").map(Number);

for (let seed = first; seed <= last; seed += 1) {
  test(`a random history keeps every promise: ${modeOf(seed)}, seed ${seed}`, () =>
    RandomHistory.run(seed));
}
