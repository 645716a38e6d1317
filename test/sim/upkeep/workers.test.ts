import assert from "node:assert/strict";
import { test } from "node:test";
import { SimCluster } from "../sim-cluster.ts";

test("healing shows that it waits for a frozen peer, and closes without waiting for it", async () => {
  const cluster = await SimCluster.start({ bricks: 3 });
  const { world } = cluster;
  const { heal, workers } = cluster.nodes.get(1)!;
  world.machine(2).freeze(60_000);
  heal.noteDamaged(Buffer.alloc(32, 1));
  await world.runFor(100);
  assert.equal(workers.reports().find(({ name }) => name === "heal")?.state, "working");
  const begunMs = world.clock.nowMs;
  await world.complete(heal.close());
  assert.ok(world.clock.nowMs - begunMs < 100);
});
