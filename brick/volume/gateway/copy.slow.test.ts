import assert from "node:assert/strict";
import { test } from "node:test";
import { readAt, scribble, until } from "../../../test/testing/volume/copy-scene.ts";
import { fakeShards } from "../../../test/testing/volume/fake-cluster.ts";
import { type Bench, makeBench, makeCluster } from "../../../test/testing/volume/gateway-bench.ts";
import { fillWith } from "../../../test/testing/volume/sector-model.ts";
import { chunkKey } from "../../chunk/key.ts";
import { shardOf } from "../../cluster/cluster-state.ts";
import { newUnit, reservationType } from "../../logical-unit/unit-record.ts";
import { GiB, grainBytes, MiB, sectorBytes } from "../../sizes.ts";
import { copyBytesMax } from "../limits.ts";
import { type VolumeDone, VolumeTask } from "../volume.ts";
import { renewalsMax } from "./gateway-writes.ts";

const noCache = { chunkCacheBytes: 0, mapCacheGrainsMax: 50, mapCacheCellsMax: 600 };
const otherUuid = "e".repeat(32);

function own({ cluster }: Bench, offsetBytes: number) {
  return { uuid: cluster.volume.uuid, offsetBytes };
}

function codeOf(result: VolumeDone): string {
  return result.ok ? "ok" : result.fault.code;
}

/** Adds a second volume, which is attached to another brick, or to none if `epoch` is null. */
function withOther(bench: Bench, epoch: number | null): Bench {
  const { cluster } = bench;
  const other = {
    ...cluster.volume,
    name: "other",
    uuid: otherUuid,
    branch: 9,
    family: 9,
    shards: fakeShards(9, cluster.shards.length),
  };
  cluster.setState({
    volumes: { ...cluster.state.volumes, other },
    attachments: epoch === null ? {} : { [otherUuid]: { brick: 2, boot: 1, epoch } },
  });
  return makeBench(cluster, noCache, epoch ?? 0, 2, "other");
}

test("a copy equals its source, moves no data, and is unaffected by later source writes", async () => {
  const bench = makeBench(makeCluster(1), noCache);
  const { gateway, cluster, stats } = bench;
  const model = Buffer.alloc(20 * grainBytes);
  // Choose a source range that spans two map shards.
  const from = 1020 * grainBytes;
  await scribble(bench, from, model);
  const puts = () => [...cluster.bricks.values()].reduce((sum, brick) => sum + brick.puts, 0);
  const before = puts();
  const inline = stats.piecesInline;
  for (const [at, shift] of [
    [0, 0],
    [3000 * grainBytes, 0],
    [5000 * grainBytes, 5],
    [1050 * grainBytes, 127],
  ] as const) {
    const to = at + shift * sectorBytes;
    const copied = gateway.copyFrom(own(bench, from), to, model.length);
    assert.deepEqual(await until(bench, copied), { ok: true });
    assert.ok((await readAt(bench, to, model.length)).equals(model));
    gateway.attached.map.clear();
    assert.ok((await readAt(bench, to, model.length)).equals(model));
  }
  assert.deepEqual([puts(), stats.piecesInline], [before, inline]);
  assert.ok(stats.piecesReferenced > 0 && stats.copies === 4);
  await until(bench, gateway.write(from, [fillWith(7, 20 * 128)]));
  assert.ok((await readAt(bench, 0, model.length)).equals(model));
  assert.deepEqual(cluster.violations, []);
  assert.equal(gateway.attached.ranges.heldCount, 0);
});

/** Compacts a grain into one chunk, and deletes its old chunks from every brick. */
function compact({ cluster }: Bench, grain: number): void {
  const { branch } = cluster.volume;
  const sectors = cluster.shards[shardOf(cluster.volume, grain)]!.grains.get(`${branch}/${grain}`)!;
  const chunks = [...cluster.bricks.values()].map((brick) => brick.chunks);
  const bytesOfKey = (key: Buffer) =>
    chunks.map((kept) => kept.get(key.toString("hex"))).find((bytes) => bytes !== undefined)!;
  const whole = Buffer.concat(
    sectors.map((sector) => {
      const at = sector!.chunkSector * sectorBytes;
      return bytesOfKey(sector!.key).subarray(at, at + sectorBytes);
    }),
  );
  const key = chunkKey(whole);
  for (const sector of sectors) {
    for (const kept of chunks) kept.delete(sector!.key.toString("hex"));
  }
  const holders = [1, 2];
  for (const holder of holders) cluster.brick(holder).chunks.set(key.toString("hex"), whole);
  for (const at of sectors.keys()) {
    sectors[at] = { key, holders, keyDomain: undefined, chunkSector: at, chunkSectors: 128 };
  }
}

