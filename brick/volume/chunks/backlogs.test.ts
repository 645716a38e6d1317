import assert from "node:assert/strict";
import { test } from "node:test";
import { makeCluster } from "../../../test/testing/volume/gateway-bench.ts";
import { MiB } from "../../sizes.ts";
import { Backlogs } from "./backlogs.ts";

/** The holders of a chunk whose order is 2, 3, 1, 4, 5. The gateway is on brick 1. */
function holdersWith(backlogsMiB: Record<number, number>, changes: Record<number, object> = {}) {
  const cluster = makeCluster(1, {}, 5);
  for (const [brick, change] of Object.entries(changes)) cluster.setBrick(Number(brick), change);
  const backlogs = new Backlogs(1);
  for (const [brick, size] of Object.entries(backlogsMiB)) backlogs.add(Number(brick), size * MiB);
  return backlogs.relieve(cluster.state, [2, 3, 1, 4, 5], 2).slice(0, 2);
}

test("a brick passes its turn on only if its backlog is long, and twice that of another", () => {
  assert.deepEqual(holdersWith({ 2: 7 }), [2, 3]);
  assert.deepEqual(holdersWith({ 2: 8 }), [4, 3]);
  assert.deepEqual(holdersWith({ 2: 8, 3: 8 }), [4, 5]);
  assert.deepEqual(holdersWith({ 2: 20, 4: 11, 5: 10 }), [5, 3]);
  assert.deepEqual(holdersWith({ 2: 20, 4: 11, 5: 11 }), [2, 3]);
});

test("no brick stands in that is fuller, of another class, leaving or beside a holder", () => {
  const { capacityBytes } = makeCluster(1).state.bricks[4]!;
  for (const changes of [
    { 4: { usedBytes: capacityBytes / 16 } },
    { 4: { deviceClass: "hdd" } },
    { 4: { status: "draining" } },
    { 4: { isBypassed: true } },
    { 3: { domain: "rack" }, 4: { domain: "rack" } },
  ]) {
    assert.deepEqual(holdersWith({ 2: 8 }, changes), [5, 3], JSON.stringify(changes));
  }
});
