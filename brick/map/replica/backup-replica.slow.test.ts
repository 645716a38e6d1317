import assert from "node:assert/strict";
import { test } from "node:test";
import { kindOf, replicaOf } from "../../../test/testing/map/map-cluster.ts";
import {
  begin,
  replaceSecond,
  verify,
  writeAll,
} from "../../../test/testing/map/map-cluster-writes.ts";
import { isComplete } from "./replica.ts";

/** Enough for four steps of the merge. */
const grainCount = 1600;
/** A pause between the steps, in which a host can write. */
const stepMs = 2000;

test("a large overlay is merged in few passes, with what hosts write behind the cursor", async (t) => {
  const { cluster, expected } = await begin(27);
  const { world } = cluster;
  world.network.filter = (_from, _to, message) => kindOf(message) !== "records";
  replaceSecond(cluster);
  await writeAll(cluster, expected, 0, grainCount, 2000);
  const replica = replicaOf(cluster, 3);
  const { wakeAfter } = replica.effects;
  t.mock.method(replica.effects, "wakeAfter", (shard: number) => wakeAfter(shard, stepMs));
  const scans = t.mock.method(replica.table, "scan").mock;
  const passCount = () =>
    scans.calls.filter(({ arguments: [kind, , , after] }) => kind === "overlay" && after === null)
      .length;

  world.network.filter = null;
  await world.runUntil(() => passCount() > 0);
  await writeAll(cluster, expected, 0, 10, 5000);
  assert.ok(!isComplete(replica), "the writes came during the merge");
  await cluster.complete(3);
  cluster.crash(1);
  cluster.view({ primary: 3, members: [3], chain: [] });
  await verify(cluster, expected);
  assert.equal(passCount(), 2);
});

test("a replica that leads a recovery merges all of its own large overlay", async () => {
  const { cluster, expected } = await begin(28);
  replaceSecond(cluster);
  cluster.world.network.filter = (_from, _to, message) => kindOf(message) !== "records";
  await writeAll(cluster, expected, 0, 10, 2000);
  const chain = [...cluster.shard.chain, cluster.shard];
  await cluster.start(2);
  cluster.view({ primary: 1, members: [1], candidates: [2], transfer: true, chain });
  await writeAll(cluster, expected, 0, grainCount, 3000);
  cluster.crash(1);
  assert.equal(await cluster.recover([2, 3], false), 2);
  await verify(cluster, expected);
});
