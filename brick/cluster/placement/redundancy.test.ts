import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { withLayout } from "../../../control/state/testing/machine-layout.ts";
import type { ClusterState } from "../cluster-state.ts";
import { domainCount, domainsOf } from "./failure-domain.ts";
import { compare, isShort } from "./redundancy.ts";

const numbers = [1, 2, 3, 4, 5, 6];

function stateOf(machines: string, hasRacks: boolean): ClusterState {
  const up = { status: "up", reachable: true, domain: "" };
  const bricks = Object.fromEntries(numbers.map((number) => [number, { number, ...up }]));
  const racks = hasRacks ? machines.replace(/[ab]/g, "x").replace(/[cd]/g, "y") : "";
  return withLayout({ bricks } as unknown as ClusterState, machines, racks);
}

test("the bricks chosen for a chunk leave nothing for repair to add or for GC to drop", async () => {
  const layout = fc.array(fc.constantFrom(..."abcd"), { minLength: 6, maxLength: 6 });
  const some = fc.shuffledSubarray(numbers);
  const check = (
    machines: string[],
    copies: number,
    pins: number[],
    holders: number[],
    hasRacks: boolean,
  ) => {
    const state = stateOf(machines.join(""), hasRacks);
    const wanted = { copies, pins };
    const { kept, missing, surplus } = compare(state, wanted, holders, numbers);
    const chosen = [...kept, ...missing];
    assert.deepEqual([...kept, ...surplus].sort(), holders.toSorted());
    assert.ok(pins.every((pin) => chosen.includes(pin)));
    for (const of of domainsOf(state).levels) {
      assert.ok(
        domainCount(state, chosen, of) >= Math.min(copies, domainCount(state, numbers, of)),
      );
    }
    assert.ok(!isShort(state, wanted, chosen));
    assert.deepEqual(compare(state, wanted, chosen, numbers).missing, []);
    assert.deepEqual(compare(state, wanted, chosen.toReversed()).surplus, []);
  };
  await fc.assert(
    fc.property(layout, fc.integer({ min: 1, max: 4 }), some, some, fc.boolean(), check),
  );
});
