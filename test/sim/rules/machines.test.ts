import assert from "node:assert/strict";
import { test } from "node:test";
import { replicasOf } from "../../../brick/cluster/cluster-state.ts";
import { freeBytesOf } from "../../../brick/cluster/space/brick-space.ts";
import { diskProbePath } from "../../../brick/metrics/disk-probe.ts";
import { type BrickNumber, GiB, grainBytes } from "../../../brick/sizes.ts";
import { clusterStatus } from "../../../control/api/admin/cluster-status.ts";
import { brickHosts } from "../../../control/api/certificate.ts";
import { askStats } from "../../../control/node/brick-stats.ts";
import { bricksText } from "../../../tools/endisk/commands/status.ts";
import { certificateOf } from "../../../tools/endisk/server/http-front.ts";
import { messageType } from "../../formats/message-table.ts";
import { shortOfCopies } from "../engine/copies.ts";
import type { SimClusterOptions } from "../sim-cluster.ts";
import { SimCluster } from "../sim-cluster.ts";
import { writeUntil } from "../testing/busy-host.ts";
import { grainCount, liveExtents, protect, startForCodes, verifyAll } from "../testing/codes.ts";
import { copiesOf } from "../testing/replication.ts";
import { eventTexts } from "../testing/status.ts";

/** Machines with several bricks. A layout such as "aab" names each brick's machine. */

const grains = Array.from({ length: 12 }, (_, grain) => grain);

/** Starts a cluster with the bricks before the space in `layout`. The others join later. */
function begin(layout: string, more: SimClusterOptions = {}): Promise<SimCluster> {
  const bricks = layout.split(" ")[0]!.length;
  return SimCluster.start({ bricks, machines: [...layout.replace(" ", "")], ...more });
}

function on(cluster: SimCluster, machine: string): BrickNumber[] {
  return cluster.bricks.filter((brick) => cluster.machines.of(brick) === machine);
}

/** Writes both separate chunks and small inline chunks, which are stored in map entries. */
async function fill(cluster: SimCluster, portal: BrickNumber): Promise<void> {
  for (const grain of grains) {
    await cluster.disk.writeText(
      portal,
      grain,
      `text ${grain}`,
      grain % 3 === 0 ? undefined : grainBytes,
    );
  }
}

async function readAllWithout(cluster: SimCluster, machine: string): Promise<void> {
  cluster.crash(...on(cluster, machine));
  const [portal] = cluster.nodes.keys();
  for (const grain of grains)
    assert.equal(await cluster.disk.readText(portal!, grain), `text ${grain}`);
}

async function statusOf(cluster: SimCluster) {
  const node = cluster.node(cluster.raftLeader);
  const bricks = [...cluster.nodes.keys()];
  const asked = Promise.all(bricks.map((brick) => askStats(node.calls, brick)));
  const stats = await cluster.world.complete(asked);
  const reports = new Map(bricks.map((brick, at) => [brick, stats[at]!]));
  const activity = { traffic: new Map(), connected: new Map() };
  const status = clusterStatus({ node, stats: reports, activity });
  const told = status.health.problems.flatMap((problem) => [problem, ...problem.effects]);
  return { ...status, ...status.health, told: told.map(({ code, what }) => `${code}: ${what}`) };
}

function untilApart(cluster: SimCluster): Promise<void> {
  const isApart = () =>
    cluster.isWhole() &&
    cluster.machines.weakness(cluster.state, cluster.bricks) === null &&
    shortOfCopies(cluster) === null;
  return cluster.poll(isApart);
}

test("a cluster that grew machine by machine survives the loss of the first machine", async () => {
  const cluster = await begin("aaabb cc");
  await fill(cluster, 1);
  await cluster.join();
  await cluster.join();
  await cluster.run(5000);
  assert.deepEqual((await statusOf(cluster)).told, []);
  await readAllWithout(cluster, "a");
  await cluster.run(5000);
  const { told, dataIsSafe, bricks } = await statusOf(cluster);
  assert.equal(told[0], "brick_down: bricks 1, 2, 3 on a are down");
  assert.equal(bricks.map((brick) => brick.machine).join(""), "aaabbcc");
  assert.match(bricksText(bricks), /^ *4 .* b /m);
  const events = cluster.node(cluster.raftLeader).control.events().records;
  assert.ok(events.some(({ text }) => text.startsWith("brick 2 on a is down")));
  assert.equal(dataIsSafe, true, told.join("\n"));
});

