import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../../brick/sizes.ts";
import { joiningAt } from "../../../control/api/bricks/joining.ts";
import { Ballast, blockBytes } from "../engine/ballast.ts";
import { readExtents } from "../engine/code-watch.ts";
import { type SimCluster, type SimClusterOptions, volumeName } from "../sim-cluster.ts";
import { startSmall } from "../testing/filling-host.ts";

/** Machine a, with bricks 1 and 2, has far more space than the two others together. */
function startUneven(more: SimClusterOptions = {}) {
  const capacitiesBytes = [64, 64, 16, 16].map((size) => size * MiB);
  const layout = { bricks: 4, machines: [..."aabcd"], capacitiesBytes };
  return startSmall({ ...layout, segmentBytes: MiB / 2, ...more });
}

const oneBrickEach = {
  bricks: 3,
  machines: [..."abc"],
  capacitiesBytes: [64 * MiB, 16 * MiB, 16 * MiB],
};

type Started = Awaited<ReturnType<typeof startUneven>>;

const blocksIn = (mebibytes: number) => (mebibytes * MiB) / blockBytes;

function isAnyTogether(cluster: SimCluster): boolean {
  return [...readExtents(cluster)].some(
    ({ extent: { holders } }) => holders.length > 1 && cluster.machines.count(holders) < 2,
  );
}

/** Creates the volume "single", which has one copy, and fills its start. */
async function addSingle({ cluster, host }: Started, mebibytes: number, pin?: number) {
  await cluster.volume("single", { copies: 1 });
  if (pin !== undefined) await cluster.submit({ type: "pinVolume", name: "single", brick: pin });
  const single = new Ballast(cluster, "single", 8 * MiB, 1);
  await host.complete(single.fill({ first: 0, count: blocksIn(mebibytes) }));
}

async function statusText(cluster: SimCluster): Promise<string> {
  await cluster.run(5000);
  return JSON.stringify((await cluster.api("GET /v1/status")).health);
}

test("once only one machine has space, new data are refused, and its loss takes nothing", async () => {
  const { cluster, host } = await startUneven();
  await host.overfill();
  assert.match(await statusText(cluster), /space_exhausted.*new bricks outside machine a/);
  await host.overwrite(blocksIn(1), 16);
  assert.equal(isAnyTogether(cluster), false);
  assert.ok(Object.values(cluster.state.bricks).every(({ rebalancing }) => !rebalancing));
  await cluster.join();
  await cluster.run(2000);
  await host.append(blocksIn(4));
  await cluster.takeDown(1, 2);
  await host.verify();
});

test("overwrites that use up the small machines' reserve are refused too", async () => {
  const { cluster, host } = await startUneven();
  await host.overfill();
  await cluster.api("POST /v1/snapshots", { name: "keeps", volumes: [volumeName] });
  await host.complete(host.fill({ first: 0, count: host.filledCount }));
  assert.ok(host.outcomes.has("no_space"));
  assert.equal(isAnyTogether(cluster), false);
});

test("if the small machines filled up while the large one was down, data move there", async () => {
  const { cluster, host } = await startUneven();
  await cluster.takeDown(1, 2);
  await host.append(blocksIn(10));
  await cluster.boot(1, 2);
  await host.append(blocksIn(10));
  assert.equal(isAnyTogether(cluster), false);
  await host.verify();
});

test("copies that wait for space do not hold up the rebalancing that frees it", async () => {
  for (const [layout, large] of [
    [{}, [1, 2]],
    [oneBrickEach, [1]],
  ] as const) {
    const { cluster, host } = await startUneven(layout);
    await addSingle({ cluster, host }, 1 / 4);
    await cluster.takeDown(...large);
    await host.append(blocksIn(10));
    await cluster.boot(...large);
    await cluster.submit({ type: "protectVolume", name: "single", copies: 2 });
    await host.append(blocksIn(10));
    await host.verify();
  }
});

