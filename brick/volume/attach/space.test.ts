import assert from "node:assert/strict";
import { test } from "node:test";
import { makeCluster } from "../../../test/testing/volume/gateway-bench.ts";
import { spaceOf } from "./space.ts";

test("a failure domain that must hold a copy of every chunk limits the free space", () => {
  const cluster = makeCluster(1);
  const { capacityBytes } = cluster.state.bricks["1"]!;
  const freeWith = (copies: number) =>
    spaceOf(cluster.state, { ...cluster.volume, copies }, 0).freeBytes / capacityBytes;
  for (const brick of [2, 3]) cluster.setBrick(brick, { domain: "two disks" });
  assert.deepEqual([freeWith(2), freeWith(3)], [2, 1]);
  // Brick 1 is the only brick outside this failure domain. Once it is full, both copies go here.
  cluster.setBrick(4, { domain: "two disks" });
  assert.equal(Math.round(1000 * freeWith(2)), 2000);
});

test("of three failure domains, the largest one's surplus is free only for single copies", () => {
  const cluster = makeCluster(1);
  const { capacityBytes } = cluster.state.bricks["1"]!;
  const free = () =>
    [1, 2].map((copies) => spaceOf(cluster.state, { copies }, 0).freeBytes / capacityBytes);
  for (const brick of [1, 2]) cluster.setBrick(brick, { domain: "two disks" });
  cluster.setBrick(3, { full: true });
  assert.deepEqual(free(), [3, 1]);
  cluster.setBrick(4, { full: true });
  assert.deepEqual(free(), [2, 0]);
});

test("a cluster with fewer bricks than copies has free space", () => {
  const cluster = makeCluster(1);
  for (const brick of [2, 3, 4]) cluster.setBrick(brick, { status: "removed" });
  const { freeBytes } = spaceOf(cluster.state, { copies: 2 }, 0);
  assert.equal(freeBytes, cluster.state.bricks["1"]!.capacityBytes);
});

test("draining and full bricks add no free space, and failed ones leave the pool", () => {
  const cluster = makeCluster(1);
  const { capacityBytes } = cluster.state.bricks["1"]!;
  const space = () => spaceOf(cluster.state, cluster.volume, 5);
  cluster.setBrick(1, { usedBytes: capacityBytes / 2 });
  assert.deepEqual(space(), {
    usedBytes: 5,
    freeBytes: (3.5 / 2) * capacityBytes,
    poolUsedBytes: capacityBytes / 2,
    poolBytes: 4 * capacityBytes,
  });
  cluster.setBrick(2, { status: "draining", usedBytes: capacityBytes / 4 });
  cluster.setBrick(3, { full: true });
  assert.equal(space().freeBytes, capacityBytes / 2);
  cluster.setBrick(4, { status: "failed", reachable: false });
  assert.equal(space().freeBytes, 0);
  // A draining brick takes no data, so only what it still holds belongs to the pool.
  assert.equal(space().poolBytes, 2.25 * capacityBytes);
});
