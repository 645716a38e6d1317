import assert from "node:assert/strict";
import { test } from "node:test";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { blockBytes } from "../engine/ballast.ts";
import { startSmall } from "../testing/filling-host.ts";
import { extentsOf } from "../testing/replication.ts";

test("a volume that is overwritten in blocks of 1 MiB needs at most 2 disk reads for each", async () => {
  const { cluster, host } = await startSmall({ bricks: 2, shardCount: 1 });
  const [mebibytes, count] = [42, MiB / blockBytes];
  await host.append(mebibytes * count);
  const overwrite = async (lane: number) => {
    for (let left = 30; left > 0; left -= 1) {
      const first = (3 * cluster.world.prng.between(0, mebibytes / 3 - 1) + lane) * count;
      assert.equal(await host.write({ first, count }), "good");
    }
  };
  await host.complete(Promise.all([0, 1, 2].map(overwrite)));
  const keys = extentsOf(cluster).map(({ key }) => key);
  assert.equal(keys.length * grainBytes, mebibytes * MiB);
  for (const [brick, { store }] of cluster.nodes) {
    let reads = 0;
    cluster.world.machine(brick).disk.fault = (call, path) => {
      if (call === "read" && path.startsWith("log/")) reads += 1;
      return null;
    };
    for (let at = 0; at < keys.length; at += 16)
      await host.complete(store.chunks.readMany(keys.slice(at, at + 16)));
    assert.ok(reads >= mebibytes && reads <= 2 * mebibytes, `${reads} reads at brick ${brick}`);
  }
});
