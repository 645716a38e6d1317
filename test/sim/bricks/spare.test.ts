import assert from "node:assert/strict";
import { test } from "node:test";
import { grainBytes } from "../../../brick/sizes.ts";
import type { SimClusterOptions } from "../sim-cluster.ts";
import { copiesOf, startWithData } from "../testing/replication.ts";
import { untilProblems } from "../testing/status.ts";

/** A spare takes the writes that would otherwise depend on one brick or one machine. */

async function startWithSpare(options: SimClusterOptions) {
  const cluster = await startWithData(options);
  const spare = await cluster.join({ spare: true });
  await cluster.until(() => cluster.state.bricks[spare]!.voter || spare > 3);
  await cluster.run(2000);
  assert.ok(cluster.state.bricks[spare]!.spare);
  return { cluster, spare };
}

test("with two machines and a spare, a write has two copies while one machine is down", async () => {
  const { cluster, spare } = await startWithSpare({ bricks: 2 });
  cluster.crash(2);
  await cluster.disk.writeText(1, 1, "large", grainBytes);
  await cluster.disk.writeText(1, 2, "small");
  for (const grain of [1, 2]) assert.deepEqual(copiesOf(cluster, grain).sort(), [1, spare]);
  await cluster.bringBack(2);
  await untilProblems(cluster, 1, []);
  assert.equal(cluster.copiedBytes, 0, "the reboot copies nothing");
  await cluster.takeDown(1);
  await cluster.disk.verify({ through: 2, retry: true });
});

test("a spare is used once all other bricks that run are on one machine, and no sooner", async () => {
  const { cluster, spare } = await startWithSpare({ bricks: 4, machines: [..."aabb"] });
  await cluster.takeDown(4);
  assert.ok(cluster.state.bricks[spare]!.spare);
  await cluster.takeDown(3);
  await cluster.disk.writeText(1, 1, "large", grainBytes);
  assert.ok(copiesOf(cluster, 1).includes(spare));
});
