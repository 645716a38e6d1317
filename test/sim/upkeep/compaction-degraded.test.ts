import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../../brick/sizes.ts";
import { releaseTest } from "../../tiers/run-size.ts";
import { blockBytes } from "../engine/ballast.ts";
import { volumeName } from "../sim-cluster.ts";
import { startSmall } from "../testing/filling-host.ts";

/** Small overwrites of data that fit are never refused, even where compaction is hindered. */

test("overwrites go on while fewer bricks are up than the volume has copies", async () => {
  const { cluster, host } = await startSmall({ copies: 3 });
  await host.append(host.blocksFor(0.7));
  await cluster.takeDown(3);
  await host.overwrite(host.filledCount / 2, 4);
  await host.verify();
  await cluster.bringBack(3);
  await cluster.until(() => cluster.copiedBytes > 0);
  await cluster.run(30_000);
  await cluster.takeDown(1);
  await host.verify();
});

releaseTest("overwrites go on while the brick of a pinned copy is down", async () => {
  const { cluster, host } = await startSmall({
    bricks: 4,
    capacitiesBytes: [32 * MiB, 32 * MiB, 32 * MiB, 64 * MiB],
  });
  await cluster.api("POST /v1/volumes/{name}/pin", { name: volumeName, brick: 4 });
  await host.append((32 * MiB) / blockBytes);
  await cluster.takeDown(4);
  await host.overwrite(2 * host.filledCount, 8);
  await host.verify();
});

test("a grain keeps the copy on a brick that is down, unless hosts wait for space", async () => {
  const options = { copies: 3, rewriteOptions: { compactAfterMs: 1000 } };
  const { cluster, host } = await startSmall(options);
  await host.append(host.blocksFor(0.3));
  await cluster.takeDown(3);
  for (let first = 0; first < host.filledCount - 16; first += 16)
    assert.equal(await host.complete(host.write({ first, count: 7 })), "good");
  await cluster.run(10_000);
  assert.ok(cluster.sum(({ compactor }) => compactor.totals.debtBytes) > 16 * MiB);
  assert.equal(
    cluster.sum(({ compactor }) => compactor.counters.grains),
    0,
  );
});

test("no grain loses a copy while a volume forbids degraded writes", async () => {
  const { cluster, host } = await startSmall({ copies: 3, capacityBytes: 32 * MiB });
  const strict = { name: "strict", uuid: "5c".repeat(16), sizeBytes: MiB, copies: 3 };
  await cluster.submit({ type: "createVolume", ...strict, degradedWrites: false });
  await host.append(host.blocksFor(0.35));
  await cluster.takeDown(3);
  for (let first = 0; first < host.filledCount - 16; first += 16)
    void host.write({ first, count: 7 });
  await cluster.untilTrace("space.throttled");
  await cluster.run(5000);
  assert.equal(
    cluster.sum(({ compactor }) => compactor.counters.grains),
    0,
  );
});

releaseTest("overwrites go on if one of the bricks that each chunk needs is full", async () => {
  const capacitiesBytes = [256 * MiB, 256 * MiB, 64 * MiB];
  const { host } = await startSmall({ copies: 3, capacitiesBytes });
  await host.overfill();
  await host.overwrite(2000, 4);
  await host.verify();
});
