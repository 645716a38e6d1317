import assert from "node:assert/strict";
import { test } from "node:test";
import { replicasOf } from "../../../brick/cluster/cluster-state.ts";
import { type BrickNumber, grainBytes } from "../../../brick/sizes.ts";
import { clusterStatus } from "../../../control/api/admin/cluster-status.ts";
import { askStats } from "../../../control/node/brick-stats.ts";
import { bricksText } from "../../../tools/endisk/commands/status.ts";
import { messageType } from "../../formats/message-table.ts";
import { shortOfCopies } from "../engine/copies.ts";
import type { SimClusterOptions } from "../sim-cluster.ts";
import { ClusterScene } from "./testing/cluster-scene.ts";

/** Machines with several bricks. A layout such as "aab" names each brick's machine. */

const grains = Array.from({ length: 12 }, (_, grain) => grain);

/** Starts a cluster with the bricks before the space in `layout`. The others join later. */
function begin(layout: string, more: Partial<SimClusterOptions> = {}): Promise<ClusterScene> {
  const bricks = layout.split(" ")[0]!.length;
  return ClusterScene.begin({ bricks, machines: [...layout.replace(" ", "")], ...more });
}

function on({ cluster }: ClusterScene, machine: string): BrickNumber[] {
  return cluster.bricks.filter((brick) => cluster.machines.of(brick) === machine);
}

/** Writes both separate chunks and small inline chunks, which are stored in map entries. */
async function fill(scene: ClusterScene, portal: BrickNumber): Promise<void> {
  for (const grain of grains) {
    await scene.write(portal, grain, `text ${grain}`, grain % 3 === 0 ? undefined : grainBytes);
  }
}

async function readAllWithout(scene: ClusterScene, machine: string): Promise<void> {
  scene.crash(...on(scene, machine));
  const [portal] = scene.cluster.nodes.keys();
  for (const grain of grains) assert.equal(await scene.read(portal!, grain), `text ${grain}`);
}

async function statusOf(scene: ClusterScene) {
  const node = scene.node(scene.raftLeader);
  const bricks = [...scene.cluster.nodes.keys()];
  const asked = Promise.all(bricks.map((brick) => askStats(node.calls, brick)));
  const stats = await scene.cluster.world.complete(asked);
  const reports = new Map(bricks.map((brick, at) => [brick, stats[at]!]));
  const activity = { traffic: new Map(), connected: new Map() };
  const status = clusterStatus({ node, stats: reports, activity });
  const told = status.health.problems.flatMap((problem) => [problem, ...problem.effects]);
  return { ...status, ...status.health, told: told.map(({ code, what }) => `${code}: ${what}`) };
}

function untilApart(scene: ClusterScene): Promise<void> {
  const { cluster } = scene;
  const isApart = () =>
    cluster.isWhole() &&
    cluster.machines.weakness(scene.state, cluster.bricks) === null &&
    shortOfCopies(cluster) === null;
  return scene.until(isApart);
}

test("a cluster that grew machine by machine survives the loss of the first machine", async () => {
  const scene = await begin("aaabb cc");
  await fill(scene, 1);
  await scene.cluster.join();
  await scene.cluster.join();
  await scene.run(5000);
  assert.deepEqual((await statusOf(scene)).told, []);
  await readAllWithout(scene, "a");
  await scene.run(5000);
  const { told, dataIsSafe, bricks } = await statusOf(scene);
  assert.equal(told[0], "brick_down: bricks 1, 2, 3 on a are down");
  assert.equal(bricks.map((brick) => brick.machine).join(""), "aaabbcc");
  assert.match(bricksText(bricks), /^ *4 .* b /m);
  const events = scene.node(scene.raftLeader).control.events().records;
  assert.ok(events.some(({ text }) => text.startsWith("brick 2 on a is down")));
  assert.equal(dataIsSafe, true, told.join("\n"));
});

test("five bricks survive the loss of the machine that has three of them", async () => {
  const scene = await begin("aaabc");
  await fill(scene, 1);
  await readAllWithout(scene, "a");
});

test("data written on one machine is spread over machines that join later", async () => {
  const scene = await begin("aaa bc", { shardCount: 2 });
  await scene.cluster.submit({ type: "setRebalance", mode: "off" });
  await fill(scene, 1);
  assert.match((await statusOf(scene)).told.join(), /^one_machine: machine a has all data/);
  scene.cluster.world.network.filter = (_from, _to, { type }) => type !== messageType.chunkCopy;
  await scene.cluster.join();
  await scene.run(3000);
  const told = (await statusOf(scene)).told.join("\n");
  assert.match(told, /^copies_together: machine a has all copies of some data/m);
  assert.match(told, /^domain_decides: machine a has 3 of 3 voters/m);
  scene.lose(null);
  await scene.cluster.join();
  await untilApart(scene);
  await scene.run(35_000);
  assert.deepEqual((await statusOf(scene)).told, []);
  await readAllWithout(scene, "a");
});