test("EXTENDED COPY does not count on copies that are all on one machine, or gone", async () => {
  for (const lacking of [[], [3]]) {
    const { cluster, host } = await startUneven();
    await addSingle({ cluster, host }, 1, 1);
    for (const brick of [2, ...lacking]) {
      await cluster.api("POST /v1/volumes/{name}/clone", { name: "single", as: `on${brick}` });
      await cluster.submit({ type: "pinVolume", name: `on${brick}`, brick });
    }
    await cluster.run(20_000);
    await cluster.volume("target");
    for (const { extent } of readExtents(cluster)) {
      for (const brick of lacking) cluster.node(brick).store.chunks.drop(extent.key);
    }
    const source = { uuid: cluster.state.volumes.on2!.uuid, offsetBytes: 0 };
    const outcome = await host.complete(cluster.volumeAt(1, "target")!.copyFrom(source, 0, MiB));
    assert.ok(outcome.ok);
    const { branch } = cluster.state.volumes.target!;
    const copied = [...readExtents(cluster)].filter((read) => read.branch === branch);
    const machines = copied.map(({ extent }) => cluster.machines.count(extent.holders));
    assert.deepEqual(new Set(machines), new Set([2]));
  }
});

test("EXTENDED COPY shares chunks that have a copy on a draining brick", async () => {
  const { cluster, host } = await startUneven();
  await cluster.volume("target");
  await host.append(blocksIn(20));
  await cluster.submit({ type: "drainBrick", number: 4, drain: true });
  await cluster.run(120_000);
  const { uuid } = cluster.disk.record;
  const target = cluster.volumeAt(1, "target")!;
  // The drain has stalled for lack of space, so a copy of the data would be refused.
  for (let offsetBytes = 0; offsetBytes < 20 * MiB; offsetBytes += MiB) {
    assert.ok((await host.complete(target.copyFrom({ uuid, offsetBytes }, 0, MiB))).ok);
  }
  assert.ok(cluster.state.bricks[4]!.moving);
});

test("new data are refused in the end, although overwrites give rebalancing ever more to move", async () => {
  const { cluster, host } = await startUneven();
  // These data make machine a look as if it lacked some chunks.
  await addSingle({ cluster, host }, 6, 3);
  await host.append(blocksIn(1));
  void host.fill({ first: host.filledCount, count: blocksIn(30) });
  for (let round = 0; !host.outcomes.has("no_space"); round += 1) {
    assert.ok(round < 100, "the host still waits");
    await host.complete(host.write({ first: 0, count: 64 }));
    await cluster.run(3000);
  }
});

