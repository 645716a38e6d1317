import assert from "node:assert/strict";
import { test } from "node:test";
import { chunkKey } from "../../../brick/chunk/key.ts";
import { decodeChunkMark } from "../../../brick/chunk/mark-messages.ts";
import { grainBytes, KiB } from "../../../brick/sizes.ts";
import { messageType } from "../../formats/message-table.ts";
import { type SimCluster, volumeName } from "../sim-cluster.ts";
import { isReady, isWorkOver, writeUntil } from "../testing/busy-host.ts";
import { dataBytes, grainCount, passEpochs, startForCodes } from "../testing/codes.ts";
import { bricksWith } from "../testing/replication.ts";

/** A map record needs the copies that its own readers want: no more, and no fewer. */

const clone = "POST /v1/volumes/{name}/clone";

function storedCopies(cluster: SimCluster, data: Buffer): number {
  return bricksWith(cluster, chunkKey(data)).length;
}

for (const protection of [{ copies: 3 }, { code: "2+2" }] as const) {
  test(`work ends while the source of a clone with ${Object.keys(protection)} is written`, async () => {
    const cluster = await startForCodes();
    const { disk } = cluster;
    await cluster.api(clone, { name: volumeName, as: "wide", ...protection });
    const wide = disk.expectIn("wide");
    await cluster.api("POST /v1/bricks/{number}/drain", { number: 5 });
    await writeUntil(cluster, disk, () => isWorkOver(cluster));
    const { copiedBytes } = cluster;
    for (let grain = 0; grain < grainCount; grain += 1) {
      await disk.write(grain * grainBytes, grainBytes);
      assert.ok(isReady(cluster));
      await cluster.run(300);
    }
    assert.equal(cluster.copiedBytes, copiedBytes);
    await wide.verify();
  });
}

test("a chunk keeps a clone's copies, whichever other records name it", async () => {
  const cluster = await startForCodes({ bricks: 4, shardCount: 2 });
  const { disk } = cluster;
  const name = volumeName;
  await cluster.snapshot("early");
  const onlyEarly = disk.expected(0, grainBytes);
  await disk.write(0, grainBytes);
  await cluster.api(clone, { name, as: "wide", copies: 3 });
  const wide = disk.expectIn("wide");
  await cluster.poll(() => isWorkOver(cluster));
  // Records that want two copies share the clone's chunks, in this shard and in the other one.
  const later = await disk.write(grainBytes, grainBytes);
  await disk.write(2 * grainBytes, 4 * KiB);
  for (const grain of [100, 1100]) {
    await disk.write(grain * grainBytes, disk.expected(3 * grainBytes, grainBytes));
    const source = { uuid: disk.record.uuid, offsetBytes: 4 * grainBytes };
    const copy = (await disk.open()).copyFrom(source, (grain + 1) * grainBytes, grainBytes);
    assert.ok((await cluster.world.complete(copy)).ok);
  }
  const check = async () => {
    await passEpochs(cluster, 5);
    for (const data of wide.grains.values()) assert.ok(storedCopies(cluster, data) >= 3);
    assert.deepEqual([storedCopies(cluster, onlyEarly), storedCopies(cluster, later)], [2, 2]);
    assert.equal(cluster.copiedBytes, dataBytes, "no copy was dropped and made again");
  };
  await check();
  await cluster.api("POST /v1/volumes/{name}/rollback", { name, snapshot: "early", force: true });
  await check();
  await wide.verify();
});

test("EXTENDED COPY from a volume with fewer copies answers with all of the target's", async () => {
  const cluster = await startForCodes({ bricks: 3 });
  const wide = await cluster.volume("wide", { copies: 3 });
  await cluster.poll(() => isReady(cluster));
  for (const data of cluster.disk.grains.values()) assert.equal(storedCopies(cluster, data), 2);
  cluster.world.network.filter = (_from, _to, { type, reply, body }) => {
    const marks =
      type === messageType.chunkMark && !reply
        ? decodeChunkMark(Buffer.concat(body as Buffer[]))
        : null;
    assert.notEqual(marks?.source, "other", "the copy tries to refer to its source's chunks");
    return true;
  };
  const source = { uuid: cluster.disk.record.uuid, offsetBytes: 0 };
  assert.ok((await cluster.world.complete((await wide.open()).copyFrom(source, 0, dataBytes))).ok);
  for (const data of cluster.disk.grains.values()) assert.equal(storedCopies(cluster, data), 3);
  assert.ok(isReady(cluster));
});
