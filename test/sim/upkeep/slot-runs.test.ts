import assert from "node:assert/strict";
import { test } from "node:test";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { releaseTest } from "../../tiers/run-size.ts";
import { blockBytes } from "../engine/ballast.ts";
import { startSmall } from "../testing/filling-host.ts";
import { extentsOf } from "../testing/replication.ts";

test("two bricks need at most 2 disk reads for a MiB that was overwritten whole", () =>
  overwriteAndScan(2, 64, 42));

// Smaller bricks are short of space at two thirds, and take each MiB in parts (`StoreWindow`).
releaseTest("three bricks need at most 2 disk reads for a MiB that was overwritten whole", () =>
  overwriteAndScan(3, 192, 192),
);

async function overwriteAndScan(bricks: number, brickMiB: number, mebibytes: number) {
  const { cluster, host } = await startSmall({
    bricks,
    capacityBytes: brickMiB * MiB,
    shardCount: 1,
  });
  const count = MiB / blockBytes;
  await host.append(mebibytes * count);
  const overwrite = async (lane: number) => {
    for (let left = Math.max(30, (2 / 3) * mebibytes); left > 0; left -= 1) {
      const first = (3 * cluster.world.prng.between(0, mebibytes / 3 - 1) + lane) * count;
      assert.equal(await host.write({ first, count }), "good");
    }
  };
  await host.complete(Promise.all([0, 1, 2].map(overwrite)));
  const keys = extentsOf(cluster).map(({ key }) => key);
  assert.equal(keys.length * grainBytes, mebibytes * MiB);
  let reads = 0;
  for (const brick of cluster.nodes.keys()) {
    cluster.world.machine(brick).disk.fault = (call, path) => {
      if (call === "read" && path.startsWith("log/")) reads += 1;
      return null;
    };
  }
  await host.verify();
  assert.ok(reads >= mebibytes && reads <= 2 * mebibytes, `${reads / mebibytes} reads a MiB`);
  if (bricks > cluster.options.copies) return;
  // Each brick has all chunks, and the scan has asked only one of them.
  for (const [brick, { store }] of cluster.nodes) {
    reads = 0;
    for (let at = 0; at < keys.length; at += 16)
      await host.complete(store.chunks.readMany(keys.slice(at, at + 16)));
    assert.ok(reads >= mebibytes && reads <= 2 * mebibytes, `${reads} reads at brick ${brick}`);
  }
}
