import assert from "node:assert/strict";
import { test } from "node:test";
import { totalBytes } from "../../../brick/memory/parts.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { ownLevels } from "../../../brick/rpc/feature-level.ts";
import { type BrickNumber, grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import {
  chunkMakeMessage,
  sourceUnreadable,
} from "../../../brick/upkeep/rewrite/recipe-messages.ts";
import type { Volume } from "../../../brick/volume/volume.ts";
import { messageType } from "../../formats/message-table.ts";
import { releaseTest } from "../../tiers/run-size.ts";
import type { KnownDisk } from "../engine/known-disk.ts";
import { badCopies } from "../engine/listed-copies.ts";
import { SimCluster, type SimClusterOptions, volumeName } from "../sim-cluster.ts";
import { protect } from "../testing/codes.ts";
import { startSmall } from "../testing/filling-host.ts";
import { extentsOf } from "../testing/replication.ts";
import { untilProblems } from "../testing/status.ts";

/** The holders of a grain compact it themselves, so its data stay where they are. */

const grainCount = 16;
const dataBytes = grainCount * grainBytes;
const count = (cluster: SimCluster, name: "grains" | "failed") =>
  cluster.sum(({ compactor }) => compactor.counters[name]);
const storedBytes = (cluster: SimCluster) => cluster.sum(({ store }) => store.space().chunkBytes);
const mainChunks = (cluster: SimCluster) =>
  extentsOf(cluster).filter(({ firstSector }) => firstSector === 0);
const holdersOf = (cluster: SimCluster) =>
  mainChunks(cluster).map(({ holders }) => holders.toSorted());

async function start(options: SimClusterOptions = {}) {
  const rewriteOptions = { compactAfterMs: 4000 };
  const usual = { shardCount: 1, rewriteOptions, timing: { gcEveryMs: 600_000 } };
  const cluster = await SimCluster.start({ ...usual, memory: { chunkCacheBytes: 0 }, ...options });
  await cluster.disk.write(0, dataBytes);
  return cluster;
}

async function scatter(cluster: SimCluster, lengthBytes = 4 * KiB) {
  for (let grain = 0; grain < grainCount; grain += 1) {
    await cluster.disk.write(grain * grainBytes + 8 * KiB, lengthBytes);
  }
  assert.equal(count(cluster, "grains"), 0);
}

async function moveGateway(cluster: SimCluster, disk: KnownDisk, to: BrickNumber) {
  const { uuid } = disk.record;
  const { epoch: expectEpoch, brick: from } = cluster.state.attachments[uuid]!;
  if (from === to) return;
  const bootOf = (brick: BrickNumber) => ({
    brick,
    boot: cluster.node(brick).store.superblock.boot,
  });
  await cluster.submit({ type: "attach", uuid, ...bootOf(to), expectEpoch, by: bootOf(from) });
  await cluster.run(100);
}

/** Compacts all grains. Returns the bytes of chunks that went from one brick to another. */
async function compact(cluster: SimCluster) {
  const types = ["chunkGet", "chunkPut", "chunkPuts", "chunkMake"] as const;
  let bytes = 0;
  cluster.world.network.filter = (from, to, { type, body }) => {
    if (from !== to && types.some((it) => messageType[it] === type)) bytes += totalBytes(body);
    return true;
  };
  await cluster.until(() => count(cluster, "grains") === grainCount);
  cluster.world.network.filter = null;
  await cluster.disk.verifyRange(0, dataBytes);
  assert.deepEqual(badCopies(cluster), []);
  return bytes;
}

const volumes: Record<string, SimClusterOptions & { pin?: BrickNumber }> = {
  "a volume": {},
  "an encrypted volume": { encrypt: true },
  "a pinned volume": { pin: 3 },
  "a volume with three copies": { bricks: 5, copies: 3 },
  "a volume with one copy": { copies: 1 },
};
for (const [name, { pin, ...options }] of Object.entries(volumes)) {
  test(`the grains of ${name} are compacted where they lie`, async () => {
    const cluster = await start(options);
    if (pin !== undefined) {
      await cluster.api("POST /v1/volumes/{name}/pin", { name: volumeName, brick: pin });
      await cluster.disk.write(0, dataBytes);
    }
    await scatter(cluster);
    const before = holdersOf(cluster);
    const bytes = await compact(cluster);
    assert.deepEqual(holdersOf(cluster), before);
    assert.ok(bytes < dataBytes / 6, `only small writes and recipes travel, not ${bytes} bytes`);
  });
}

test("holders make plain copies from the fragments of a coded grain", async () => {
  const cluster = await start();
  await protect(cluster, { dataFragments: 2 });
  await scatter(cluster, 52 * KiB);
  // Only debt beyond the budget is compacted in a coded volume, so ask a holder directly.
  const [coded] = mainChunks(cluster);
  assert.equal(coded!.dataFragments, 2);
  const recipes = [{ owner: 2 ** 40, branch: coded!.branch, grain: 0, parts: [coded!] }];
  const request = { gcEpoch: cluster.state.gcEpoch, recipes };
  const reply = await cluster.world.complete(
    cluster.node(1).calls.request(2, chunkMakeMessage, request),
  );
  const made = await cluster.world.complete(
    cluster.node(2).store.chunks.read(reply!.results[0]!.key),
  );
  const read = await cluster.world.complete((await cluster.disk.open(1)).read(0, 8 * KiB));
  assert.ok(made.ok && read.ok && made.bytes.equals(Buffer.concat(read.buffers)));
});

test("at feature level 1, the primary assembles the chunks", async () => {
  const cluster = await start({ levelsOf: () => ({ ...ownLevels, newest: 1 }) });
  await scatter(cluster);
  assert.ok((await compact(cluster)) >= dataBytes);
});

test("at feature level 1, the copies of a rewrite that never gets its others count as garbage", async () => {
  const cluster = await start({ levelsOf: () => ({ ...ownLevels, newest: 1 }) });
  await scatter(cluster);
  const { primary } = cluster.shard();
  const unreleasedBytes = () => cluster.node(primary).store.counters.unreleasedBytes;
  assert.equal(unreleasedBytes(), 0);
  const puts: number[] = [messageType.chunkPut, messageType.chunkPuts];
  cluster.world.network.filter = (_from, to, { type, reply }) =>
    to === primary || reply || !puts.includes(type);
  await cluster.until(() => count(cluster, "failed") >= grainCount);
  await cluster.run(100);
  assert.equal(unreleasedBytes(), dataBytes);
});

test("a chunk whose length disagrees with the map is not copied", async () => {
  const cluster = await start();
  const [main] = mainChunks(cluster);
  const parts = [{ ...main!, sectorCount: 8, chunkSectors: 64 }];
  const recipes = [{ owner: 2 ** 40, branch: main!.branch, grain: 0, parts }];
  const request = { gcEpoch: cluster.state.gcEpoch, recipes };
  const reply = await cluster.world.complete(
    cluster.node(1).calls.request(2, chunkMakeMessage, request),
  );
  assert.equal(reply!.results[0]!.status, sourceUnreadable);
});

test("idle compaction brings a copy to the machine of a volume's new gateway", async () => {
  const cluster = await start({ bricks: 4 });
  await scatter(cluster);
  const gateway = cluster.otherThan(...holdersOf(cluster).flat());
  await moveGateway(cluster, cluster.disk, gateway);
  await cluster.until(() => count(cluster, "grains") === grainCount);
  assert.ok(holdersOf(cluster).every((holders) => holders.includes(gateway)));
});

releaseTest(
  "volumes keep their copies at their gateways while they are overwritten on full bricks",
  async () => {
    const { cluster, host } = await startSmall({ segmentBytes: 512 * KiB });
    await cluster.submit({ type: "setSettings", balanceVolumes: false });
    const sizeBytes = 20 * MiB;
    const prng = new Prng(1);
    const disks: { brick: BrickNumber; disk: KnownDisk; volume: Volume }[] = [];
    for (const brick of cluster.bricks) {
      const disk = await cluster.volume(`guest${brick}`, { sizeBytes });
      await disk.write(0, 4 * KiB);
      await moveGateway(cluster, disk, brick);
      disks.push({ brick, disk, volume: await disk.open(brick) });
    }
    const writeTo = async (
      { disk, volume }: (typeof disks)[0],
      at: number,
      lengthBytes: number,
    ) => {
      const data = prng.fill(Buffer.alloc(lengthBytes));
      assert.ok((await volume.write(at, [Buffer.from(data)])).ok);
      disk.remember(at, data);
    };
    for (let at = 0; at < sizeBytes; at += MiB) {
      await host.complete(Promise.all(disks.map((it) => writeTo(it, at, MiB))));
    }
    // The gateways become stable, so that their shards follow them.
    await cluster.run(75_000);
    // Each of a volume's four writers has a quarter of it.
    const partBytes = sizeBytes / 4;
    const blockCount = partBytes / (8 * KiB);
    const overwrite = async (guest: (typeof disks)[0], part: number) => {
      for (let left = 1.5 * blockCount; left > 0; left -= 1) {
        await writeTo(guest, part * partBytes + prng.between(0, blockCount - 1) * 8 * KiB, 8 * KiB);
      }
    };
    await host.complete(
      Promise.all(disks.flatMap((it) => [0, 1, 2, 3].map((n) => overwrite(it, n)))),
    );
    assert.ok(
      count(cluster, "grains") > (2 * 3 * sizeBytes) / grainBytes,
      "twice each, on average",
    );
    for (const { brick, disk } of disks) {
      const own = extentsOf(cluster).filter(({ branch }) => branch === disk.record.branch);
      const localSectors = own.reduce(
        (sum, it) => sum + +it.holders.includes(brick) * it.sectorCount,
        0,
      );
      const share = (localSectors * 512) / sizeBytes;
      assert.ok(share >= 0.85, `brick ${brick} has ${share} of its volume; chance gives 0.67`);
      await disk.verifyRange(0, sizeBytes);
    }
  },
);

test("the copies of a rewrite that never gets its others are released at once", async () => {
  const cluster = await start();
  await scatter(cluster);
  const before = storedBytes(cluster);
  const { gcEpoch } = cluster.state;
  cluster.world.network.filter = (from, to, { type }) =>
    from === to || type !== messageType.chunkMake;
  await cluster.until(() => storedBytes(cluster) === before + dataBytes);
  await cluster.until(() => count(cluster, "failed") >= grainCount);
  await cluster.until(() => storedBytes(cluster) === before, 500);
  assert.equal(cluster.state.gcEpoch, gcEpoch);
});

test("a slow holder's copy is left to the sweep, since repair may come to list it", async () => {
  const cluster = await start();
  await scatter(cluster);
  const slow = holdersOf(cluster)[0]!.find((brick) => brick !== 1)!;
  const { store } = cluster.node(slow);
  const put = store.chunks.put.bind(store.chunks);
  const held: (() => void)[] = [];
  store.chunks.put = (...given) => void held.push(() => put(...given));
  await cluster.until(() => count(cluster, "grains") === grainCount);
  assert.ok(held.length > 0 && !holdersOf(cluster).flat().includes(slow));
  // A replica ignores a release until it knows that the entry with that chunk has committed.
  await cluster.run(500);
  for (const goOn of held) goOn();
  await cluster.run(500);
  assert.ok(mainChunks(cluster).every(({ key }) => store.chunks.has(key)));
  assert.equal(store.counters.unreleasedBytes, dataBytes);
});

test("bricks that make different chunks leave the grain as it is, and status says so", async () => {
  const cluster = await start();
  await scatter(cluster);
  const [before, holders] = [extentsOf(cluster).length, holdersOf(cluster)[0]!];
  cluster.world.network.filter = (from, to, { type, reply, body }) => {
    // One brick takes the first part from the wrong sector.
    if (type === messageType.chunkMake && !reply && from !== to) {
      const request = chunkMakeMessage.request.decode(body[0]!)!;
      const recipes = request.recipes.map(({ parts: [first, ...parts], ...recipe }) => ({
        ...recipe,
        parts: [{ ...first!, chunkSector: 1 }, ...parts],
      }));
      chunkMakeMessage.request.encode({ ...request, recipes })[0]!.copy(body[0]!);
    }
    return true;
  };
  const [problem] = await untilProblems(cluster, 2, ["chunks_differ"]);
  assert.match(problem!.what, new RegExp(`bricks ${holders.join(", ")} have made different`));
  assert.deepEqual([count(cluster, "grains"), extentsOf(cluster).length], [0, before]);
  await cluster.disk.verifyRange(0, dataBytes);
});

test("a holder that lacks its old chunk fetches it, and heals if the rewrite fails", async () => {
  const cluster = await start();
  await scatter(cluster);
  const { key, holders } = mainChunks(cluster)[0]!;
  cluster.node(1).store.chunks.drop(key);
  assert.ok(holders.includes(1));
  cluster.world.network.filter = (from, to, { type }) =>
    from === to || type !== messageType.chunkMake;
  await cluster.until(() => cluster.node(1).heal.counters.healedChunks === 1);
  assert.equal(count(cluster, "grains"), 0);
  assert.deepEqual(badCopies(cluster), []);
});

test("the map names a holder's new chunk only once it is durable", async () => {
  const cluster = await start();
  await scatter(cluster);
  // The second copy goes to a slow brick without a replica, whose log the commit does not flush.
  const outsider = cluster.otherThan(...cluster.shard().members);
  const replica = cluster.otherThan(1, outsider);
  cluster.world.network.filter = (_from, to, { type, reply }) =>
    reply || to !== replica || type !== messageType.chunkMake;
  cluster.sicken(outsider, 100, 60_000);
  await cluster.until(() => count(cluster, "grains") > 0);
  await cluster.reboot(...cluster.bricks);
  await cluster.disk.verifyRange(0, dataBytes);
  assert.deepEqual(badCopies(cluster), []);
});