test("five bricks survive the loss of the machine that has three of them", async () => {
  const cluster = await begin("aaabc");
  await fill(cluster, 1);
  await readAllWithout(cluster, "a");
});

test("data written on one machine is spread over machines that join later", async () => {
  const cluster = await begin("aaa bc", { shardCount: 2 });
  await cluster.submit({ type: "setRebalance", mode: "off" });
  await fill(cluster, 1);
  assert.match((await statusOf(cluster)).told.join(), /^one_machine: machine a has all data/);
  cluster.world.network.filter = (_from, _to, { type }) => type !== messageType.chunkCopy;
  await cluster.join();
  await cluster.run(3000);
  const told = (await statusOf(cluster)).told.join("\n");
  assert.match(told, /^copies_together: machine a has all copies of some data/m);
  assert.match(told, /^domain_decides: machine a has 3 of 3 voters/m);
  cluster.lose(null);
  await cluster.join();
  await untilApart(cluster);
  await cluster.run(35_000);
  assert.deepEqual((await statusOf(cluster)).told, []);
  await readAllWithout(cluster, "a");
});

test("a write waits for a slow machine rather than put both copies on one machine", async () => {
  const cluster = await begin("aabb");
  await cluster.disk.writeText(1, 0, "attached");
  const far = on(cluster, "b");
  cluster.world.network.filter = (_from, to, { type }) =>
    !far.includes(to) || (type !== messageType.chunkPut && type !== messageType.chunkPuts);
  const asked = cluster.disk.askWrite(1, 1, "large", grainBytes);
  assert.equal(await cluster.answerTo(asked, 1500), null);
  cluster.lose(null);
  assert.equal(await cluster.answerTo(asked, 20_000), "good");
  assert.equal(cluster.machines.count(copiesOf(cluster, 1)), 2);
});

test("a temporary map replica is not placed on the machine of the surviving replica", async () => {
  const cluster = await begin("aaabbbcc", { shardCount: 4 });
  const { machines } = cluster;
  for (const machine of "abc") {
    // Also stop the idle bricks, so that the first choice for a temporary replica may be down.
    const learners = cluster.bricks.filter((brick) => !cluster.state.bricks[brick]!.voter);
    const busy = new Set(cluster.state.shards.flatMap(({ members }) => members));
    const idle = learners.filter((brick) => !busy.has(brick));
    const away = [...new Set([...on(cluster, machine), ...idle])];
    await cluster.takeDown(...away);
    for (let ms = 0; ms < 3000; ms += 10) {
      await cluster.run(10);
      assert.equal(machines.shardOnOne(cluster.state), null);
    }
    await cluster.boot(...away);
    await cluster.settled();
  }
});

test("replicas that share a machine move to a new one if the preferred machine is down", async () => {
  const cluster = await begin("aaab c", { shardCount: 8 });
  cluster.crash(4);
  await cluster.until(() => cluster.state.shards.every((shard) => !replicasOf(shard).includes(4)));
  await cluster.run(3000);
  await cluster.join();
  await cluster.until(
    () => cluster.state.shards.every(({ members }) => members.includes(5)),
    20_000,
  );
});

test("data written while the other machine was down is copied there when it returns", async () => {
  const cluster = await begin("aaab");
  await cluster.takeDown(4);
  await fill(cluster, 1);
  assert.match((await statusOf(cluster)).told.join("\n"), /^copies_together: machine a/m);
  await cluster.boot(4);
  await untilApart(cluster);
  for (const grain of grains) assert.ok(copiesOf(cluster, grain).includes(4));
});

