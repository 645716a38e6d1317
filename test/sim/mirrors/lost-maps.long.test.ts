import assert from "node:assert/strict";
import { test } from "node:test";
import { assertHas, beginAtLargeSite, grainOf, keptAt, loseMap } from "./testing/losses.ts";
import { name } from "./testing/mirror-scene.ts";

/** The primary loses a map shard while the link is cut. */

test("a secondary that hears late of a lost map keeps the common state, also across a power cut", async () => {
  const scene = await beginAtLargeSite("async");
  const { bern, oslo } = scene;
  scene.dials.isCut = true;
  await loseMap(bern);
  await bern.write("log", 0, grainOf("newer"));
  await bern.cluster.destroyVolume("data");
  scene.dials.isCut = false;
  await scene.until(() => scene.record(oslo)!.snapshot !== null);
  oslo.crash();
  await oslo.restart();
  await scene.untilInSync();
  assert.equal(keptAt(oslo).length, 1);
  for (const volume of ["data", "log"])
    assert.deepEqual(await oslo.readSnapshot(keptAt(oslo)[0]!.id, volume, [0]), grainOf("common"));
});

test("a secondary that takes over before it hears of a lost map sends the volume back", async () => {
  const scene = await beginAtLargeSite("async");
  const { bern, oslo } = scene;
  scene.dials.isCut = true;
  await loseMap(bern);
  await oslo.call("POST /v1/mirrors/{name}/failover", { name, force: true });
  scene.dials.isCut = false;
  await scene.until(() => scene.record(bern)!.role === "fenced");
  await scene.demote(bern);
  await scene.untilInSync(oslo);
  await assertHas(scene, bern, grainOf("common"));
});
