import assert from "node:assert/strict";
import { test } from "node:test";
import { withLayout } from "../../state/testing/machine-layout.ts";
import { TestCluster } from "../../state/testing/test-cluster.ts";
import type { HealthInput } from "../health-input.ts";
import { healthyInput, withBrick, withShards, withStats } from "../testing/healthy-input.ts";
import { domainProblems } from "./domain-problems.ts";

/** Bricks 1 to 3 are voters, and the first and the last brick hold the address map. */
function factsOf(machines: string, racks = ""): HealthInput {
  const well = healthyInput();
  const bricks = { ...new TestCluster(machines.length, 1).state.bricks, ...well.state.bricks };
  const shards = well.state.shards.map((shard) => ({ ...shard, members: [1, machines.length] }));
  return { ...well, state: withLayout({ ...well.state, bricks, shards }, machines, racks) };
}

const told = (facts: HealthInput) =>
  domainProblems(facts).map(({ code, what }) => `${code}: ${what.split(":")[0]}`);

test("a failure domain whose loss would break the quorum is reported", () => {
  assert.deepEqual(told(factsOf("abc")), []);
  assert.deepEqual(told(factsOf("abc", "xxx")), []);
  assert.deepEqual(told(factsOf("aab")), ["domain_decides: machine a has 2 of 3 voters"]);
  assert.deepEqual(told(factsOf("abc", "xxy")), ["domain_decides: domain x has 2 of 3 voters"]);
  assert.deepEqual(told(factsOf("aabc")), ["votes_together: machine a has 2 of 3 voters"]);
  assert.deepEqual(told(factsOf("aabc", "xxxx")), ["votes_together: machine a has 2 of 3 voters"]);
});

test("a failure domain with all copies of a chunk or of a shard is reported", () => {
  const facts = factsOf("abcac");
  const named = ["copies_together: machine a has all copies of some data"];
  assert.deepEqual(told(withStats(facts, 1, { thinHolders: [[1], [2, 3]] })), []);
  assert.deepEqual(told(withStats(facts, 1, { thinHolders: [[1, 4]] })), named);
  assert.deepEqual(told(withShards(facts, { members: [1, 4] })), named);
});

test("a cluster on one machine is reported as info, unless it uses loopback addresses", () => {
  let facts = factsOf("aaa");
  assert.deepEqual(told(facts), ["one_machine: machine a has all data"]);
  for (const number of [1, 2, 3]) facts = withBrick(facts, number, { peerAddress: "127.0.0.1:1" });
  assert.deepEqual(told(facts), []);
});

test("bricks of one machine that name different racks are reported", () => {
  assert.deepEqual(told(factsOf("abcb", "xyz ")), []);
  const [problem] = domainProblems(factsOf("abcb", "xyzw"));
  assert.match(problem!.what, /^the bricks of machine b .*: y for brick 2.* w for brick 4$/);
  assert.match(problem!.doing, /count as in domain y$/);
});
