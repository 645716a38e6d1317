import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrickNumber } from "../../../brick/sizes.ts";
import type { Problem } from "../../../control/api/resources/cluster-resources.ts";
import type { SimCluster } from "../sim-cluster.ts";
import { extentsOf, startWithData } from "../testing/replication.ts";
import { apiAt } from "../testing/sim-api.ts";

/** Two machines with data, and a witness that only votes. */

const [a, b, witness] = [1, 2, 3];

async function startWithWitness(): Promise<SimCluster> {
  const cluster = await startWithData({ bricks: 2 });
  await cluster.join({ witness: true });
  await cluster.until(() => Object.values(cluster.state.bricks).every(({ voter }) => voter));
  return cluster;
}

async function canStop(cluster: SimCluster, number: BrickNumber): Promise<boolean> {
  const reply = await cluster.at(witness).ask("GET /v1/bricks/{number}/can-stop", { number });
  return reply.ok && reply.value.canStop;
}

async function restart(cluster: SimCluster, brick: BrickNumber): Promise<void> {
  cluster.start(brick);
  await cluster.until(() => cluster.volumeAt(brick) !== undefined);
}

test("two machines restart in turn as soon as can-stop allows it, and all data stay readable", async () => {
  const cluster = await startWithWitness();
  const { world } = cluster;
  for (const [stopped, other] of [
    [a, b],
    [b, a],
    [a, b],
  ] as const) {
    for (let tries = 0; !(await canStop(cluster, stopped)); tries += 1) {
      assert.ok(tries < 3000, `brick ${stopped} can never stop`);
      await world.runFor(20);
    }
    await cluster.takeDown(stopped);
    await cluster.disk.verify({ through: other });
    await cluster.disk.scatter({ through: other });
    await cluster.disk.fill(100, { through: other });
    assert.equal(await canStop(cluster, other), false);
    await restart(cluster, stopped);
  }
});

test("the machine that missed writes never serves old data, with the witness as its quorum", async () => {
  const cluster = await startWithWitness();
  await cluster.takeDown(a);
  await cluster.disk.scatter({ through: b, retry: true });
  cluster.crash(b);
  await restart(cluster, a);
  await cluster.until(() => cluster.isDown(b));
  const read = await cluster.world.complete(cluster.volumeAt(a)!.read(0, 4096), 120_000);
  assert.equal(read.ok, false);
  const status = await cluster.world.complete(apiAt(cluster.node(a))("GET /v1/status"));
  assert.ok(status.ok && !status.value.health.dataIsSafe);
  const [{ what, severity, advice }] = status.value.health.problems as [Problem];
  assert.deepEqual([what, severity], ["brick 2 is down", "critical"]);
  assert.match(advice, /brick 1 has missed writes/);
  await restart(cluster, b);
  await cluster.disk.verify({ through: a });
});

test("a witness hands the leadership on, offers no portal, and replaces no lost brick", async () => {
  const cluster = await startWithWitness();
  const leader = () => cluster.node(witness).control.leader();
  await cluster.handOver(witness);
  await cluster.run(30_000);
  assert.ok([a, b].includes(leader()));
  assert.deepEqual(
    cluster
      .node(a)
      .volumes.portals()
      .map(({ tag }) => tag),
    [a, b],
  );
  await cluster.at(a).refusal("POST /v1/bricks/{number}/use", { number: witness });
  await cluster.takeDown(b);
  await cluster.submit({ type: "removeBrick", number: b, drained: false, force: true });
  await cluster.disk.scatter({ through: a });
  assert.ok(cluster.state.bricks[witness]!.spare);
  assert.ok(extentsOf(cluster).every(({ holders }) => !holders.includes(witness)));
});
