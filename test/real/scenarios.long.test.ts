import assert from "node:assert/strict";
import { test } from "node:test";
import { scenarios } from "../failures/all-scenarios.ts";
import { floodScenario } from "../failures/floods.ts";
import type { Promised } from "../failures/rounds.ts";
import { runScenario } from "../failures/run-io.ts";

/**
 * Runs a few rounds of some scenarios of `npm run dev -- failures`. I/O pauses are not limited
 * here, because their length depends on the machine.
 */

const rounds: Readonly<Record<string, number>> = {
  "freeze-gateway": 1,
  "two-of-five-gateway": 1,
  reboots: 3,
  replace: 1,
  flood: 1,
};

/** Creating the thousand volumes of the full flood would take longer than the flood. */
const shortened = [floodScenario(200), ...scenarios];

for (const [name, count] of Object.entries(rounds)) {
  const scenario = shortened.find((candidate) => candidate.name === name)!;
  test(`${name}: ${scenario.about}`, async () => {
    const promised: Promised = { ...scenario.promised, pauseMsMax: null, refusals: "retryable" };
    const seed = Number(process.env.SEED ?? 1);
    const lines: string[] = [`seed ${seed}`];
    const log = (line: string) => void lines.push(line);
    const ran = await runScenario(
      { ...scenario, promised },
      { rounds: count, seed, log, say: log },
    );
    assert.deepEqual(ran.broken, [], lines.join("\n"));
    assert.equal(ran.rounds.length, count);
  });
}
