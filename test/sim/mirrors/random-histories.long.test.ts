import { test } from "node:test";
import { modeOf, RandomHistory } from "./testing/random-history.ts";

/** `SEEDS=100-400` runs other seeds. The seed chooses the mode. */
const [first = 1, last = first] = (process.env.SEEDS ?? "1-12").split("-").map(Number);

for (let seed = first; seed <= last; seed += 1) {
  test(`a random history keeps every promise: ${modeOf(seed)}, seed ${seed}`, () =>
    RandomHistory.run(seed));
}
