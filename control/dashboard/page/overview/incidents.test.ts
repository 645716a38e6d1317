import assert from "node:assert/strict";
import { test } from "node:test";
import type { Problem } from "../../../api/resources/cluster-resources.ts";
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

test("an event that only shares the subject of a problem is not a part of its story", () => {
  const { overview } = sampleRepair().live;
  const storyOf = (change: Partial<Problem>, kind: string) => {
    const problem = { ...overview.health.problems[0]!, ...change };
    const events = [{ ...overview.events[0]!, subject: problem.subject, kind }];
    const health = { ...overview.health, problems: [problem] };
    return incidentsOf({ ...overview, health, events })[0]!.events.length;
  };
  assert.equal(storyOf({ subject: "cluster" }, "user_added"), 0);
  assert.equal(storyOf({ subject: "volume db", code: "data_lost" }, "volume_resized"), 0);
  assert.equal(storyOf({ subject: "volume db", code: "data_lost" }, "data_lost"), 1);
  assert.equal(storyOf({ since: undefined }, "brick_joined"), 0);
});
