import assert from "node:assert/strict";
import { test } from "node:test";
import { askAllStats } from "../../../control/node/brick-stats.ts";
import { drainObstacles, rebuildObstacle } from "../../../tools/endisk/kubernetes/node-plan.ts";
import type { SimCluster } from "../sim-cluster.ts";
import { startWithData } from "../testing/replication.ts";

/** The upgrade of a node pool, in which each node is destroyed the moment that END allows it. */

async function factsOf(cluster: SimCluster) {
  const { calls, control } = cluster.node(cluster.raftLeader);
  const stats = await cluster.world.complete(askAllStats(calls, () => control.state()));
  return { state: control.state(), stats };
}

test("all nodes are replaced without a loss, if each new one comes before the drain", () =>
  replaceAll("before"));

test("all nodes are replaced without a loss, if each new one comes after the drain", () =>
  replaceAll("after"));

async function replaceAll(order: "before" | "after"): Promise<void> {
  const cluster = await startWithData({ bricks: 3, machines: [..."abcdef"] });
  await cluster.disk.fill(100);
  const reasons = new Set<string>();
  for (const old of [1, 2, 3]) {
    if (order === "before" || old > 1) await cluster.join();
    await cluster.poll(async () => {
      const facts = await factsOf(cluster);
      const gone = facts.state.bricks[old - 1];
      if (gone?.status === "down" && rebuildObstacle(facts, gone) === null) {
        await cluster.submit({ type: "brickFailed", number: gone.number });
      }
      const rules = { unguarded: [], allowsOneCopy: false };
      const obstacles = drainObstacles(facts, cluster.machines.of(old)!, rules);
      for (const reason of obstacles) reasons.add(reason);
      return obstacles.length === 0;
    });
    await cluster.takeDown(old);
    await cluster.disk.verify({ through: old + 1 });
    await cluster.disk.scatter({ through: old + 1 });
  }
  await cluster.disk.verify({ through: 5 });
  assert.ok(reasons.has("the data of brick 2 are not rebuilt yet"), [...reasons].join("\n"));
}
