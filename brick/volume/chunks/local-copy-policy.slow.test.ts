import assert from "node:assert/strict";
import { test } from "node:test";
import type { FakeCluster } from "../../../test/testing/volume/fake-cluster.ts";
import {
  makeBench,
  makeCluster,
  uncached,
  write,
} from "../../../test/testing/volume/gateway-bench.ts";
import { noPressure } from "../../cluster/space/brick-space.ts";
import { Prng } from "../../platform/prng.ts";
import { KiB, MiB } from "../../sizes.ts";
import { LocalCopyPolicy } from "./local-copy-policy.ts";

const chunkCount = 256;
const content = new Prng(5).fill(Buffer.alloc(chunkCount * 64 * KiB));

/** Writes all of `content` through a gateway on that brick, 1 MiB at a time. */
async function writeAll(cluster: FakeCluster, brick: number, epoch = 1): Promise<void> {
  const bench = makeBench(cluster, uncached, epoch, brick);
  for (let at = 0; at < content.length; at += MiB) {
    assert.deepEqual(await write(bench, at, content.subarray(at, at + MiB)), { ok: true });
  }
}

function chunksOf(cluster: FakeCluster): number[] {
  return [1, 2, 3, 4].map((brick) => cluster.brick(brick).chunks.size);
}

test("the gateway's brick keeps a copy of each chunk, and the other copies are spread", async () => {
  const cluster = makeCluster(50);
  await writeAll(cluster, 2);
  const [first, own, ...others] = chunksOf(cluster);
  assert.equal(own, chunkCount);
  for (const count of [first!, ...others]) assert.ok(count > 50 && count < 120, `${count} chunks`);
});

test("a brick that is fuller than others takes fewer copies, even from its own gateway", async () => {
  const cluster = makeCluster(51);
  const { state } = cluster;
  const own = state.bricks["2"]!;
  const usedBytes = 0.6 * own.capacityBytes;
  cluster.setState({ bricks: { ...state.bricks, "2": { ...own, usedBytes } } });
  await writeAll(cluster, 2);
  const counts = chunksOf(cluster);
  // The brick has 0.4 of the 3.4 units of free space, so it gets 2 * 0.4 / 3.4 of the chunks.
  const expected = chunkCount * (0.8 / 3.4);
  assert.ok(Math.abs(counts[1]! - expected) < 25, counts.join());
});

test("a brick that is short of space takes only its share of its own gateway's chunks", async () => {
  const cluster = makeCluster(53);
  cluster.setBrick(2, { pressure: { ...noPressure, short: true } });
  await writeAll(cluster, 2);
  assert.ok(chunksOf(cluster)[1]! < 0.75 * chunkCount, chunksOf(cluster).join());
});

test("gateways that write identical data do not each keep a local copy", async () => {
  const cluster = makeCluster(52);
  for (const brick of [1, 2, 3, 4]) await writeAll(cluster, brick, brick);
  const copies = chunksOf(cluster).reduce((sum, count) => sum + count, 0);
  // Expect two copies placed by key, the first gateway's local copy, and a few extra ones made
  // before the other gateways noticed the duplicates.
  assert.ok(copies < 3.3 * chunkCount, `${copies} copies of ${chunkCount} chunks`);
});

test("local copies are skipped while too many bytes are in flight to the local brick", () => {
  const policy = new LocalCopyPolicy();
  policy.putSent(7 * MiB);
  assert.equal(policy.isWanted, true);
  policy.putSent(2 * MiB);
  assert.equal(policy.isWanted, false);
  policy.putAnswered(7 * MiB);
  assert.equal(policy.isWanted, true);
});
