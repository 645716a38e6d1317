import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { type Limit, limits, limitsOfEach } from "../state/limits/limits.ts";
import { problemsOf } from "./problems.ts";
import { healthyInput, withStats } from "./testing/healthy-input.ts";

const all: Limit[] = [...Object.values(limits), ...Object.values(limitsOfEach)];
const well = healthyInput();
const told = (facts = well) =>
  problemsOf(facts)
    .filter(({ code }) => code === "limit_near")
    .map(({ subject, what }) => `${subject}: ${what}`)
    .join();

test("status warns from 80 % of each limit on", (t) => {
  for (const limit of all) {
    let used = Math.ceil(0.8 * limit.max);
    const { mock } = t.mock.method(limit, "usage", () => new Map([["", used]]));
    assert.match(told(), new RegExp(`the limit on ${limit.what} is near or reached`));
    used -= 1;
    assert.equal(told(), "");
    mock.restore();
  }
});

test("status names the project, volume or brick that is near its limit", (t) => {
  const sessions = { count: 80, max: 100 };
  assert.match(told(withStats(well, 2, { sessions })), /^brick 2: .*sessions .* 80 of 100$/);
  const access = Object.fromEntries(Array.from({ length: 205 }, (_, at) => [at, { lun: null }]));
  const volumes = { disk0: { ...well.state.volumes.disk0!, access } };
  assert.match(
    told({ ...well, state: { ...well.state, volumes } }),
    /^volume disk0: .*205 of 256$/,
  );
  t.mock.method(limits.journals, "usage", () => new Map([["project lab", 205]]));
  assert.match(told(), /^project lab: the share of journals for project lab .*: 205 of 256$/);
});

test("the reference lists exactly the limits of the table", () => {
  const page = readFileSync(new URL("../../docs/reference/limits.md", import.meta.url), "utf8");
  const section = page.split("\n## ")[1]!;
  const rows = [...section.matchAll(/^\| (.+?) \| (\d.*?) \|/gm)];
  assert.deepEqual(
    rows.map(([, what, max]) => [what, max!.replace(/[, ]/g, "")]),
    all.map(({ what, max, text = String }) => [what, text(max)]),
  );
});
