import assert from "node:assert/strict";
import { test } from "node:test";
import { kindOf, replicaOf } from "../../../test/testing/map/map-cluster.ts";
import { begin } from "../../../test/testing/map/map-cluster-writes.ts";
import { propose } from "./primary.ts";
import type { Primary } from "./replica-state.ts";

test("a primary repeats only its last entry, and a replica asks for the others", async () => {
  const { cluster } = await begin(3, 1);
  const { world } = cluster;
  const replica = replicaOf(cluster, 1);
  const { metadata } = replica;
  const lastOp = metadata.lastOp + 20;
  let sentCount = 0;
  world.network.filter = (_from, _to, message) => {
    if (kindOf(message) === "prepare") sentCount += 1;
    return kindOf(message) !== "prepare";
  };
  for (let epoch = 6; metadata.lastOp < lastOp; epoch += 1) {
    propose(
      replica,
      replica.role as Primary,
      { kind: "fence", branch: cluster.branch, epoch, generation: 0 },
      () => {},
    );
  }
  await world.runFor(550);
  assert.ok(sentCount > 20 && sentCount <= 20 + 6, `${sentCount} entries were sent`);
  world.network.filter = null;
  await world.runFor(250);
  assert.equal(metadata.commitOp, lastOp);
});
