import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeChunkPuts } from "../../../brick/chunk/puts-messages.ts";
import { grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import { rewriteChunksMax } from "../../../brick/upkeep/rewrite/rewrite-plan.ts";
import type { Command } from "../../../control/state/commands.ts";
import { messageType } from "../../formats/message-table.ts";
import {
  isCodingDone,
  misplacedFragment,
  readExtents,
  reportedCounts,
} from "../engine/code-watch.ts";
import { missingOnPin } from "../engine/copies.ts";
import { type SimCluster, volumeName } from "../sim-cluster.ts";
import {
  askToProtect,
  dataBytes,
  formsOf,
  grainCount,
  passEpochs,
  protect,
  startForCodes,
  untilSwept,
  untilWhole,
  verifyAll,
} from "../testing/codes.ts";
import { openStopped } from "../testing/stopped-files.ts";

/** How cold data get their form. `code-upkeep.test.ts` has what keeps their fragments. */

function countsOf(cluster: SimCluster) {
  return reportedCounts(cluster).branches.get(cluster.state.volumes[volumeName]!.branch)!;
}

test("a 4+2 volume with snapshots takes 1.6 times its data, and upkeep then ends", async () => {
  const timing = { gcEveryMs: 200, gcUrgentEveryMs: 200 };
  const cluster = await startForCodes({ bricks: 6, copies: 3, capacityBytes: 64 * MiB, timing });
  await cluster.clone("monday");
  await cluster.disk.write(0, 4 * grainBytes);
  // Only the snapshot has this grain now.
  await cluster.disk.unmapText(1, 5);
  await passEpochs(cluster, 3);
  await cluster.run(5000);
  await protect(cluster, { dataFragments: 4 });
  assert.deepEqual(formsOf(cluster), ["4 of 6"]);
  await untilSwept(cluster);
  const readBytes = dataBytes + 4 * grainBytes;
  assert.ok(cluster.storedBytes <= 1.6 * readBytes, `${cluster.storedBytes / readBytes}`);
  const { storedBytes } = cluster;
  const done = { waitingBytes: 0, dueBytes: 0, codedBytes: readBytes, dataBytes: readBytes };
  assert.deepEqual(countsOf(cluster), { ...done, storedBytes });
  const ops = () => [...readExtents(cluster)].map(({ value }) => value.op);
  const before = ops();
  await cluster.run(5000);
  const { gcEpoch } = cluster.state;
  await cluster.run(5000);
  assert.equal(cluster.state.gcEpoch, gcEpoch);
  await passEpochs(cluster, 4);
  assert.deepEqual(ops(), before);
  assert.equal(cluster.storedBytes, storedBytes);
  await verifyAll(cluster);
});

test("every volume and snapshot reads right without any m bricks, and reboots copy nothing", async () => {
  const cluster = await startForCodes({ bricks: 6, copies: 3 });
  await cluster.clone("monday");
  await cluster.disk.write(3 * grainBytes + 8 * KiB, 4 * KiB);
  await protect(cluster, { dataFragments: 4 });
  await untilSwept(cluster);
  for (const away of [
    [1, 2],
    [3, 4],
    [5, 6],
  ]) {
    await cluster.takeDown(...away);
    await verifyAll(cluster);
    await cluster.boot(...away);
    await untilWhole(cluster);
  }
  await passEpochs(cluster, 2);
  assert.equal(cluster.copiedBytes, 0);
  assert.ok([...cluster.nodes.values()].every(({ heal }) => heal.counters.healBytes === 0));
  cluster.world.crashAll();
  const opened = await openStopped(cluster, [1, 3, 4, 6]);
  for (const record of opened.volumes) {
    const volume = opened.volume(record);
    const parts = [];
    for (const grain of volume.lookup(0, grainCount)) parts.push(...(await volume.read(grain)));
    const bytes = Buffer.concat(parts.map(({ content }) => content as Buffer));
    assert.ok(
      bytes.equals(cluster.disks.get(record.name)!.expected(0, dataBytes)),
      `rescued ${record.name}`,
    );
  }
});

test("data go from code to code and back to copies", () => goThroughCodes(false));
test("encrypted data go from code to code and back to copies", () => goThroughCodes(true));

async function goThroughCodes(encrypt: boolean): Promise<void> {
  const cluster = await startForCodes({ bricks: 6, encrypt });
  await cluster.clone("monday");
  await cluster.disk.write(grainBytes + 4 * KiB, 12 * KiB);
  for (const [copies, dataFragments] of [
    [2, 2],
    [2, 4],
    [3, 4],
    [2, 4],
    [3, 2],
    [2, 1],
  ] as const) {
    await protect(cluster, { copies, dataFragments });
    await untilWhole(cluster);
    assert.deepEqual(formsOf(cluster), [`${dataFragments} of ${dataFragments + copies - 1}`]);
    await verifyAll(cluster);
  }
  await untilSwept(cluster);
  await cluster.destroyVolume("monday");
  const ids = cluster.state.snapshots.map(({ id }) => id);
  await cluster.submit({ type: "deleteSnapshots", ids, why: "asked" });
  cluster.disks.delete("monday");
  await protect(cluster, { dataFragments: 4 });
  await cluster.destroyVolume(volumeName);
  await cluster.poll(() => cluster.storedBytes === 0);
}

test("data are coded once they are cold, and new writes stay in copies", async () => {
  const cluster = await startForCodes({ rewriteOptions: { coldAfterMs: 10_000 } });
  await protect(cluster, { dataFragments: 2, now: false });
  assert.deepEqual(formsOf(cluster), ["1 of 2"]);
  assert.equal(countsOf(cluster).waitingBytes, dataBytes);
  for (let second = 0; second < 25; second += 1) {
    await cluster.disk.write(0, grainBytes);
    await cluster.run(1000);
  }
  const inCopies = [...readExtents(cluster)].filter(({ extent }) => !extent.dataFragments);
  assert.deepEqual(
    inCopies.map(({ grain }) => grain),
    [0],
  );
  await cluster.poll(() => formsOf(cluster).join() === "2 of 3");
  await verifyAll(cluster);
});

test("other volumes neither restart the scans, nor repeat a request to code all data", async () => {
  const cluster = await startForCodes({ rewriteOptions: { coldAfterMs: 3_600_000 } });
  await protect(cluster, { dataFragments: 2 });
  await cluster.disk.write(0, grainBytes);
  const name = "other";
  const coded = { copies: 2, dataFragments: 2, degradedWrites: true, sizeBytes: MiB } as const;
  const scanned = () => [...cluster.nodes.values()].flatMap(({ coder }) => coder.progress().shards);
  const restarts = async (command: Command) => {
    cluster.anyNode()!.control.submit(command);
    const { clock } = cluster.world;
    const until = () => !scanned().includes(0);
    return (await clock.run({ until, untilMs: clock.nowMs + 2000 })) === "until";
  };
  assert.ok(!(await restarts({ type: "createVolume", name, uuid: "7".repeat(32), ...coded })));
  assert.ok(await restarts({ type: "protectVolume", name, now: true }));
  await cluster.run(5000);
  assert.ok(isCodingDone(cluster));
  assert.deepEqual(formsOf(cluster), ["1 of 2", "2 of 3"]);
});

test("small writes under a snapshot are packed and coded, and the snapshot keeps its data", async () => {
  const cluster = await startForCodes();
  const scatter = async (everyBytes: number) => {
    for (let at = 0; at < 2 * grainBytes; at += everyBytes) await cluster.disk.write(at, 4 * KiB);
  };
  await scatter(4 * KiB);
  await cluster.clone("monday");
  await scatter(16 * KiB);
  await cluster.disk.write(2 * grainBytes, 512);
  await protect(cluster, { dataFragments: 4 });
  // A chunk below 4 KiB stays in copies.
  assert.deepEqual(formsOf(cluster), ["1 of 2", "4 of 5"]);
  const present = [...readExtents(cluster)].filter(({ generation }) => generation === 0);
  assert.equal(present.filter(({ grain }) => grain < 2).length, 2);
  await verifyAll(cluster);
  // The first write after a snapshot must still set the rewritten record aside.
  await cluster.disk.write(5 * grainBytes, 4 * KiB);
  await verifyAll(cluster);
});

test("a grain with many versions is coded in several rewrites of bounded size", async () => {
  const cluster = await startForCodes();
  for (let version = 0; version < rewriteChunksMax; version += 1) {
    await cluster.clone(`version-${version}`);
    await cluster.disk.write(0, grainBytes);
  }
  await protect(cluster, { dataFragments: 2 });
  assert.deepEqual(formsOf(cluster), ["2 of 3"]);
  const rewrites = [...cluster.nodes.values()].map(({ coder }) => coder.counters.grains);
  assert.equal(Math.max(...rewrites), grainCount + 1);
  await verifyAll(cluster);
});

test("a chunk that begins before its grain is coded", async () => {
  const cluster = await startForCodes();
  const source = { uuid: cluster.state.volumes[volumeName]!.uuid, offsetBytes: 8 * KiB };
  const copy = cluster.volumeAt(1)!.copyFrom(source, 4 * grainBytes, 2 * grainBytes);
  assert.deepEqual(await cluster.world.complete(copy), { ok: true });
  cluster.disk.remember(4 * grainBytes, cluster.disk.expected(source.offsetBytes, 2 * grainBytes));
  await protect(cluster, { dataFragments: 2 });
  assert.deepEqual(formsOf(cluster), ["2 of 3"]);
  await verifyAll(cluster);
});

test("data stay in copies until every fragment is stored, parity too", async () => {
  const cluster = await startForCodes({ bricks: 3 });
  const { network } = cluster.world;
  // The last byte of a name ends with the fragment's index. Parity arrives damaged.
  network.filter = (from, to, { type, reply, body }) => {
    if (type !== messageType.chunkPuts || reply || from === to) return true;
    for (const { key, data } of decodeChunkPuts(body)!) {
      if (key[31]! % 16 >= 2) data[0]!.fill(0, 0, 32);
    }
    return true;
  };
  await askToProtect(cluster, { dataFragments: 2 });
  await cluster.run(12_000);
  assert.equal(misplacedFragment(cluster), null);
  assert.ok(countsOf(cluster).dueBytes > dataBytes / 2);
  const { workers } = cluster.node(cluster.shard().primary);
  const coder = () => workers.reports().find(({ name }) => name === "erasure coding")!;
  assert.match(coder().lastError?.message ?? "", /could not be read, or stored/);
  network.filter = null;
  await cluster.poll(() => isCodingDone(cluster));
  assert.notEqual(coder().state, "failing");
  assert.deepEqual(formsOf(cluster), ["2 of 3"]);
});

test("grains that are trimmed while they wait for their turn are not coded", async () => {
  const cluster = await startForCodes({ bricks: 3 });
  const { network } = cluster.world;
  await cluster.disk.write(MiB, MiB);
  await cluster.disk.write(2 * MiB, MiB);
  let putCount = 0;
  network.filter = (_from, _to, { type }) => {
    if (type === messageType.chunkPuts) putCount += 1;
    return type !== messageType.chunkPuts;
  };
  await askToProtect(cluster, { dataFragments: 2 });
  await cluster.until(() => putCount > 0);
  await cluster.disk.unmap(0, 3 * MiB);
  network.filter = null;
  await cluster.poll(() => isCodingDone(cluster));
  const { failed, refused } = cluster.node(cluster.shard().primary).coder.counters;
  assert.ok(failed > 0 && failed + refused <= 32, `${failed} failed, ${refused} were refused`);
});

test("coding waits while fewer than k + m bricks are up", async () => {
  const cluster = await startForCodes({ rewriteOptions: { coldAfterMs: 2000 } });
  const away = cluster.otherThan(...cluster.shard().members);
  await cluster.takeDown(away);
  const { storedBytes } = cluster;
  await askToProtect(cluster, { dataFragments: 4 });
  await cluster.run(5000);
  assert.ok(!isCodingDone(cluster) && cluster.storedBytes <= storedBytes);
  await cluster.boot(away);
  await cluster.poll(() => isCodingDone(cluster));
  assert.deepEqual(formsOf(cluster), ["4 of 5"]);
});

test("what a pinned copy keeps goes back to copies", async () => {
  const cluster = await startForCodes();
  await protect(cluster, { dataFragments: 4 });
  await cluster.clone("monday");
  await cluster.submit({ type: "protectVolume", name: "monday", dataFragments: 1 });
  await cluster.submit({ type: "pinVolume", name: "monday", brick: 4 });
  await cluster.poll(() => missingOnPin(cluster) === null);
  assert.deepEqual(formsOf(cluster), ["1 of 2"]);
  await verifyAll(cluster);
});
