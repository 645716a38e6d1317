import assert from "node:assert/strict";
import { test } from "node:test";
import { readAt, scribble, until } from "../../../test/testing/volume/copy-scene.ts";
import type { FakeBrick } from "../../../test/testing/volume/fake-brick.ts";
import { fakeShards } from "../../../test/testing/volume/fake-cluster.ts";
import { makeBench, makeCluster } from "../../../test/testing/volume/gateway-bench.ts";
import { fillWith } from "../../../test/testing/volume/sector-model.ts";
import { grainBytes, sectorBytes } from "../../sizes.ts";

/** Tests EXTENDED COPY with encrypted volumes, where it must copy data, not share chunks. */

const noCache = { chunkCacheBytes: 0, mapCacheGrainsMax: 50, mapCacheCellsMax: 600 };
const otherUuid = "e".repeat(32);
const sealedBy = (keyDomain: number) => ({ keyDomain, keyCheck: "0".repeat(32) });

test("overlapping copies within an encrypted volume yield the old source data", async () => {
  for (const shift of [-130, -128, -5, 5, 128, 131, 64 * 128 + 3, 3000 * 128]) {
    const bench = makeBench(makeCluster(2, sealedBy(3)), noCache);
    const { gateway, cluster, stats } = bench;
    const from = 1000 * grainBytes + 700 * sectorBytes;
    const length = 70 * grainBytes;
    const model = Buffer.alloc(length);
    await scribble(bench, from, model);
    const to = from + shift * sectorBytes;
    const source = { uuid: cluster.volume.uuid, offsetBytes: from };
    const copied = await until(bench, gateway.copyFrom(source, to, length));
    assert.deepEqual(copied, { ok: true });
    assert.ok((await readAt(bench, to, length)).equals(model), `shift ${shift}`);
    gateway.attached.map.clear();
    assert.ok((await readAt(bench, to, length)).equals(model), `shift ${shift}, looked up`);
    assert.equal(stats.piecesReferenced, 0);
    assert.deepEqual(cluster.violations, []);
    assert.equal(gateway.attached.ranges.heldCount, 0);
  }
});

for (const [sourceKey, targetKey] of [
  [undefined, 3],
  [3, undefined],
  [3, 4],
]) {
  test(`a copy from a volume with key ${sourceKey} to one with key ${targetKey} matches`, async () => {
    const cluster = makeCluster(4, targetKey === undefined ? {} : sealedBy(targetKey));
    const bench = makeBench(cluster, noCache, 3);
    const { keyDomain: _domain, keyCheck: _check, ...plain } = cluster.volume;
    const key = sourceKey === undefined ? {} : sealedBy(sourceKey);
    const other = {
      ...plain,
      ...key,
      name: "other",
      uuid: otherUuid,
      branch: 9,
      family: 9,
      shards: fakeShards(9, cluster.shards.length),
    };
    cluster.setState({
      volumes: { ...cluster.state.volumes, other },
      attachments: { [otherUuid]: { brick: 2, boot: 1, epoch: 5 } },
    });
    const there = makeBench(cluster, noCache, 5, 2, "other");
    const model = Buffer.alloc(9 * grainBytes);
    await scribble(there, 3 * sectorBytes, model);
    await until(bench, bench.gateway.write(2 * grainBytes, [fillWith(5, 9 * 128)]));
    const source = { uuid: otherUuid, offsetBytes: 3 * sectorBytes };
    const copied = bench.gateway.copyFrom(source, 2 * grainBytes, model.length);
    assert.deepEqual(await until(bench, copied), { ok: true });
    assert.ok((await readAt(bench, 2 * grainBytes, model.length)).equals(model));
    assert.ok((await readAt(there, 3 * sectorBytes, model.length)).equals(model));
    assert.deepEqual(cluster.violations, []);
  });
}

test("a read fails if the stored data is not encrypted with the volume's key", async () => {
  const written = fillWith(9, 256);
  for (const [first, then] of [
    [undefined, 3],
    [3, undefined],
    [3, 4],
  ]) {
    const cluster = makeCluster(6, first === undefined ? {} : sealedBy(first));
    const before = makeBench(cluster, noCache, 1);
    await until(before, before.gateway.write(0, [written]));
    // Change the key under the existing map, which no control-plane command would do.
    const { keyDomain: _domain, keyCheck: _check, ...plain } = cluster.volume;
    const disk = { ...plain, ...(then !== undefined && sealedBy(then)) };
    cluster.setState({ volumes: { disk } });
    const after = makeBench(cluster, noCache, 2);
    const read = await until(after, after.gateway.read(0, written.length));
    assert.equal(read.ok ? "ok" : read.fault.code, "unavailable");
  }
});

test("a copy whose source is lost fails, and leaves the target as it was", async () => {
  const bench = makeBench(makeCluster(7, sealedBy(3)), noCache);
  const { gateway, cluster } = bench;
  const target = fillWith(8, 128);
  await until(bench, gateway.write(grainBytes, [target]));
  const others = [...cluster.bricks.values()].map((brick) => [brick, new Set(brick.chunks.keys())]);
  await until(bench, gateway.write(0, [fillWith(9, 128)]));
  for (const [brick, kept] of others as [FakeBrick, Set<string>][]) {
    for (const name of brick.chunks.keys()) if (!kept.has(name)) brick.chunks.delete(name);
  }
  const source = { uuid: cluster.volume.uuid, offsetBytes: 0 };
  const copied = await until(bench, gateway.copyFrom(source, grainBytes, grainBytes));
  assert.deepEqual(copied, { ok: false, fault: { code: "lost", offsetBytes: 0 } });
  assert.ok((await readAt(bench, grainBytes, grainBytes)).equals(target));
});
