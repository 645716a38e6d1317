import assert from "node:assert/strict";
import { test } from "node:test";
import { begin, verify } from "../../test/testing/map/map-cluster-writes.ts";

test("a cold primary refuses a fenced gateway's change without reading its grains", async (t) => {
  const { cluster, expected } = await begin(41, 2);
  const { queries } = cluster.nodes.get(1)!.map.log;
  queries.mayBlock = () => false;
  const read = t.mock.method(queries, "read");
  cluster.epoch -= 1;
  assert.equal((await cluster.unmapRun(0, 16)).status, "fenced");
  assert.equal(read.mock.callCount(), 0);
  cluster.epoch += 1;
  await verify(cluster, expected);
  assert.ok(read.mock.callCount() > 0);
});
