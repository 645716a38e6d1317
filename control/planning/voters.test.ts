import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { changeConfiguration } from "../raft/configuration.ts";
import type { Configuration } from "../raft/raft-types.ts";
import { withLayout } from "../state/testing/machine-layout.ts";
import { TestCluster } from "../state/testing/test-cluster.ts";
import { planVoters } from "./voters.ts";

function stateOf(machines: string, racks = ""): ClusterState {
  return withLayout(new TestCluster(machines.length, 1).state, machines, racks);
}

/** The final voters after all planned changes, starting with the first `voterCount` bricks. */
function settled(state: ClusterState, voterCount: number): readonly number[] {
  const bricks = Object.values(state.bricks).map(({ number }) => number);
  let members: Configuration = {
    voters: bricks.slice(0, voterCount),
    learners: bricks.slice(voterCount),
  };
  for (let step = 0; step < 20; step += 1) {
    const change = planVoters(state, members, new Set());
    if (change === null) return members.voters;
    const changed = changeConfiguration(members, change);
    assert.ok(changed.ok);
    members = changed.configuration;
  }
  assert.fail("the votes keep moving");
}

function hasHalf(layout: string, voters: readonly number[]): boolean {
  const groups = Map.groupBy(voters, (voter) => layout[voter - 1]);
  return [...groups.values()].some(({ length }) => 2 * length >= voters.length);
}

test("with three or more machines or racks, none ends up with half of the votes", async () => {
  const layouts = fc.array(fc.constantFrom(..."aaabbcde"), { minLength: 3, maxLength: 9 });
  const rackOfMachine = fc.array(fc.constantFrom(..."xyz"), { minLength: 5, maxLength: 5 });
  const property = fc.property(
    layouts,
    fc.option(rackOfMachine),
    fc.constantFrom(1, 3, 5),
    (letters, rackOf, voterCount) => {
      const machines = letters.join("");
      const racks = letters.map((letter) => rackOf?.["abcde".indexOf(letter)] ?? "").join("");
      const voters = settled(stateOf(machines, racks), voterCount);
      assert.ok([3, 5].includes(voters.length));
      for (const layout of [machines, racks]) {
        if (new Set(layout).size >= 3) assert.ok(!hasHalf(layout, voters), `${layout}: ${voters}`);
      }
    },
  );
  await fc.assert(property, { numRuns: 150, seed: 44 });
});

test("five bricks all vote, unless that would let one machine's loss break the quorum", () => {
  for (const machines of ["aaabbcc", "aaaaa", "aaabb", "aaaabbbbc"]) {
    assert.equal(settled(stateOf(machines), 1).length, 5, machines);
  }
});

test("voters are not rebalanced while a voter is down", () => {
  const cluster = new TestCluster(7, 1);
  cluster.down(4);
  cluster.down(5);
  const members = { voters: [1, 2, 3, 4, 5], learners: [6, 7] };
  assert.equal(planVoters(withLayout(cluster.state, "aaabbcc"), members, new Set()), null);
});
