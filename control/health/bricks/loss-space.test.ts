import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrickRecord } from "../../../brick/cluster/cluster-state.ts";
import { healthyInput, stats } from "../testing/healthy-input.ts";
import { shortageAfterLoss } from "./loss-space.ts";

interface Layout {
  /** Bricks of 1000 bytes, of which 40 are the reserve. Those of one letter fail together. */
  readonly domains: string;
  readonly copies?: number;
  /** What sets the last brick apart. */
  readonly last?: Partial<BrickRecord>;
}

function shortageAt(usedBytes: number, { domains, copies = 2, last }: Layout) {
  const { state } = healthyInput();
  const bricks = [...domains].map((domain, at): BrickRecord => {
    const usual = { ...state.bricks[1]!, number: at + 1, domain, capacityBytes: 1000 };
    return at === domains.length - 1 ? { ...usual, ...last } : usual;
  });
  const reports = bricks.map(({ number, capacityBytes, spare }) => {
    const used = spare ? 0 : usedBytes;
    const freeBytes = Math.max(0, capacityBytes - 40 - used);
    return [number, { ...stats, capacityBytes, usedBytes: used, freeBytes }] as const;
  });
  return shortageAfterLoss({
    state: {
      ...state,
      bricks: Object.fromEntries(bricks.map((brick) => [brick.number, brick])),
      volumes: { disk0: { ...state.volumes.disk0!, copies } },
    },
    stats: new Map(reports),
  });
}

const witness = { spare: true, witness: true, capacityBytes: 0 } as const;

/** For each layout, the most bytes that each brick may use without a warning. */
const limits: [string, Layout, number][] = [
  ["three machines", { domains: "abc" }, 573],
  ["three machines with two bricks each", { domains: "aabbcc" }, 573],
  ["three machines, of which one has two bricks", { domains: "aabc" }, 430],
  ["three machines with three copies", { domains: "abc", copies: 3 }, 860],
  ["three machines and a spare", { domains: "abcd", last: { spare: true } }, 860],
  ["three machines and a spare in the largest", { domains: "aabca", last: { spare: true } }, 430],
  ["five machines", { domains: "abcde" }, 688],
  ["two machines and a witness", { domains: "abc", last: witness }, 860],
  ["two machines with two bricks each, and a witness", { domains: "aabbc", last: witness }, 430],
  ["three bricks in one machine", { domains: "aaa" }, 573],
];

for (const [what, layout, usedBytesMax] of limits) {
  test(`${what}: status warns once the data would not fit after a loss`, () => {
    assert.equal(shortageAt(usedBytesMax - 1, layout), null);
    assert.notEqual(shortageAt(usedBytesMax + 1, layout), null);
  });
}

test("the warning names the largest failure domain, and what the others lack", () => {
  assert.deepEqual(shortageAt(500, { domains: "baac" }), { name: "domain a", lackingBytes: 280 });
});

test("a single brick gets no such warning, since space would not help", () => {
  assert.equal(shortageAt(950, { domains: "a" }), null);
});
