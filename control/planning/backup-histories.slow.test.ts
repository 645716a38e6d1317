import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { emptyModel, event, happen, writeAll } from "./testing/planner-model.ts";
import { makeStable, membersOf, offer, rest, span } from "./testing/replica-balance.ts";

const volumeCount = 10;
const brickCountMax = 8;

const history = fc.record({
  bricks: fc.integer({ min: 2, max: 4 }),
  more: fc.integer({ min: 0, max: brickCountMax - 4 }),
  domains: fc.array(fc.constantFrom("", "a", "b", "c"), {
    minLength: brickCountMax,
    maxLength: brickCountMax,
  }),
  sizes: fc.array(fc.integer({ min: 1, max: 4 }), {
    minLength: brickCountMax,
    maxLength: brickCountMax,
  }),
  before: fc.array(event, { maxLength: 40 }),
  gateways: fc.array(fc.nat(), { minLength: volumeCount, maxLength: volumeCount }),
  after: fc.array(event, { maxLength: 60 }),
  copies: fc.constantFrom(2, 2, 2, 3),
});

test("replica balancing converges after random events, and a reboot then moves nothing", async () => {
  await fc.assert(
    fc.property(history, ({ bricks, more, domains, sizes, before, gateways, after, copies }) => {
      const cluster = emptyModel(bricks, volumeCount * span, span);
      const serve = () => {
        for (const [at, gateway] of gateways.entries()) {
          const up = Object.values(cluster.state.bricks).filter(({ reachable }) => reachable);
          if (up.length > 0) cluster.attach(`v${at}`, up[gateway % up.length]!.number);
        }
      };
      serve();
      for (const next of before) happen(cluster, next);
      for (let number = bricks + 1; number <= bricks + more; number += 1) cluster.join(number);
      serve();
      if (copies === 3) {
        const size = { sizeBytes: 2 ** 30, copies, degradedWrites: true };
        cluster.ok({ type: "createVolume", name: "three", uuid: "3".repeat(32), ...size });
      }
      for (const next of after) happen(cluster, next);
      for (const { number, reachable, full } of Object.values(cluster.state.bricks)) {
        if (!reachable) cluster.up(number);
        if (full) cluster.setFull(number, false);
      }
      offer(cluster, sizes, domains);
      writeAll(cluster);
      makeStable(cluster);
      cluster.settle();
      rest(cluster, 2 * volumeCount);
      cluster.assertWhole();
      const still = membersOf(cluster);
      for (const { number, boot } of Object.values(cluster.state.bricks)) {
        cluster.down(number);
        cluster.plan();
        writeAll(cluster);
        cluster.announce(number, boot + 1);
        offer(cluster, sizes, domains);
        cluster.settle();
        assert.equal(rest(cluster, 0), 0);
        assert.deepEqual(membersOf(cluster), still);
      }
    }),
    { numRuns: 60 },
  );
});
