import assert from "node:assert/strict";
import { test } from "node:test";
import { hostsShare, isAnyBrickTight } from "../../../brick/cluster/space/brick-space.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { messageType } from "../../formats/message-table.ts";
import { releaseTest } from "../../tiers/run-size.ts";
import { readExtents } from "../engine/code-watch.ts";
import { shortOfCopies } from "../engine/copies.ts";
import { volumeName as name, SimCluster } from "../sim-cluster.ts";
import { isReady, isWorkOver, writeUntil } from "../testing/busy-host.ts";
import { formsOf, protect, startForCodes } from "../testing/codes.ts";
import { statusAt } from "../testing/status.ts";

/**
 * Work that raises redundancy leaves hosts their space. The API refuses what cannot fit, but hosts
 * may take the space afterwards. So most of these tests give the state's commands directly.
 */

const set = "POST /v1/volumes/{name}/set";

/** Two copies of the volume take 70 % of the space for data. */
async function startFilled(bricks: number) {
  const cluster = await SimCluster.start({
    bricks,
    capacityBytes: (96 * MiB) / bricks,
    shardCount: 2,
  });
  const freeBytes = cluster.sum(({ store }) => store.space().freeBytes);
  await cluster.disk.fill(Math.floor((0.7 * freeBytes) / 2 / grainBytes));
  return { cluster, other: await cluster.volume("other") };
}

async function waitsFor(cluster: SimCluster, reason: RegExp): Promise<boolean> {
  return (await statusAt(cluster)).jobs.some((job) => reason.test(job.waitsFor ?? ""));
}

test("at 70 %, data go from two copies straight to 4+2 while a host writes", async () => {
  const { cluster, other } = await startFilled(6);
  await cluster.api(set, { name, code: "4+2" });
  await writeUntil(cluster, other, () => cluster.disk.record.copiesMade === undefined);
  assert.equal(shortOfCopies(cluster), null);
  assert.equal(cluster.copiedBytes, 0);
  assert.ok(formsOf(cluster).includes("4 of 6"));
  assert.ok(await isWorkOver(cluster));
  await cluster.disk.verify();
});

test("data that wait for a code keep their copies, and hold up no drain", async () => {
  const cluster = await startForCodes({ timing: { transferAfterMs: 2000 } });
  await cluster.disk.write(MiB, 512);
  await cluster.submit({ type: "drainBrick", number: 5, drain: true });
  await cluster.takeDown(cluster.otherThan(5, ...cluster.shard().members));
  await cluster.api(set, { name, code: "2+2" });
  await cluster.poll(() => !cluster.state.bricks[5]!.moving);
  await cluster.run(8000);
  assert.equal(cluster.disk.record.copiesMade, 2);
  assert.deepEqual(formsOf(cluster), ["1 of 2", "1 of 3"]);
  await cluster.boot(cluster.bricks.find((brick) => cluster.isDown(brick))!);
  await cluster.poll(() => isWorkOver(cluster), 180_000);
  assert.deepEqual(formsOf(cluster), ["1 of 3", "2 of 4"]);
});

test("third copies that do not fit leave hosts their space, until a brick is added", async () => {
  const { cluster, other } = await startFilled(3);
  await cluster.submit({ type: "protectVolume", name, copies: 3 });
  const wayOut = /do not fit.*add a brick.*`endisk volume set disk0 --copies 2`/;
  await writeUntil(
    cluster,
    other,
    async () => (await waitsFor(cluster, wayOut)) && isReady(cluster),
  );
  await other.write(MiB, MiB);
  await cluster.run(8000);
  assert.equal(cluster.disk.record.copiesMade, 2);
  assert.ok(
    (await statusAt(cluster)).health.problems.some(({ code }) => code === "copies_blocked"),
  );
  await cluster.join();
  await writeUntil(cluster, other, () => cluster.disk.record.copiesMade === undefined);
  assert.equal(shortOfCopies(cluster), null);
});

test("third copies leave hosts their space although the bricks' reports lag", async () => {
  const { cluster } = await startFilled(3);
  const nodes = cluster.bricks.map((brick) => cluster.node(brick));
  for (const { gc } of nodes) {
    const report = { ...gc.pressure(), storedBytes: 0 };
    gc.pressure = () => report;
  }
  await cluster.submit({ type: "protectVolume", name, copies: 3 });
  const freeShare = () =>
    Math.min(...nodes.map(({ store }) => store.space().freeBytes / store.space().capacityBytes));
  await cluster.until(() => freeShare() < hostsShare);
  await cluster.run(5000);
  assert.ok(!isAnyBrickTight(cluster.state), "the primaries see no reason to stop");
  assert.ok(freeShare() > hostsShare / 4, `${freeShare()}`);
});

