import assert from "node:assert/strict";
import { test } from "node:test";
import { sampleCluster, sampleRepair } from "../../testing/sample-cluster.ts";
import { incidentsOf } from "./incidents.ts";

test("an incident groups a problem with its repair job and its events, oldest first", () => {
  const [incident, ...others] = incidentsOf(sampleRepair().live.overview);
  assert.deepEqual(others, []);
  assert.equal(incident!.job?.kind, "repair");
  const texts = incident!.events.map(({ text }) => text);
  assert.deepEqual(texts, ["brick 3 does not answer", "brick 3 was removed as lost"]);
});

test("a problem of severity info is not an incident", () => {
  const { overview } = sampleCluster().live;
  const [problem] = sampleRepair().live.overview.health.problems;
  const problems = [{ ...problem!, severity: "info" as const }];
  assert.deepEqual(incidentsOf({ ...overview, health: { ...overview.health, problems } }), []);
});