test("a machine that restarts stays one failure domain, and nothing is copied", async () => {
  const cluster = await begin("aabbcc");
  await fill(cluster, 3);
  const idsOf = () => Object.values(cluster.state.bricks).map(({ machine }) => machine!.id);
  const before = idsOf();
  cluster.crash(1, 2);
  await cluster.until(() => cluster.isDown(1) && cluster.isDown(2));
  for (const brick of [1, 2]) {
    await cluster.boot(brick);
    await cluster.until(() => !cluster.isDown(brick));
    assert.deepEqual(idsOf(), before);
  }
  await cluster.run(5000);
  assert.equal(cluster.copiedBytes, 0);
});

test("if a disk moves to the machine with its other copies, the copies are spread again", async () => {
  const cluster = await begin("abcde", { shardCount: 1 });
  await fill(cluster, 1);
  await cluster.run(5000);
  // Move a brick without a map replica, so that no view changes.
  const isFree = (brick: BrickNumber) => brick !== 1 && !cluster.shard().members.includes(brick);
  const holders = grains
    .map((grain) => copiesOf(cluster, grain))
    .find((some) => some.some(isFree))!;
  const moves = holders.find(isFree)!;
  const stays = holders.find((brick) => brick !== moves)!;
  const { machines } = cluster;
  cluster.crash(moves);
  machines.names[moves - 1] = machines.of(stays);
  await cluster.bringBack(moves);
  await untilApart(cluster);
  await readAllWithout(cluster, machines.of(stays));
});

test("a new encryption key is not used while only one machine has it", async () => {
  const cluster = await begin("aaabc");
  cluster.world.network.filter = (_from, to, { type }) => to <= 3 || type !== messageType.keyPut;
  const making = cluster.node(1).keys.make("1".repeat(32), 2);
  assert.equal((await cluster.world.complete(making, 120_000)).ok, false);
});

test("a disk that moves to another rack leaves nothing twice on its new machine", async () => {
  for (const isCoded of [false, true]) {
    const cluster = await startForCodes({ machines: [..."abcde"], domains: [..."vwxyz"] });
    if (isCoded) await protect(cluster, { dataFragments: 2 });
    const [stays, moves] = liveExtents(cluster)[0]!.holders as [number, number];
    const { machines } = cluster;
    await cluster.takeDown(moves);
    machines.names[moves - 1] = machines.of(stays);
    await cluster.bringBack(moves);
    await cluster.poll(() =>
      liveExtents(cluster).every(({ holders }) => machines.count(holders) === holders.length),
    );
    await untilApart(cluster);
    const told = `has come from machine .; it is in domain ${"vwxyz"[stays - 1]}`;
    assert.match(eventTexts(cluster, "brick_moved").join(), new RegExp(told));
    cluster.crash(stays, moves);
    await verifyAll(cluster);
  }
});

test("fragments that share a machine are spread once another machine is back", async () => {
  const cluster = await startForCodes({ machines: [..."abcde"] });
  await protect(cluster, { dataFragments: 2 });
  // The primary must stay, because a new one scans anyway.
  const { primary } = cluster.shard();
  const { holders } = liveExtents(cluster).find((extent) => extent.holders.includes(primary))!;
  const moves = holders.find((brick) => brick !== primary)!;
  const away = cluster.bricks.filter((brick) => !holders.includes(brick));
  const { machines } = cluster;
  const apartCount = () =>
    liveExtents(cluster).filter((extent) => machines.count(extent.holders) === 3).length;
  for (const brick of away) await cluster.takeDown(brick);
  cluster.crash(moves);
  machines.names[moves - 1] = machines.of(primary);
  await cluster.boot(moves);
  await cluster.run(20_000);
  assert.ok(apartCount() < grainCount);
  await cluster.boot(...away);
  await cluster.poll(() => apartCount() === grainCount);
  assert.equal(cluster.shard().primary, primary);
  await untilApart(cluster);
  cluster.crash(primary, moves);
  await verifyAll(cluster);
});

