import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../brick/platform/prng.ts";
import { askedCount } from "../../tiers/run-size.ts";
import { oddText } from "../testing/odd-text.ts";
import { exampleSites, examplesOf, independentRoutes } from "./every-verb.ts";
import { beginOperating } from "./operator.ts";

/**
 * Every route gets a valid request in which one value is replaced by an odd one. A refusal must be
 * in the caller's terms: no exception, and no internal name.
 * ENDISK_TEST_SIZE sets the tries per route.
 */

const requestsEach = askedCount ?? 6;
const seed = Number(process.env.SEED ?? 1);
const numbers = [0, -1, 1, 60, 0.5, 65_536, 2 ** 31, 2 ** 53 - 1, 1e300];
/** Matches internal command names such as "beginSnapshot: ", repeated phrases and raw values. */
const unfit =
  /(?:^|: )[a-z]+(?:Volume|Snapshots?|Journal|Backup|Brick|Repository)\w*(?::| failed)|(cannot [^:]+): .*\1|undefined|\[object|NaN/;

function withOddValue(prng: Prng, value: unknown): unknown {
  if (typeof value === "string") return oddText(prng, value);
  if (typeof value === "number") return prng.pick(numbers);
  if (typeof value !== "object" || value === null) return !value;
  const copy = structuredClone(value) as Record<string, unknown>;
  const fields = Object.keys(copy);
  const field = fields.length === 0 ? "x" : prng.pick(fields);
  copy[field] = withOddValue(prng, copy[field]);
  return copy;
}

test("every route accepts a boundary value, or refuses it without leaking internal names", async () => {
  const { cluster, operator } = await beginOperating(seed, "another brick", exampleSites);
  const { world } = cluster;
  const prng = new Prng(seed);
  const wrong: string[] = [];
  const examples = await world.complete(examplesOf(operator, independentRoutes));
  for (const { route, fields: usual } of examples) {
    for (let count = 0; count < requestsEach; count += 1) {
      const fields = withOddValue(prng, usual) as object;
      const asked = operator.ask(route, fields).catch((error: Error) => {
        return { ok: false, fault: { code: "failed", message: error.stack! } } as const;
      });
      const reply = await world.complete(asked);
      if (reply.ok) continue;
      const { code, message } = reply.fault;
      if (code === "failed" || code === "unavailable" || unfit.test(message)) {
        wrong.push(`${route} ${JSON.stringify(fields).slice(0, 300)}: ${message}`);
      }
    }
  }
  assert.deepEqual(wrong, []);
  assert.deepEqual(world.crashes, []);
});
