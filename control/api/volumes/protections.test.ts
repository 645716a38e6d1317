import assert from "node:assert/strict";
import { test } from "node:test";
import { stats } from "../../health/testing/healthy-input.ts";
import { withLayout } from "../../state/testing/machine-layout.ts";
import { TestCluster } from "../../state/testing/test-cluster.ts";
import { protections } from "./protections.ts";
import { protectionAskedFor } from "./volume-changes.ts";

/** Each letter is a brick, and names its machine. The first `voters` bricks vote. */
function on(machines: string, free: readonly number[] = [], voters = 5) {
  const state = withLayout(new TestCluster(machines.length).state, machines);
  const bricks = Object.values(state.bricks).map((brick, at) => ({ ...brick, voter: at < voters }));
  const all = protections(
    { ...state, bricks: Object.fromEntries(bricks.map((brick) => [brick.number, brick])) },
    new Map(bricks.map(({ number }, at) => [number, { ...stats, freeBytes: free[at] ?? 600 }])),
    0.99,
  );
  return (name: string | number) => all.find(({ code, copies }) => (code ?? copies) === name)!;
}

test("on six equal bricks, 4+2 holds twice as much as three copies, and survives as much", () => {
  const of = on("abcdef");
  const survives = { survivesBricks: 2, survivesDomains: 2 };
  assert.partialDeepStrictEqual(of(3), { cost: 3, fitsBytes: 1200, ...survives });
  assert.partialDeepStrictEqual(of("4+2"), { cost: 1.5, fitsBytes: 2400, ...survives });
  assert.equal(of("4+2").availability.toFixed(8), "0.99998045");
  assert.equal(of("4+2").warning, undefined);
  assert.partialDeepStrictEqual(of("4+3"), { obstacle: "code 4+3 needs 7 bricks, not 6" });
});

test("a small brick, or the most fragments for one machine, limit what a code holds", () => {
  const unequal = on("abcdef", [600, 600, 600, 600, 600, 100]);
  assert.deepEqual([unequal("4+2").fitsBytes, unequal(2).fitsBytes], [400, 1550]);
  assert.equal(on("aaaabbcc")("4+2").fitsBytes, 2400);
});

test("only machines whose loss is certain to be survived are counted", () => {
  assert.deepEqual([on("aabbcc")(3).survivesDomains, on("aabbcc")("4+2").survivesDomains], [2, 1]);
  assert.deepEqual([on("aaaaaa")(3).survivesDomains, on("aaaaaa")("4+2").survivesDomains], [0, 0]);
});

test("2+2 on four bricks warns that the voters survive less than the data", () => {
  assert.match(on("abcd", [], 3)("2+2").warning!, /loss of 2 bricks, .* stops without 2 voters/);
});

test("a code sets the copies, and other copies beside it are refused", () => {
  assert.deepEqual(protectionAskedFor({ level: 2 }, { code: "4+2" }), {
    copies: 3,
    dataFragments: 4,
  });
  assert.deepEqual(protectionAskedFor({ level: 2 }, { code: "off", copies: 2 }), {
    copies: 2,
    dataFragments: 1,
  });
  assert.throws(
    () => protectionAskedFor({ level: 2 }, { code: "4+2", copies: 2 }),
    /in 3 copies, not 2/,
  );
});
