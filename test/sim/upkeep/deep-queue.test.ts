import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../../brick/sizes.ts";
import { blockBytes } from "../engine/ballast.ts";
import { startSmall } from "../testing/filling-host.ts";

test("no overwrite fails although a host has more in flight than the bricks have free", async () => {
  const { cluster, host } = await startSmall({ capacityBytes: 16 * MiB, shardCount: 1 });
  await host.append((14.25 * MiB) / blockBytes);
  assert.ok(cluster.sum(({ store }) => store.space().freeBytes) < 8 * MiB);
  const count = MiB / 4 / blockBytes;
  const overwrite = async (_: unknown, at: number) => {
    for (let round = 0; round < 3; round += 1) await host.write({ first: at * count, count });
  };
  await host.complete(Promise.all(Array.from({ length: 32 }, overwrite)));
  assert.deepEqual([...host.outcomes.keys()], ["good"]);
  await host.verify(host.name, host.content().subarray(0, host.filledCount));
});