test("with fewer racks than copies, each copy gets a machine of its own", async () => {
  const cluster = await begin("aabb c", { domains: [..."xxyyy"], copies: 3, shardCount: 2 });
  await cluster.submit({ type: "setRebalance", mode: "off" });
  await fill(cluster, 1);
  cluster.world.network.filter = (_from, _to, { type }) => type !== messageType.chunkCopy;
  await cluster.join();
  await cluster.poll(async () => /copies_missing/.test((await statusOf(cluster)).told.join()));
  cluster.lose(null);
  const isApart = (bricks: readonly BrickNumber[]) => cluster.machines.count(bricks) === 3;
  const areAllApart = () =>
    liveExtents(cluster).every(({ holders }) => isApart(holders)) &&
    cluster.state.shards.every(({ members }) => members.length === 3 && isApart(members));
  await cluster.poll(areAllApart);
  const { copiedBytes } = cluster;
  await cluster.disk.fill(grains.length);
  await cluster.run(5000);
  assert.ok(areAllApart());
  assert.equal(cluster.copiedBytes, copiedBytes, "new writes need no repair");
});

test("a drain that leaves fewer machines than copies ends while a host writes", async () => {
  const cluster = await begin("aabc", { copies: 3, shardCount: 2 });
  await cluster.submit({ type: "drainBrick", number: 4, drain: true });
  await writeUntil(cluster, cluster.disk, () => !cluster.state.bricks[4]!.moving);
});

test("the certificate gets the address of a new brick, and programs keep their file", async () => {
  const cluster = await begin("abc d");
  const before = await cluster.api("POST /v1/certificate/make", { names: ["san.example"] });
  const old = cluster.state.certificate!;
  await cluster.join();
  await cluster.run(3000);
  const after = await cluster.api("GET /v1/certificate");
  assert.deepEqual(after.names, [...brickHosts(cluster.state), "san.example"]);
  assert.deepEqual([after.names.length, after.pem, after.selfSigned], [5, before.pem, true]);
  assert.equal(certificateOf(cluster.node(4))()?.cert, cluster.state.certificate!.chain);
  assert.doesNotMatch((await statusOf(cluster)).told.join(), /certificate/);
  const late = cluster
    .node(1)
    .control.submit({ type: "setCertificate", ...old, replaces: old.sealedKey });
  assert.equal((await cluster.world.complete(late)).ok, false);
});

test("bricks report no more space than their file system has, also if they share one", async () => {
  const disk = { capacityBytes: GiB };
  const cluster = await begin("aabc", { disk, fileSystems: [..."aabc"] });
  const quarters = () =>
    Object.values(cluster.state.bricks).map((brick) => Math.ceil((4 * freeBytesOf(brick)) / GiB));
  await cluster.run(5000);
  assert.deepEqual(quarters(), [2, 2, 4, 4]);
  const { space, told } = await statusOf(cluster);
  assert.ok(space.freeBytes < 3 * GiB);
  assert.match(
    told[0]!,
    /^capacity_reduced: brick 1 .* of 4GiB, but its file system leaves it 4\d\dMiB/,
  );
  for (const brick of cluster.bricks) cluster.world.machine(brick).disk.dials.capacityBytes *= 9;
  await cluster.run(5000);
  assert.deepEqual((await statusOf(cluster)).told, []);
});

test("an idle cluster writes only once a minute for a join token, and then only its probes", async () => {
  const cluster = await begin("abc");
  await cluster.run(70_000);
  const token = { id: "ab".repeat(8), hash: "cd".repeat(32), lifeMs: 90_000 };
  await cluster.submit({ type: "addJoinToken", ...token });
  const { version } = cluster.state;
  await cluster.run(100_000);
  assert.deepEqual([cluster.state.version - version, cluster.state.joinTokens], [2, {}]);
  const written = new Set<string>();
  for (const brick of cluster.bricks) {
    cluster.world.machine(brick).disk.stray = (path) => {
      written.add(path);
      return null;
    };
  }
  await cluster.run(70_000);
  assert.deepEqual([...written], [diskProbePath]);
});
