import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeChunkPut } from "../../../brick/chunk/chunk-messages.ts";
import { grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import { rewriteChunksMax } from "../../../brick/upkeep/rewrite/code-plan.ts";
import type { Command } from "../../../control/state/commands.ts";
import { StoppedBricks } from "../../../tools/endisk/rescue/stopped-bricks.ts";
import { messageType } from "../../formats/message-table.ts";
import {
  isCodingDone,
  misplacedFragment,
  readExtents,
  reportedCounts,
} from "../engine/code-watch.ts";
import { missingOnPin } from "../engine/copies.ts";
import { volumeName } from "../sim-cluster.ts";
import { CodeScene, grainCount } from "../testing/code-scene.ts";
import { stoppedFiles } from "../testing/stopped-files.ts";

/** How cold data get their form. `code-upkeep.test.ts` has what keeps their fragments. */

const dataBytes = grainCount * grainBytes;

function countsOf({ cluster, scene }: CodeScene) {
  return reportedCounts(cluster).branches.get(scene.state.volumes[volumeName]!.branch)!;
}

test("a 4+2 volume with snapshots takes 1.6 times its data, and upkeep then ends", async () => {
  const timing = { gcEveryMs: 200, gcUrgentEveryMs: 200 };
  const codes = await CodeScene.begin({ bricks: 6, copies: 3, capacityBytes: 64 * MiB, timing });
  const { scene, cluster } = codes;
  await codes.snapshot("monday");
  await codes.write(0, 4 * grainBytes);
  // Only the snapshot has this grain now.
  await scene.unmap(1, 5);
  codes.images.get(volumeName)!.fill(0, 5 * grainBytes, 6 * grainBytes);
  await codes.passEpochs(3);
  await scene.run(5000);
  await codes.protect({ dataFragments: 4 });
  assert.deepEqual(codes.forms, ["4 of 6"]);
  await codes.swept();
  const readBytes = dataBytes + 4 * grainBytes;
  assert.ok(codes.storedBytes <= 1.6 * readBytes, `${codes.storedBytes / readBytes}`);
  const { storedBytes } = codes;
  const done = { waitingBytes: 0, dueBytes: 0, codedBytes: readBytes, dataBytes: readBytes };
  assert.deepEqual(countsOf(codes), { ...done, storedBytes });
  const ops = () => [...readExtents(cluster)].map(({ value }) => value.op);
  const before = ops();
  await scene.run(5000);
  const { gcEpoch } = scene.state;
  await scene.run(5000);
  assert.equal(scene.state.gcEpoch, gcEpoch);
  await codes.passEpochs(4);
  assert.deepEqual(ops(), before);
  assert.equal(codes.storedBytes, storedBytes);
  await codes.check();
});

test("every volume and snapshot reads right without any m bricks, and reboots copy nothing", async () => {
  const codes = await CodeScene.begin({ bricks: 6, copies: 3 });
  const { scene, cluster } = codes;
  await codes.snapshot("monday");
  await codes.write(3 * grainBytes + 8 * KiB);
  await codes.protect({ dataFragments: 4 });
  await codes.swept();
  for (const away of [
    [1, 2],
    [3, 4],
    [5, 6],
  ]) {
    scene.crash(...away);
    await scene.until(() => away.every((brick) => scene.isDown(brick)));
    await codes.check();
    await scene.start(...away);
    await codes.whole();
  }
  await codes.passEpochs(2);
  assert.equal(cluster.copiedBytes, 0);
  assert.ok([...cluster.nodes.values()].every(({ heal }) => heal.counters.healBytes === 0));
  cluster.world.crashAll();
  const stopped = [1, 3, 4, 6].map((brick) => {
    return { files: stoppedFiles(cluster.world.machine(brick).disk, null), identity: null };
  });
  const opened = await StoppedBricks.open({ log: () => {} }, stopped);
  for (const record of opened.volumes) {
    const volume = opened.volume(record);
    const parts = [];
    for (const grain of volume.lookup(0, grainCount)) parts.push(...(await volume.read(grain)));
    const bytes = Buffer.concat(parts.map(({ content }) => content as Buffer));
    assert.ok(bytes.equals(codes.images.get(record.name)!), `rescued ${record.name}`);
  }
});

test("data go from code to code and back to copies", () => goThroughCodes(false));
test("encrypted data go from code to code and back to copies", () => goThroughCodes(true));

async function goThroughCodes(encrypt: boolean): Promise<void> {
  const codes = await CodeScene.begin({ bricks: 6, encrypt });
  await codes.snapshot("monday");
  await codes.write(grainBytes + 4 * KiB, 12 * KiB);
  for (const [copies, dataFragments] of [
    [2, 2],
    [2, 4],
    [3, 4],
    [2, 4],
    [3, 2],
    [2, 1],
  ] as const) {
    await codes.protect({ copies, dataFragments });
    await codes.whole();
    assert.deepEqual(codes.forms, [`${dataFragments} of ${dataFragments + copies - 1}`]);
    await codes.check();
  }
  await codes.swept();
  await codes.cluster.destroyVolume("monday");
  const ids = codes.scene.state.snapshots.map(({ id }) => id);
  await codes.cluster.submit({ type: "deleteSnapshots", ids, why: "asked" });
  codes.images.delete("monday");
  await codes.protect({ dataFragments: 4 });
  await codes.cluster.destroyVolume(volumeName);
  await codes.until(() => codes.storedBytes === 0);
}

test("data are coded once they are cold, and new writes stay in copies", async () => {
  const codes = await CodeScene.begin({ defragOptions: { coldAfterMs: 10_000 } });
  await codes.protect({ dataFragments: 2, now: false });
  assert.deepEqual(codes.forms, ["1 of 2"]);
  assert.equal(countsOf(codes).waitingBytes, dataBytes);
  for (let second = 0; second < 25; second += 1) {
    await codes.write(0, grainBytes);
    await codes.scene.run(1000);
  }
  const inCopies = [...readExtents(codes.cluster)].filter(({ extent }) => !extent.dataFragments);
  assert.deepEqual(
    inCopies.map(({ grain }) => grain),
    [0],
  );
  await codes.until(() => codes.forms.join() === "2 of 3");
  await codes.check();
});

test("other volumes neither restart the scans, nor repeat a request to code all data", async () => {
  const codes = await CodeScene.begin({ defragOptions: { coldAfterMs: 3_600_000 } });
  const { cluster, scene } = codes;
  await codes.protect({ dataFragments: 2 });
  await codes.write(0, grainBytes);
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
  await scene.run(5000);
  assert.ok(isCodingDone(cluster));
  assert.deepEqual(codes.forms, ["1 of 2", "2 of 3"]);
});

test("small writes under a snapshot are packed and coded, and the snapshot keeps its data", async () => {
  const codes = await CodeScene.begin();
  const scatter = async (everyBytes: number) => {
    for (let at = 0; at < 2 * grainBytes; at += everyBytes) await codes.write(at);
  };
  await scatter(4 * KiB);
  await codes.snapshot("monday");
  await scatter(16 * KiB);
  await codes.write(2 * grainBytes, 512);
  await codes.protect({ dataFragments: 4 });
  // A chunk below 4 KiB stays in copies.
  assert.deepEqual(codes.forms, ["1 of 2", "4 of 5"]);
  const present = [...readExtents(codes.cluster)].filter(({ generation }) => generation === 0);
  assert.equal(present.filter(({ grain }) => grain < 2).length, 2);
  await codes.check();
  // The first write after a snapshot must still set the rewritten record aside.
  await codes.write(5 * grainBytes);
  await codes.check();
});

test("a grain with many versions is coded in several rewrites of bounded size", async () => {
  const codes = await CodeScene.begin();
  for (let version = 0; version < rewriteChunksMax; version += 1) {
    await codes.snapshot(`version-${version}`);
    await codes.write(0, grainBytes);
  }
  await codes.protect({ dataFragments: 2 });
  assert.deepEqual(codes.forms, ["2 of 3"]);
  const rewrites = [...codes.cluster.nodes.values()].map(({ coder }) => coder.counters.grains);
  assert.equal(Math.max(...rewrites), grainCount + 1);
  await codes.check();
});

test("a chunk that begins before its grain is coded", async () => {
  const codes = await CodeScene.begin();
  const { cluster, scene } = codes;
  const source = { uuid: scene.state.volumes[volumeName]!.uuid, offsetBytes: 8 * KiB };
  const copy = cluster.volumeAt(1)!.copyFrom(source, 4 * grainBytes, 2 * grainBytes);
  assert.deepEqual(await cluster.world.complete(copy), { ok: true });
  const image = codes.images.get(volumeName)!;
  image.copy(image, 4 * grainBytes, 8 * KiB, 8 * KiB + 2 * grainBytes);
  await codes.protect({ dataFragments: 2 });
  assert.deepEqual(codes.forms, ["2 of 3"]);
  await codes.check();
});

test("data stay in copies until every fragment is stored, parity too", async () => {
  const codes = await CodeScene.begin({ bricks: 3 });
  const { scene, cluster } = codes;
  const { network } = cluster.world;
  // The last byte of a name ends with the fragment's index.
  network.filter = (_from, _to, { type, reply, body }) => {
    if (type !== messageType.chunkPut || reply) return true;
    return decodeChunkPut([Buffer.concat(body as Buffer[])])!.key[31]! % 16 < 2;
  };
  await codes.ask({ dataFragments: 2 });
  await scene.run(12_000);
  assert.equal(misplacedFragment(cluster), null);
  assert.ok(countsOf(codes).dueBytes > dataBytes / 2);
  network.filter = null;
  await codes.until(() => isCodingDone(cluster));
  assert.deepEqual(codes.forms, ["2 of 3"]);
});

test("coding waits while fewer than k + m bricks are up", async () => {
  const codes = await CodeScene.begin({ defragOptions: { coldAfterMs: 2000 } });
  const { scene, cluster } = codes;
  const away = scene.otherThan(...scene.shard().members);
  scene.crash(away);
  await scene.until(() => scene.isDown(away));
  const { storedBytes } = codes;
  await codes.ask({ dataFragments: 4 });
  await scene.run(5000);
  assert.ok(!isCodingDone(cluster) && codes.storedBytes <= storedBytes);
  await scene.start(away);
  await codes.until(() => isCodingDone(cluster));
  assert.deepEqual(codes.forms, ["4 of 5"]);
});

test("what a pinned copy keeps goes back to copies", async () => {
  const codes = await CodeScene.begin();
  await codes.protect({ dataFragments: 4 });
  await codes.snapshot("monday");
  const { cluster } = codes;
  await cluster.submit({ type: "protectVolume", name: "monday", dataFragments: 1 });
  await cluster.submit({ type: "pinVolume", name: "monday", brick: 4 });
  await codes.until(() => missingOnPin(cluster) === null);
  assert.deepEqual(codes.forms, ["1 of 2"]);
  await codes.check();
});