test("a drain that lacks space on a second machine is refused, or waits", async () => {
  const { cluster, host } = await startUneven();
  await host.append(blocksIn(20));
  await cluster.run(5000);
  const refusal = await cluster.at(1).ask("POST /v1/bricks/{number}/drain", { number: 4 });
  assert.match(JSON.stringify(refusal), /cannot drain brick 4: .* outside the largest failure/);
  await cluster.submit({ type: "drainBrick", number: 4, drain: true });
  await cluster.run(120_000);
  assert.equal(isAnyTogether(cluster), false);
  assert.match(
    await statusText(cluster),
    /space_low.*outside machine a.*drain 4 --cancel.*do not fit/,
  );
  assert.doesNotMatch(await statusText(cluster), /wait, or `endisk brick drain/);
  await cluster.join();
  await cluster.until(() => !cluster.state.bricks[4]!.moving);
  assert.equal(isAnyTogether(cluster), false);
  await host.verify();
});

test("an empty volume with more copies does not make a drain seem to fit", async () => {
  const { cluster, host } = await startUneven();
  await cluster.volume("wide", { copies: 3 });
  await host.append(blocksIn(16));
  await cluster.run(5000);
  const refusal = await cluster.at(1).ask("POST /v1/bricks/{number}/drain", { number: 4 });
  assert.match(JSON.stringify(refusal), /cannot drain brick 4: .* outside the largest failure/);
});

test("copies that are not made yet do not make a drain seem to fit", async () => {
  const { cluster, host } = await startUneven();
  await host.append(blocksIn(16));
  await cluster.run(5000);
  await cluster.submit({ type: "protectVolume", name: volumeName, copies: 3 });
  const refusal = await cluster.at(1).ask("POST /v1/bricks/{number}/drain", { number: 4 });
  assert.match(JSON.stringify(refusal), /cannot drain brick 4: .* outside the largest failure/);
});

test("a drain ends even if other data must first move to the large machine", async () => {
  const { cluster, host } = await startUneven();
  await cluster.takeDown(1, 2);
  await host.append(blocksIn(9));
  await cluster.boot(1, 2);
  await cluster.submit({ type: "setRebalance", mode: "off" });
  await cluster.join();
  await cluster.run(5000);
  await host.append(blocksIn(9));
  await cluster.run(5000);
  await cluster.api("POST /v1/bricks/{number}/drain", { number: 5 });
  await cluster.submit({ type: "setRebalance", mode: "idle" });
  await cluster.until(() => !cluster.state.bricks[5]!.moving, 600_000);
  assert.equal(isAnyTogether(cluster), false);
  await host.verify();
});

test("a rebuild puts copies on one machine if nothing else has space, and status says so", async () => {
  const { cluster, host } = await startUneven();
  await host.append(blocksIn(20));
  await cluster.takeDown(4);
  await cluster.submit({ type: "brickFailed", number: 4 });
  await cluster.until(() => !cluster.state.bricks[4]!.moving, 300_000);
  assert.match(await statusText(cluster), /machine a has all copies.*add space in another/);
  await cluster.join();
  await cluster.poll(() => !isAnyTogether(cluster));
  await host.verify();
});

test("a deleted volume makes way once only one machine has space", async () => {
  const { cluster, host } = await startUneven();
  await cluster.volume("old");
  await cluster.api("POST /v1/volumes/{name}/delete", { name: "old" });
  assert.equal(Object.keys(cluster.state.deleted).length, 1);
  await host.overfill();
  assert.deepEqual(cluster.state.deleted, {});
});

test("a second copy waits rather than join the first on its machine", async () => {
  const { cluster, host } = await startUneven({ copies: 1 });
  await host.append(blocksIn(30));
  await cluster.submit({ type: "protectVolume", name: volumeName, copies: 2 });
  await cluster.run(60_000);
  assert.match(await statusText(cluster), /copies_blocked/);
  await host.overfill();
  assert.equal(isAnyTogether(cluster), false);
});

test("can-stop refuses while writes would wait for the last other machine with space", async () => {
  const { cluster, host } = await startUneven();
  await cluster.submit({ type: "setRebalance", mode: "off" });
  await host.overfill();
  await cluster.join();
  await cluster.run(30_000);
  const { reasons } = await cluster.api("GET /v1/bricks/{number}/can-stop", { number: 5 });
  assert.match(reasons.join(), /would wait for space, because bricks 3, 4 are full/);
  await cluster.takeDown(5);
  const writing = host.fill({ first: host.filledCount, count: blocksIn(4) });
  const status = await statusText(cluster);
  assert.match(status, /writes of new data wait.*start brick 5/);
  assert.doesNotMatch(status, /new writes get/);
  await cluster.boot(5);
  await host.complete(writing);
  assert.equal(isAnyTogether(cluster), false);
  await host.verify();
});

test("a small second machine does not stop the writes of the first, and status warns", async () => {
  const { cluster, host } = await startUneven({ bricks: 3 });
  await host.append(blocksIn(20));
  assert.match(await statusText(cluster), /machine a has all copies/);
});

test("a witness that would stop writes cannot join; after a spare, status names the way out", async () => {
  const { cluster, host } = await startUneven({ bricks: 3 });
  await host.append(blocksIn(20));
  await cluster.run(5000);
  await cluster.submit({ type: "addJoinToken", id: "w", hash: "a".repeat(64), lifeMs: 60_000 });
  const witness = { ...cluster.factsOf(4), spare: true, witness: true as const };
  const reply = await host.complete(joiningAt(cluster.node(1)).join("w", witness, "10.0.0.9"));
  assert.match(JSON.stringify(reply), /cannot join: with a witness, writes need space in two/);
  await cluster.join({ spare: true });
  assert.match(await statusText(cluster), /space_exhausted.*endisk brick use 4/);
  await cluster.api("POST /v1/bricks/{number}/use", { number: 4 });
  await cluster.run(2000);
  await host.append(blocksIn(1));
});

test("status says where a new brick helps, also while each machine has only one", async () => {
  const { cluster, host } = await startUneven(oneBrickEach);
  await host.overfill();
  assert.match(await statusText(cluster), /space_exhausted.*new bricks outside machine a/);
});
