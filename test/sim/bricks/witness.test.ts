import assert from "node:assert/strict";
import { test } from "node:test";
import { isReachable } from "../../../brick/cluster/cluster-state.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import type { Problem } from "../../../control/api/resources/cluster-resources.ts";
import { RepairScene } from "../testing/repair-scene.ts";
import { apiAt } from "../testing/sim-api.ts";

/** Two machines with data, and a witness that only votes. */

const [a, b, witness] = [1, 2, 3];

async function sceneWithWitness(seed: number): Promise<RepairScene> {
  const scene = new RepairScene(seed, { bricks: 2 });
  await scene.begin();
  await scene.cluster.join({ witness: true });
  await scene.cluster.world.runUntil(() =>
    Object.values(scene.state.bricks).every(({ voter }) => voter),
  );
  return scene;
}

async function canStop({ cluster }: RepairScene, number: BrickNumber): Promise<boolean> {
  const asked = apiAt(cluster.nodes.get(witness)!)("GET /v1/bricks/{number}/can-stop", { number });
  const reply = await cluster.world.complete(asked);
  return reply.ok && reply.value.canStop;
}

async function restart({ cluster }: RepairScene, brick: BrickNumber): Promise<void> {
  cluster.start(brick);
  await cluster.world.runUntil(() => cluster.volumeAt(brick) !== undefined);
}

test("two machines restart in turn as soon as can-stop allows it, and all data stay readable", async () => {
  const scene = await sceneWithWitness(1);
  const { world } = scene.cluster;
  for (const [stopped, other] of [
    [a, b],
    [b, a],
    [a, b],
  ] as const) {
    for (let tries = 0; !(await canStop(scene, stopped)); tries += 1) {
      assert.ok(tries < 3000, `brick ${stopped} can never stop`);
      await world.runFor(20);
    }
    await scene.crashForGood(stopped);
    await scene.readBack(other);
    await scene.write(other);
    await scene.fill(other, 100);
    assert.equal(await canStop(scene, other), false);
    await restart(scene, stopped);
  }
});

test("the machine that missed writes never serves old data, with the witness as its quorum", async () => {
  const scene = await sceneWithWitness(2);
  const { cluster } = scene;
  await scene.crashForGood(a);
  await scene.write(b);
  cluster.crash(b);
  await restart(scene, a);
  await cluster.world.runUntil(() => !isReachable(scene.state.bricks[b]));
  const read = await cluster.world.complete(cluster.volumeAt(a)!.read(0, 4096), 120_000);
  assert.equal(read.ok, false);
  const status = await cluster.world.complete(apiAt(cluster.nodes.get(a)!)("GET /v1/status"));
  assert.ok(status.ok && !status.value.health.dataIsSafe);
  const [{ what, severity, advice }] = status.value.health.problems as [Problem];
  assert.deepEqual([what, severity], ["brick 2 is down", "critical"]);
  assert.match(advice, /without it, some data cannot be reached/);
  await restart(scene, b);
  await scene.readBack(a);
});

test("a witness hands the leadership on, offers no portal, and replaces no lost brick", async () => {
  const scene = await sceneWithWitness(3);
  const { cluster } = scene;
  const leader = () => cluster.nodes.get(witness)!.control.leader();
  for (let tries = 0; leader() !== witness; tries += 1) {
    assert.ok(tries < 20, "the witness is never elected");
    const old = leader();
    await scene.crashForGood(old);
    await cluster.world.runUntil(() => ![0, old].includes(leader()));
    const isElected = leader() === witness;
    await restart(scene, old);
    if (isElected) break;
  }
  await cluster.world.runFor(30_000);
  assert.ok([a, b].includes(leader()));
  assert.deepEqual(
    cluster.nodes
      .get(a)!
      .volumes.portals()
      .map(({ tag }) => tag),
    [a, b],
  );
  const use = apiAt(cluster.nodes.get(a)!)("POST /v1/bricks/{number}/use", { number: witness });
  assert.equal((await cluster.world.complete(use)).ok, false);
  await scene.crashForGood(b);
  await cluster.submit({ type: "removeBrick", number: b, drained: false, force: true });
  await scene.write(a);
  assert.ok(scene.state.bricks[witness]!.spare);
  assert.ok([...scene.extents()].every(({ holders }) => !holders.includes(witness)));
});
