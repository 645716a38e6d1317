import assert from "node:assert/strict";
import { test } from "node:test";
import { uint48Max } from "./table/map-table-keys.ts";
import { begin, verify } from "./testing/map-cluster-writes.ts";

test("a cold primary refuses a fenced gateway's change without reading its grains", async () => {
  const { cluster, expected } = await begin(41, 2);
  cluster.nodes.get(1)!.map.log.queries.mayBlock = () => false;
  cluster.epoch -= 1;
  // This range ends beyond the last possible key.
  assert.equal((await cluster.unmapRun(uint48Max - 15, 16)).status, "fenced");
  cluster.epoch += 1;
  await verify(cluster, expected);
});
