import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { Prng } from "../../platform/prng.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { BrickRecord, ClusterState } from "../cluster-state.ts";
import { writableBytes } from "./fill-weights.ts";
import { localCopyPlacement, writePlacement } from "./placement.ts";

test("the writable capacity allows for each copy being on a different brick", async () => {
  const free = fc.array(fc.nat(50), { maxLength: 6 });
  await fc.assert(
    fc.property(free, fc.integer({ min: 1, max: 4 }), (free, copies) => {
      const fits = (bytes: number) =>
        free.reduce((sum, freeBytes) => sum + Math.min(freeBytes, bytes), 0) >= copies * bytes;
      const bytes = writableBytes(free, copies);
      assert.ok(fits(bytes) && !fits(bytes + 1), `${bytes}`);
    }),
  );
});

/** How many chunks fit on a brick of relative size 1. */
const unitChunks = 1_000;
/** A brick reports its used space in steps of this fraction of its capacity. */
const reportedShare = 1 / 64;

interface Filling {
  /** The bricks' capacities, relative to each other. */
  readonly sizes: readonly number[];
  readonly copies: number;
  /** The writing gateway's brick, which keeps a local copy. Null for no local copies. */
  readonly gateway?: BrickNumber | null;
  readonly domains?: readonly string[];
  /** The fraction of each brick that is already used at the start. */
  readonly usedShares?: readonly number[];
}

/**
 * Writes chunks until one cannot get all its copies. Returns the fraction of the theoretical
 * capacity that was filled, and the fraction of chunks with two copies in one failure domain.
 */
function fill({ sizes, copies, gateway = null, domains, usedShares }: Filling): {
  filled: number;
  together: number;
} {
  const bricks = sizes.map((size, at) => {
    const capacityBytes = size * unitChunks;
    const usedBytes = Math.floor((usedShares?.[at] ?? 0) * capacityBytes);
    const flags = { status: "up", reachable: true, spare: false, full: false };
    return { ...flags, number: at + 1, domain: domains?.[at] ?? "", capacityBytes, usedBytes };
  });
  const free = () => bricks.map(({ capacityBytes, usedBytes }) => capacityBytes - usedBytes);
  const possible = writableBytes(free(), copies);
  const reported = () => ({ bricks: Object.fromEntries(bricks.map(reportOf)) }) as ClusterState;
  let state = reported();
  const prng = new Prng(7);
  const key = Buffer.alloc(32);
  let together = 0;
  for (let written = 0; ; written += 1) {
    const placement =
      gateway === null
        ? writePlacement(state, { copies })
        : localCopyPlacement(state, { copies }, gateway);
    const order = placement.orderNear(prng.fill(key)).map((number) => bricks[number - 1]!);
    const takers = order.filter((brick) => brick.usedBytes < brick.capacityBytes).slice(0, copies);
    if (takers.length < copies) {
      return { filled: written / possible, together: together / written };
    }
    if (new Set(takers.map((brick) => brick.domain || brick.number)).size < copies) together += 1;
    for (const brick of takers) {
      brick.usedBytes += 1;
      brick.full = brick.usedBytes === brick.capacityBytes;
    }
    const isNews = takers.some((brick) => isWorthReporting(state, brick));
    if (isNews) state = reported();
  }
}

type Space = Pick<BrickRecord, "number" | "capacityBytes" | "usedBytes" | "full">;

function reportOf(brick: Space): [string, Space] {
  const stepBytes = brick.capacityBytes * reportedShare;
  const usedBytes = Math.floor(brick.usedBytes / stepBytes) * stepBytes;
  return [String(brick.number), { ...brick, usedBytes }];
}

function isWorthReporting(state: ClusterState, brick: Space): boolean {
  const known = state.bricks[brick.number]!;
  return reportOf(brick)[1].usedBytes !== known.usedBytes || brick.full !== known.full;
}

test("bricks of unequal size fill up together, reaching 98 % of the possible capacity", () => {
  const clusters = [
    [1, 2, 4, 8],
    [1, 1, 2, 2, 4, 4],
    [1, 1, 1, 1, 4, 4],
    [1, 1, 1, 1, 1, 1, 6],
  ];
  for (const sizes of clusters) {
    for (const copies of [2, 3]) {
      for (const gateway of [null, 1, sizes.length - 1, sizes.length]) {
        const { filled } = fill({ sizes, copies, gateway });
        assert.ok(
          filled >= 0.98,
          `${sizes.join(":")}, ${copies} copies, gateway ${gateway}: ${filled}`,
        );
      }
    }
  }
});

test("bricks that start at different fill levels become full together", () => {
  const usedShares = [0.8, 0.8, 0.5, 0];
  const { filled } = fill({ sizes: [1, 1, 1, 1], copies: 2, usedShares });
  assert.ok(filled >= 0.98, `${filled}`);
});

test("unequal failure domains fill up together, so copies stay apart to the end", () => {
  const domains = ["a", "a", "b", "b", "c", "d"];
  const { filled, together } = fill({ sizes: [2, 2, 1, 1, 1, 1], copies: 2, domains });
  assert.ok(filled >= 0.98, `${filled}`);
  assert.ok(together <= 0.01, `${together} of all chunks have both copies in one domain`);
});

test("a gateway's local copies leave no space unusable on a machine with several bricks", () => {
  const { filled } = fill({ sizes: [1, 1, 1], copies: 2, gateway: 1, domains: ["a", "a", "b"] });
  assert.ok(filled > 0.95, `${filled}`);
});

test("windows leave no space unusable among 40 bricks of unequal size", () => {
  const sizes = Array.from({ length: 40 }, (_, at) => (at % 5 === 0 ? 1 : 1 / 4));
  for (const gateway of [null, 2]) {
    const { filled } = fill({ sizes, copies: 2, gateway });
    assert.ok(filled >= 0.98, `gateway ${gateway}: ${filled}`);
  }
});