test("a copy repeats its look-up if a source chunk was rewritten and collected meanwhile", async () => {
  const bench = makeBench(makeCluster(11), noCache);
  const { gateway, cluster } = bench;
  const model = Buffer.concat([1, 2, 3, 4].map((seed) => fillWith(seed, 32)));
  for (const at of [0, 1, 2, 3]) {
    const offsetBytes = at * 32 * sectorBytes;
    const bytes = model.subarray(offsetBytes, offsetBytes + 32 * sectorBytes);
    assert.deepEqual(await until(bench, gateway.write(offsetBytes, [bytes])), { ok: true });
  }
  cluster.heldLookups = [];
  const copied = gateway.copyFrom(own(bench, 0), 64 * MiB + sectorBytes, grainBytes);
  await cluster.time.run(50);
  compact(bench, 0);
  const held = cluster.heldLookups;
  cluster.heldLookups = null;
  for (const release of held) release();
  assert.deepEqual(await until(bench, copied), { ok: true });
  assert.ok((await readAt(bench, 64 * MiB + sectorBytes, grainBytes)).equals(model));
  assert.deepEqual(cluster.violations, []);
  assert.equal(gateway.attached.ranges.heldCount, 0);
});

test("an overlapping copy of lost data reports the loss", async () => {
  const bench = makeBench(makeCluster(12), noCache);
  const { gateway, cluster } = bench;
  assert.deepEqual(await until(bench, gateway.write(0, [fillWith(1, 128)])), { ok: true });
  for (const { chunks } of cluster.bricks.values()) chunks.clear();
  const { mapLookups } = cluster;
  const copied = gateway.copyFrom(own(bench, 0), sectorBytes, grainBytes);
  assert.equal(codeOf(await until(bench, copied)), "lost");
  assert.equal(cluster.mapLookups - mapLookups, 2, "the second look-up confirms it");
});

test("a copy whose source chunk is on no brick fails after a bounded number of look-ups", async () => {
  const bench = makeBench(makeCluster(13), noCache);
  const { gateway, cluster } = bench;
  assert.deepEqual(await until(bench, gateway.write(0, [fillWith(1, 128)])), { ok: true });
  for (const { chunks } of cluster.bricks.values()) chunks.clear();
  const { mapLookups } = cluster;
  const copied = gateway.copyFrom(own(bench, 0), 64 * MiB, grainBytes);
  assert.equal(codeOf(await until(bench, copied)), "lost");
  assert.equal(cluster.mapLookups - mapLookups, 2 + renewalsMax);
  await cluster.time.run(1000);
  assert.equal(gateway.attached.ranges.heldCount, 0);
});

test("a copy between overlapping ranges yields the old source data, in both directions", async () => {
  for (const shift of [-130, -128, -5, 5, 128, 131, 64 * 128 + 3]) {
    const bench = makeBench(makeCluster(2), noCache);
    const { gateway } = bench;
    const from = 1000 * grainBytes + 700 * sectorBytes;
    const length = 70 * grainBytes;
    const model = Buffer.alloc(length);
    await scribble(bench, from, model);
    const to = from + shift * sectorBytes;
    const copied = await until(bench, gateway.copyFrom(own(bench, from), to, length));
    assert.deepEqual(copied, { ok: true });
    assert.ok((await readAt(bench, to, length)).equals(model), `shift ${shift}`);
  }
});

test("a copy of an empty range unmaps the target, and logs only what changes", async () => {
  const bench = makeBench(makeCluster(3), noCache);
  const { gateway, cluster } = bench;
  await until(bench, gateway.write(5 * MiB, [fillWith(1, 8)]));
  const writes = cluster.mapWrites;
  const copied = gateway.copyFrom(own(bench, 512 * MiB), 0, 64 * MiB);
  assert.deepEqual(await until(bench, copied), { ok: true });
  assert.ok((await readAt(bench, 5 * MiB, 4096)).equals(Buffer.alloc(4096)));
  assert.ok(cluster.mapWrites - writes <= 16, `${cluster.mapWrites - writes} map operations`);
});

for (const epoch of [null, 5]) {
  test(`a copy reads from ${epoch === null ? "an unattached" : "a remote"} volume`, async () => {
    const bench = makeBench(makeCluster(4), noCache, 3);
    const other = withOther(bench, epoch);
    const model = Buffer.alloc(9 * grainBytes);
    await scribble(other, 3 * sectorBytes, model);
    const source = { uuid: otherUuid, offsetBytes: 3 * sectorBytes };
    const copied = bench.gateway.copyFrom(source, 2 * grainBytes, model.length);
    assert.deepEqual(await until(bench, copied), { ok: true });
    assert.ok((await readAt(bench, 2 * grainBytes, model.length)).equals(model));
    assert.ok((await readAt(other, 3 * sectorBytes, model.length)).equals(model));
    assert.deepEqual(bench.cluster.violations, []);
  });
}