test("a write waits for a slow machine rather than put both copies on one machine", async () => {
  const scene = await begin("aabb");
  await scene.write(1, 0, "attached");
  const far = on(scene, "b");
  scene.cluster.world.network.filter = (_from, to, { type }) =>
    !far.includes(to) || (type !== messageType.chunkPut && type !== messageType.chunkPuts);
  const asked = scene.ask(1, 1, "large", grainBytes);
  assert.equal(await scene.answerTo(asked, 1500), null);
  scene.lose(null);
  assert.equal(await scene.answerTo(asked, 20_000), "good");
  assert.equal(scene.cluster.machines.count(scene.copiesOf(1)), 2);
});

test("a temporary map replica is not placed on the machine of the surviving replica", async () => {
  const scene = await begin("aaabbbcc", { shardCount: 4 });
  const { machines } = scene.cluster;
  for (const machine of "abc") {
    // Also stop the idle bricks, so that the first choice for a temporary replica may be down.
    const learners = scene.cluster.bricks.filter((brick) => !scene.state.bricks[brick]!.voter);
    const busy = new Set(scene.state.shards.flatMap(({ members }) => members));
    const idle = learners.filter((brick) => !busy.has(brick));
    const away = [...new Set([...on(scene, machine), ...idle])];
    scene.crash(...away);
    await scene.until(() => away.every((brick) => scene.isDown(brick)));
    for (let ms = 0; ms < 3000; ms += 10) {
      await scene.run(10);
      assert.equal(machines.shardOnOne(scene.state), null);
    }
    await scene.start(...away);
    await scene.cluster.settled();
  }
});

test("replicas that share a machine move to a new one if the preferred machine is down", async () => {
  const scene = await begin("aaab c", { shardCount: 8 });
  scene.crash(4);
  await scene.until(() => scene.state.shards.every((shard) => !replicasOf(shard).includes(4)));
  await scene.run(3000);
  await scene.cluster.join();
  await scene.until(() => scene.state.shards.every(({ members }) => members.includes(5)), 20_000);
});

test("data written while the other machine was down is copied there when it returns", async () => {
  const scene = await begin("aaab");
  scene.crash(4);
  await scene.until(() => scene.isDown(4));
  await fill(scene, 1);
  assert.match((await statusOf(scene)).told.join("\n"), /^copies_together: machine a/m);
  await scene.start(4);
  await untilApart(scene);
  for (const grain of grains) assert.ok(scene.copiesOf(grain).includes(4));
});

test("a machine that restarts stays one failure domain, and nothing is copied", async () => {
  const scene = await begin("aabbcc");
  await fill(scene, 3);
  const idsOf = () => Object.values(scene.state.bricks).map(({ machine }) => machine!.id);
  const before = idsOf();
  scene.crash(1, 2);
  await scene.until(() => scene.isDown(1) && scene.isDown(2));
  for (const brick of [1, 2]) {
    await scene.start(brick);
    await scene.until(() => !scene.isDown(brick));
    assert.deepEqual(idsOf(), before);
  }
  await scene.run(5000);
  assert.equal(scene.cluster.copiedBytes, 0);
});

test("if a disk moves to the machine with its other copies, the copies are spread again", async () => {
  const scene = await begin("abcde");
  await fill(scene, 1);
  await scene.run(5000);
  // Move a brick without a map replica, so that no view changes.
  const isFree = (brick: BrickNumber) => brick !== 1 && !scene.shard().members.includes(brick);
  const holders = grains.map((grain) => scene.copiesOf(grain)).find((some) => some.some(isFree))!;
  const moves = holders.find(isFree)!;
  const stays = holders.find((brick) => brick !== moves)!;
  const { machines } = scene.cluster;
  scene.crash(moves);
  machines.names[moves - 1] = machines.of(stays);
  await scene.start(moves);
  await scene.back(moves);
  await untilApart(scene);
  await readAllWithout(scene, machines.of(stays));
});

test("a new encryption key is not used while only one machine has it", async () => {
  const scene = await begin("aaabc");
  scene.cluster.world.network.filter = (_from, to, { type }) =>
    to <= 3 || type !== messageType.keyPut;
  const making = scene.node(1).keys.make("1".repeat(32), 2);
  assert.equal((await scene.cluster.world.complete(making, 120_000)).ok, false);
});
