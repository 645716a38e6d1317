import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeChunkPut } from "../../../brick/chunk/chunk-messages.ts";
import { decodeChunkPuts } from "../../../brick/chunk/puts-messages.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { messageType } from "../../formats/message-table.ts";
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

test("a gateway stores only a few chunks at a time while a brick is short of space", async () => {
  const { cluster, host } = await startSmall({ capacityBytes: 16 * MiB, shardCount: 1 });
  const count = MiB / blockBytes;
  await host.append(count);
  const { gc } = cluster.node(3);
  const report = { ...gc.pressure(), short: true };
  gc.pressure = () => report;
  await cluster.until(() =>
    cluster.bricks.every((brick) => cluster.node(brick).control.state().bricks[3]!.pressure?.short),
  );
  // No chunk arrives, so all that were sent are in flight together.
  const sentGrains = new Set<number>();
  cluster.world.network.filter = (_from, _to, { type, reply, body }) => {
    if (reply || (type !== messageType.chunkPut && type !== messageType.chunkPuts)) return true;
    const puts = type === messageType.chunkPut ? [decodeChunkPut(body)!] : decodeChunkPuts(body)!;
    for (const { origin } of puts) sentGrains.add(origin.grain);
    return false;
  };
  const written = host.write({ first: 0, count });
  await cluster.until(() => sentGrains.size > 0);
  await cluster.run(500);
  const grainsMax = report.reserveBytes / 16 / grainBytes + 1;
  assert.ok(grainsMax < MiB / grainBytes, "the write is larger than the window");
  assert.ok(sentGrains.size <= grainsMax, `${sentGrains.size} chunks are in flight`);
  cluster.world.network.filter = null;
  assert.equal(await host.complete(written), "good");
  await host.verify(host.name, host.content().subarray(0, host.filledCount));
});
