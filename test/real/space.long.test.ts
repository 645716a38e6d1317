import assert from "node:assert/strict";
import { after, test } from "node:test";
import { VerifiedLoad } from "../harness/load/verified-load-io.ts";
import { RealCluster, targetOf } from "../harness/real-cluster-io.ts";

/** Overwrites a small volume until more than the bricks' capacity has been written. */

const MiB = 1024 * 1024;
const capacityBytes = 512 * MiB;
/** The size of a log segment on a brick of this capacity. */
const segmentBytes = 4 * MiB;
const areaBytes = 64 * MiB;
const bricks = [1, 2, 3];
const cluster = new RealCluster({ capacity: "512MiB", volumes: ["disk0:64MiB"] });
after(() => cluster.dispose());

const sum = (name: string) => cluster.total(name, bricks);

test("overwrites never fill the bricks, and a destroyed volume's space is reclaimed", async () => {
  await cluster.start();
  for (const number of bricks) await cluster.waitHealthy(number);
  const load = new VerifiedLoad({
    portals: [cluster.portal(1)],
    target: targetOf("disk0"),
    areaBytes,
    depth: 4,
    seed: Number(process.env.SEED ?? 1),
    readShare: 0.2,
    sizesBytes: [4096, 16_384, 65_536, 262_144],
  });
  load.start();
  // Without garbage collection, this much would overfill every brick.
  const wanted = 1.5 * bricks.length * capacityBytes;
  const isEnough = async () => (await sum("endisk_log_written_bytes_total")) > wanted;
  await cluster.waitFor("more than the capacity is written", isEnough, { limitMs: 600_000 });
  const report = await load.stop();
  const shown = JSON.stringify(report, null, 2);
  assert.deepEqual(report.violations, [], shown);
  assert.deepEqual(report.refusals, {}, shown);
  assert.deepEqual(await load.verify(cluster.portal(2)), []);
  assert.ok((await sum("endisk_gc_recycled_segments_total")) > 10);

  const { space, chunks } = await cluster.status();
  assert.equal(space.usedBytes + space.freeBytes + space.reserveBytes, space.capacityBytes);
  assert.ok(space.usedBytes + space.reclaimableBytes >= chunks.bytes + chunks.overheadBytes);

  await cluster.endisk("volume", "delete", "disk0", "--now");
  const isBack = async () => {
    for (const number of bricks) {
      if ((await cluster.metric(number, "endisk_chunks")) > 0) return false;
      // Allow up to one segment of garbage, for the log segment that is still being written.
      if ((await cluster.metric(number, "endisk_reclaimable_bytes")) > segmentBytes) return false;
    }
    return true;
  };
  await cluster.waitFor("the space is back", isBack);
  // Reclaiming space copies nothing between bricks.
  assert.equal(await sum("endisk_repair_bytes_total"), 0);
  assert.equal(await sum("endisk_rebalance_bytes_total"), 0);
});
