import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../brick/platform/prng.ts";
import { SimCluster } from "../sim-cluster.ts";
import { FaultAtlas } from "./fault-atlas.ts";

test("no brick may be damaged or lost until a lost voter has been replaced", async () => {
  const cluster = await SimCluster.start({ bricks: 4, shardCount: 1 });
  const atlas = new FaultAtlas(cluster);
  const prng = new Prng(1);
  await cluster.until(() => atlas.mayLose(prng) !== null);
  // This brick holds no data and no map, so only its vote is missing.
  const lost = [1, 2, 3].find((brick) => !cluster.state.shards[0]!.members.includes(brick))!;
  cluster.dismiss(lost);
  assert.equal(atlas.mayDamage(prng), null);
  assert.equal(atlas.mayLose(prng), null);
  await cluster.until(() => cluster.isDown(lost));
  assert.equal(atlas.mayDamage(prng), null);
  await cluster.submit({ type: "brickFailed", number: lost });
  await cluster.until(() => atlas.mayDamage(prng) !== null);
});