test("a pinned copy that does not fit leaves hosts their space", async () => {
  const { cluster, other } = await startFilled(3);
  await cluster.submit({ type: "pinVolume", name, brick: 3 });
  await writeUntil(cluster, other, () => waitsFor(cluster, /left to hosts: .* another brick/));
  const endMs = cluster.world.clock.nowMs + 5000;
  let askedMs = 0;
  cluster.world.network.filter = (_from, _to, { type }) => {
    if (type === messageType.chunkCopy) askedMs = cluster.world.clock.nowMs;
    return true;
  };
  await writeUntil(cluster, other, () => cluster.world.clock.nowMs > endMs);
  assert.ok(askedMs < endMs - 4000, "primaries keep asking the brick for copies");
  await cluster.api("POST /v1/volumes/{name}/pin", { name });
  // Only the rebalancing that relieves the brick is left. By default, it waits for idle hosts.
  await writeUntil(cluster, other, async () => {
    const { jobs } = await statusAt(cluster);
    return isReady(cluster) && jobs.every((job) => /hosts must be idle/.test(job.waitsFor ?? ""));
  });
  await cluster.poll(() => isWorkOver(cluster));
});

test("a pinned brick keeps space for hosts although its reports lag", async () => {
  const { cluster } = await startFilled(3);
  const { gc, store } = cluster.node(3);
  const report = gc.pressure();
  gc.pressure = () => report;
  await cluster.submit({ type: "pinVolume", name, brick: 3 });
  const freeShare = () => store.space().freeBytes / store.space().capacityBytes;
  await cluster.until(() => freeShare() < hostsShare);
  await cluster.run(5000);
  assert.ok(freeShare() > hostsShare / 4, `${freeShare()}`);
});

releaseTest("the way back from a code leaves hosts their space, and can be given up", async () => {
  const { cluster, other } = await startFilled(3);
  cluster.disks.delete(other.name);
  await protect(cluster, { dataFragments: 2 });
  await cluster.submit({ type: "protectVolume", name, dataFragments: 1, copies: 3 });
  await writeUntil(cluster, other, () => isAnyBrickTight(cluster.state));
  const endMs = cluster.world.clock.nowMs + 5000;
  await writeUntil(cluster, other, () => cluster.world.clock.nowMs > endMs);
  assert.deepEqual(formsOf(cluster), ["1 of 2", "1 of 3", "2 of 3"]);
  await other.write(MiB, MiB / 2);
  await cluster.api(set, { name, code: "2+1", now: true });
  await writeUntil(cluster, other, () => isWorkOver(cluster));
  await cluster.disk.verify();
});

test("a form that takes more space goes around a nearly full brick", async () => {
  const cluster = await startForCodes();
  await protect(cluster, { dataFragments: 4 });
  const { gc, store } = cluster.node(5);
  const report = { ...gc.pressure(), storedBytes: store.space().capacityBytes, short: true };
  gc.pressure = () => report;
  await cluster.until(() => isAnyBrickTight(cluster.state));
  for (const [dataFragments, form] of [
    [2, "2 of 3"],
    [1, "1 of 2"],
  ] as const) {
    await protect(cluster, { dataFragments });
    assert.deepEqual(formsOf(cluster), [form]);
    assert.ok([...readExtents(cluster)].every(({ extent }) => !extent.holders.includes(5)));
  }
  await cluster.disk.verify();
});

test("a brick that a pinned copy has filled gives data away when the pin ends", async () => {
  const { cluster, other } = await startFilled(3);
  await cluster.submit({ type: "pinVolume", name, brick: 3 });
  await writeUntil(cluster, other, () => waitsFor(cluster, /left to hosts/));
  await cluster.submit({ type: "pinVolume", name, brick: null });
  await cluster.until(() => cluster.sum(({ repair }) => repair.counters.rebalanceBytes) > 0);
  await cluster.poll(() => isWorkOver(cluster));
  await cluster.until(() => !isAnyBrickTight(cluster.state));
  await cluster.disk.verify();
});

test("rebalancing makes the space that a drain waits for", async () => {
  const cluster = await SimCluster.start({ bricks: 2, capacityBytes: 32 * MiB, shardCount: 2 });
  await cluster.disk.fill(Math.floor(cluster.node(1).store.space().freeBytes / grainBytes) - 32);
  await cluster.submit({ type: "setRebalance", mode: "off" });
  await cluster.join();
  await cluster.join();
  // Most of these data get both copies on the new bricks.
  const other = await cluster.volume("other");
  await other.fill(128);
  await cluster.submit({ type: "drainBrick", number: 3, drain: true });
  await cluster.poll(() => waitsFor(cluster, /copies do not fit/));
  await cluster.submit({ type: "setRebalance", mode: "on" });
  await cluster.poll(() => !cluster.state.bricks[3]!.moving, 180_000);
  await other.verify();
});