test("a copy looks up its source under the new attachment after the source moves", async () => {
  const bench = makeBench(makeCluster(5), noCache, 3);
  const { cluster } = bench;
  const other = withOther(bench, 5);
  await until(other, other.gateway.write(0, [fillWith(1, 8)]));
  // Another gateway has fenced the shard, and this brick has not heard of it.
  const heir = makeBench(cluster, noCache, 6, 3, "other");
  await until(heir, heir.gateway.write(0, [fillWith(2, 8)]));
  const copied = bench.gateway.copyFrom({ uuid: otherUuid, offsetBytes: 0 }, 0, 4096);
  await cluster.time.run(200);
  assert.equal(bench.stats.copies, 0);
  cluster.setState({ attachments: { [otherUuid]: { brick: 3, boot: 1, epoch: 6 } } });
  assert.deepEqual(await until(bench, copied), { ok: true });
  assert.ok((await readAt(bench, 0, 4096)).equals(fillWith(2, 8)));
});

test("a copy within a volume is serialized with writes to its source and target", async () => {
  const bench = makeBench(makeCluster(6), noCache);
  const { gateway, cluster } = bench;
  const length = 4 * grainBytes;
  await until(bench, gateway.write(0, [fillWith(1, 4 * 128)]));
  cluster.heldLookups = [];
  const copied = gateway.copyFrom(own(bench, 0), 64 * MiB, length);
  const source = gateway.write(0, [fillWith(2, 4 * 128)]);
  const target = gateway.write(64 * MiB, [fillWith(3, 8)]);
  const back = gateway.copyFrom(own(bench, 64 * MiB), 0, length);
  await cluster.time.run(50);
  const held = cluster.heldLookups;
  cluster.heldLookups = null;
  for (const release of held) release();
  for (const result of await until(bench, Promise.all([copied, source, target, back]))) {
    assert.deepEqual(result, { ok: true });
  }
  const expected = Buffer.concat([fillWith(3, 8), fillWith(1, 4 * 128 - 8)]);
  assert.ok((await readAt(bench, 64 * MiB, length)).equals(expected));
  assert.ok((await readAt(bench, 0, length)).equals(expected));
  assert.equal(gateway.attached.ranges.heldCount, 0);
});

test("cancelling a copy ends it and releases its locks", async () => {
  const bench = makeBench(makeCluster(7), { ...noCache, piecesInFlightMax: 4 });
  const { gateway, cluster } = bench;
  await until(bench, gateway.write(0, [fillWith(1, 200 * 128)]));
  const task = new VolumeTask();
  const copied = gateway.copyFrom(own(bench, 0), 512 * MiB, 200 * grainBytes, { task });
  await cluster.time.run(20);
  task.cancel();
  assert.deepEqual(await until(bench, copied), { ok: false, fault: { code: "cancelled" } });
  assert.equal(gateway.attached.ranges.heldCount, 0);
  assert.equal(gateway.attached.commands.count, 0);
});

test("a copy obeys the reservations on both its source and its target", async () => {
  const bench = makeBench(makeCluster(8), noCache, 3);
  const other = withOther(bench, 5);
  const { cluster, gateway } = bench;
  await until(other, other.gateway.write(0, [fillWith(1, 8)]));
  const holder = { initiatorPort: "iqn.2026-11.example:a,i,0x00023d000001", targetPort: 1 };
  const stranger = { ...holder, targetPort: 2 };
  const held = { type: reservationType.exclusiveAccess, holder };
  const registrations = [{ nexus: holder, key: "0000000000000001" }];
  const unit = {
    ...newUnit,
    version: 1,
    reservations: { ...newUnit.reservations, registrations, held },
  };
  const source = { uuid: otherUuid, offsetBytes: 0 };
  const copy = async (nexus: typeof holder) =>
    codeOf(
      await until(
        bench,
        gateway.copyFrom(source, 0, 4096, { task: new VolumeTask(nexus, unit.noticeNext) }),
      ),
    );
  for (const uuid of [otherUuid, cluster.volume.uuid]) {
    cluster.setState({ units: { [uuid]: unit } });
    assert.equal(await copy(stranger), "reservation_conflict");
    assert.equal(await copy(holder), "ok");
  }
});

test("copies that are too long, out of range or from no volume are refused", async () => {
  const bench = makeBench(makeCluster(9, { sizeBytes: 2 * GiB }), noCache);
  const { gateway } = bench;
  const copy = async (uuid: string, from: number, to: number, length: number) =>
    codeOf(await until(bench, gateway.copyFrom({ uuid, offsetBytes: from }, to, length)));
  const { uuid } = bench.cluster.volume;
  assert.equal(await copy(uuid, 0, 1 * GiB, copyBytesMax), "ok");
  assert.equal(await copy(uuid, 0, 0, copyBytesMax + 512), "unavailable");
  assert.equal(await copy(uuid, 2 * GiB, 0, 512), "out_of_range");
  assert.equal(await copy(uuid, 0, 2 * GiB, 512), "out_of_range");
  assert.equal(await copy(uuid, 100, 0, 512), "out_of_range");
  assert.equal(await copy(otherUuid, 0, 0, 512), "deleted");
});
