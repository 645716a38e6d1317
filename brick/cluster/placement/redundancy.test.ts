import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { withLayout } from "../../../control/state/testing/machine-layout.ts";
import type { ClusterState } from "../cluster-state.ts";
import { domainCount } from "./failure-domain.ts";
import { compare, isShort } from "./redundancy.ts";

const numbers = [1, 2, 3, 4, 5, 6];

function stateOf(machines: string): ClusterState {
  const up = { status: "up", reachable: true, domain: "" };
  const bricks = Object.fromEntries(numbers.map((number) => [number, { number, ...up }]));
  return withLayout({ bricks } as unknown as ClusterState, machines);
}

test("the bricks chosen for a chunk leave nothing for repair to add or for GC to drop", () => {
  const layout = fc.array(fc.constantFrom("a", "b", "c"), { minLength: 6, maxLength: 6 });
  const some = fc.shuffledSubarray(numbers);
  const check = (machines: string[], copies: number, pins: number[], holders: number[]) => {
    const state = stateOf(machines.join(""));
    const wanted = { copies, pins };
    const { kept, missing, surplus } = compare(state, wanted, holders, numbers);
    const chosen = [...kept, ...missing];
    assert.deepEqual([...kept, ...surplus].sort(), holders.toSorted());
    assert.ok(pins.every((pin) => chosen.includes(pin)));
    assert.ok(domainCount(state, chosen) >= Math.min(copies, domainCount(state, numbers)));
    assert.ok(!isShort(state, wanted, chosen));
    assert.deepEqual(compare(state, wanted, chosen, numbers).missing, []);
    assert.deepEqual(compare(state, wanted, chosen.toReversed()).surplus, []);
  };
  fc.assert(fc.property(layout, fc.integer({ min: 1, max: 4 }), some, some, check));
});
