import assert from "node:assert/strict";
import { test } from "node:test";
import { branch } from "../../map/testing/map-cluster.ts";
import { begin, writeAll } from "../../map/testing/map-cluster-writes.ts";
import { clone, cut } from "../../map/testing/map-snapshots.ts";
import { KiB } from "../../sizes.ts";
import { walkOn } from "../walk/testing/walk-on.ts";
import { VisibleSpace } from "./visible-space.ts";

test("a clone's size includes its origin's data, but not the origin's later writes", async () => {
  const { cluster, expected } = await begin(1);
  const { host, map } = cluster.nodes.get(1)!;
  const space = new VisibleSpace({
    host,
    replicas: () => map.replicas(),
    state: () => cluster.state(),
    walk: walkOn(cluster.nodes.get(1)!),
  });
  const knownNow = (of: number) => (space.addTo(map.mappedBytes()).get(of) ?? 0) / (4 * KiB);
  const dataIn = async (of: number) => {
    await cluster.world.runFor(61_000);
    return knownNow(of);
  };
  const before = await dataIn(branch);
  assert.equal(before, 20);
  await cut(cluster, 2);
  clone(cluster, 20, 2);
  assert.equal(knownNow(20), before, "a new clone seems empty until it is counted");
  assert.deepEqual(space.guessed(), [20]);
  assert.equal(await dataIn(20), before);
  assert.deepEqual(space.guessed(), []);
  // Further writes to the original volume must not change the clone's size.
  await writeAll(cluster, expected, 0, 30, 2000);
  assert.equal(await dataIn(20), before);
  assert.equal(await dataIn(branch), 30);
});
