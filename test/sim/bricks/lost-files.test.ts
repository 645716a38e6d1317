import assert from "node:assert/strict";
import { test } from "node:test";
import { segmentPath } from "../../../brick/log/segment-files.ts";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { badCopies } from "../engine/listed-copies.ts";
import type { SimDiskStore } from "../platform/sim-disk.ts";
import { SimCluster } from "../sim-cluster.ts";
import { healthAt } from "../testing/status.ts";

/** Files of `log/` are deleted or cut short on brick 3, which has a copy of everything. */

const dataBytes = 2 * MiB;

/** As on a large brick, healing takes seconds, and the scrub is days away from these files. */
async function begin({ isCheckpointed = true } = {}) {
  const healOptions = { healBytesPerSecond: 256 * KiB };
  const options = { shardCount: 1, copies: 3, segmentBytes: MiB, healOptions };
  const cluster = await SimCluster.start(options);
  const idle = { scannedBytes: 0, chunksVerified: 0, damagedKeys: [], damagedRanges: [] };
  cluster.onStarted.push(({ store }) => {
    store.upkeep.scrubStep = async () => ({ ...idle, finished: true });
  });
  for (const node of cluster.nodes.values()) cluster.onStarted.at(-1)!(node);
  // The first rounds of marks must be over, or they would find the damage.
  await cluster.run(5000);
  const data = await cluster.disk.write(0, dataBytes);
  if (isCheckpointed) await checkpoint(cluster);
  return { cluster, data, disk: cluster.world.machine(3).disk };
}

function checkpoint(cluster: SimCluster): Promise<void> {
  const { store } = cluster.node(3);
  store.checkpoint();
  return cluster.world.complete(store.checkpointed());
}

const slotFiles = (disk: SimDiskStore) => disk.paths().filter((it) => it.startsWith("log/slots-"));

const harms = {
  deleted: (disk: SimDiskStore, path: string) => disk.loseFile(path),
  "cut short": (disk: SimDiskStore, path: string) => disk.cutFile(path, 300_000),
};

/** Waits until status is OK. All listed copies must be on the disks by then. */
async function untilOk(cluster: SimCluster): Promise<void> {
  await cluster.poll(async () => (await healthAt(cluster, 1)).state === "ok", 300_000);
  assert.deepEqual(badCopies(cluster), []);
}

/** Writes the same data elsewhere. No brick may answer with a copy that it has lost. */
async function writeAgain(cluster: SimCluster, data: Buffer): Promise<void> {
  await cluster.disk.write(8 * MiB, data);
  assert.deepEqual(badCopies(cluster), []);
}

for (const [how, harm] of Object.entries(harms)) {
  test(`files of slots that were ${how} are healed across checkpoints and crashes`, async () => {
    const { cluster, disk } = await begin();
    await cluster.takeDown(3);
    for (const path of slotFiles(disk)) harm(disk, path);
    await cluster.boot(3);
    cluster.crash(3);
    await cluster.boot(3);
    await cluster.until(() => cluster.node(3).heal.counters.healedChunks > 0);
    await checkpoint(cluster);
    await cluster.until(() => slotFiles(disk).every((it) => disk.file(it)!.sizeBytes === MiB));
    await cluster.reboot(3);
    assert.notDeepEqual(badCopies(cluster), []);
    await untilOk(cluster);
  });

  test(`a write counts no copy in files of slots that were ${how} before a start`, async () => {
    const { cluster, disk, data } = await begin();
    await cluster.takeDown(3);
    for (const path of slotFiles(disk)) harm(disk, path);
    await cluster.bringBack(3);
    await writeAgain(cluster, data);
  });

  test(`a running brick heals files of slots that were ${how}, and uses them again`, async () => {
    const { cluster, disk } = await begin();
    const paths = slotFiles(disk);
    for (const path of paths) harm(disk, path);
    await cluster.run(2500);
    assert.notEqual((await healthAt(cluster, 1)).state, "ok");
    await cluster.disk.write(4 * MiB, MiB);
    await untilOk(cluster);
    assert.deepEqual(cluster.world.crashes, []);
    for (const path of paths) assert.equal(disk.file(path)?.sizeBytes ?? MiB, MiB);
  });

  test(`a running brick heals a closed file of its log that was ${how}`, async () => {
    const { cluster, disk } = await begin();
    for (let at = 0; at < 80; at += 1) await cluster.disk.write(4 * MiB + at * 64 * KiB, 28 * KiB);
    harm(disk, segmentPath(1));
    assert.notDeepEqual(badCopies(cluster), []);
    await cluster.run(2500);
    await untilOk(cluster);
    assert.deepEqual(cluster.world.crashes, []);
  });

  test(`a brick stops if the file that its log writes is ${how}, and heals after a start`, async () => {
    const { cluster, disk } = await begin();
    for (let at = 0; at < 16; at += 1) await cluster.disk.write(4 * MiB + at * 64 * KiB, 28 * KiB);
    await checkpoint(cluster);
    for (const path of disk.paths()) if (path.startsWith("log/")) harm(disk, path);
    await cluster.disk.write(6 * MiB, 4 * KiB);
    await cluster.until(() => !cluster.nodes.has(3), 2000);
    await cluster.bringBack(3);
    await untilOk(cluster);
    await cluster.disk.verify({ through: 3 });
  });
}

test("only the chunks beyond the end of a short file count as damaged", async () => {
  const { cluster, disk } = await begin();
  await cluster.takeDown(3);
  for (const path of slotFiles(disk)) disk.cutFile(path, MiB / 2);
  await cluster.bringBack(3);
  await untilOk(cluster);
  assert.equal(cluster.node(3).heal.counters.healBytes, dataBytes / 2);
});

test("a file of slots that no checkpoint knows is missed too", async () => {
  const { cluster, disk } = await begin({ isCheckpointed: false });
  await cluster.takeDown(3);
  for (const path of slotFiles(disk)) disk.loseFile(path);
  await cluster.boot(3);
  assert.ok(cluster.node(3).store.superblock.hasUnhealedDamage);
  await cluster.settled();
  await untilOk(cluster);
});
