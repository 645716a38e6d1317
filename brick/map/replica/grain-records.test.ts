import assert from "node:assert/strict";
import { test } from "node:test";
import { branch, replicaOf } from "../../../test/testing/map/map-cluster.ts";
import { begin } from "../../../test/testing/map/map-cluster-writes.ts";
import { isReleased, recordsOfGrain } from "./grain-records.ts";

test("other versions of a grain are searched for a chunk only if its record has changed", async () => {
  const { cluster } = await begin(1, 1);
  await cluster.fence(5, 2);
  await cluster.write(0, 8, 8, 1);
  const replica = replicaOf(cluster, 1);
  const { table, metadata } = replica;
  const [present, past] = recordsOfGrain(replica, branch, 0);
  const owner = 7;
  const extents = past!.value.extents.map((extent) => ({ ...extent, owner }));
  table.put("base", 0, metadata.incarnation, past!, { ...past!.value, extents });
  const { scannedCount } = table;
  assert.equal(isReleased(replica, past!, owner), false);
  assert.equal(table.scannedCount, scannedCount);
  assert.equal(isReleased(replica, present!, owner), false, "the snapshot has it");
  table.put("base", 0, metadata.incarnation, past!, null);
  assert.equal(isReleased(replica, past!, owner), true);
});
