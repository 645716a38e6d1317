import assert from "node:assert/strict";
import { test } from "node:test";
import { type StopStep, stopSteps } from "../../../control/node/planned-stop.ts";
import { previewCommand } from "../../../control/state/committed-entry.ts";
import { messageType } from "../../formats/message-table.ts";
import { SimCluster } from "../sim-cluster.ts";
import { watchLeases } from "../testing/leases.ts";
import { assertBelow, roles, sceneFor, useFor } from "./scene.ts";

test("a planned stop hardly pauses a host, whatever the brick's role", async () => {
  for (const role of roles) {
    const { cluster, victim, portal } = await sceneFor(role);
    const staleLeases = watchLeases(cluster);
    const primaries: number[] = [];
    cluster.world.traces.on("brick.stopping", { step: "lease" }, () =>
      primaries.push(cluster.shard().primary),
    );
    cluster.beginStop(victim);
    assertBelow(await useFor(cluster, portal, 4000), 150, role);
    assert.ok(primaries.length === 1 && primaries[0] !== victim, "it leads until its lease ends");
    assert.ok(cluster.isDown(victim) && !cluster.nodes.has(victim));
    await cluster.bringBack(victim);
    await cluster.disk.verify({ through: victim });
    assert.deepEqual([staleLeases, cluster.copiedBytes], [[], 0]);
    assert.equal(cluster.state.bricks[victim]!.isStopping, undefined);
  }
});

test("a stop that is killed at any step is no worse than a crash", async () => {
  for (const step of Object.keys(stopSteps) as StopStep[]) {
    for (const afterMs of [0, 2]) {
      const { cluster, victim, portal } = await sceneFor("gateway and leader");
      cluster.beginStop(victim, { step, afterMs });
      assertBelow(await useFor(cluster, portal, 5000, true), 5000, step);
      await cluster.bringBack(victim);
      await cluster.disk.verify({ through: victim });
      assert.equal(cluster.copiedBytes, 0);
    }
  }
});

test("a brick that has given its lease back serves nothing, even before it hears so", async () => {
  const { cluster, victim, portal } = await sceneFor("gateway");
  await cluster.disk.writeText(victim, 20, "old");
  assert.equal(await cluster.disk.readText(victim, 20), "old");
  const { control, store, map } = cluster.node(victim);
  const own = { number: victim, boot: store.superblock.boot };
  await cluster.world.complete(control.submit({ type: "beginStop", ...own }));
  for (const brick of cluster.bricks) if (brick !== victim) cluster.hold(brick, victim);
  void control.surrenderLease();
  await cluster.until(() => cluster.isDown(victim), 100);
  await cluster.disk.writeText(portal, 20, "new");
  assert.ok(!map.led()[0]!.effects.leaseValid());
  assert.equal(await cluster.answerTo(cluster.disk.askRead(victim, 20), 500), null);
  assert.ok(!previewCommand(cluster.state, { type: "brickUp", ...own }).ok, "a late keepalive");
});

test("the bricks of a machine stop together, and give nothing to each other", async () => {
  const cluster = await SimCluster.start({ bricks: 6, machines: ["a", "a", "b", "b", "c", "c"] });
  await cluster.disk.scatter({ through: 1 });
  await cluster.run(3000);
  const gateways: number[] = [];
  cluster.world.traces.on("attachment.moving", {}, ({ fields }) =>
    gateways.push(Number(fields.to)),
  );
  for (const brick of [1, 2]) cluster.beginStop(brick);
  assertBelow(await useFor(cluster, 5, 5000), 150);
  assert.ok(gateways.length === 1 && gateways[0]! > 2, `moved to ${gateways}`);
  await cluster.bringBack(1, 2);
  await cluster.disk.verify();
  assert.equal(cluster.copiedBytes, 0);
});

test("a whole cluster stops at once with its views, so any majority can start it", async () => {
  for (const absent of [1, 2, 3]) {
    const { cluster } = await sceneFor("replica");
    const { clock, traces } = cluster.world;
    const [sinceMs, views] = [clock.nowMs, [] as unknown[]];
    traces.on("shard.view", {}, ({ fields }) => views.push(fields));
    await cluster.stop(1, 2, 3);
    assertBelow(clock.nowMs - sinceMs, 1500, "the stop");
    assert.deepEqual(views, []);
    await cluster.boot(...cluster.bricks.filter((brick) => brick !== absent));
    await cluster.disk.verify({ retry: true });
  }
});

test("a stop ends in time although the brick is cut off at one of its steps", async () => {
  for (const step of Object.keys(stopSteps)) {
    const { cluster, victim, portal } = await sceneFor("gateway and leader");
    cluster.world.traces.on("brick.stopping", {}, ({ fields }) => {
      if (fields.step === step) cluster.isolate(victim);
    });
    await cluster.stop(victim);
    await cluster.disk.verify({ through: portal, retry: true });
  }
});

test("a stop hands over although the brick's lease has just lapsed", async () => {
  const { cluster, victim } = await sceneFor("replica");
  const { clock } = cluster.world;
  const leader = cluster.raftLeader;
  cluster.lose(leader, messageType.keepalive);
  await cluster.until(() => !cluster.isLeased(victim));
  cluster.beginStop(victim);
  const sinceMs = clock.nowMs;
  await cluster.run(200);
  cluster.lose(null);
  await cluster.until(() => !cluster.nodes.has(victim));
  assert.ok(cluster.isDown(victim) && cluster.state.bricks[victim]!.isStopping);
  assertBelow(clock.nowMs - sinceMs, 3000, "the stop");
});

test("a brick that stops gives up the lead of all its shards before its lease", async () => {
  const cluster = await SimCluster.start({ shardCount: 64 });
  const ledCount = () => cluster.state.shards.filter(({ primary }) => primary === 2).length;
  await cluster.until(() => cluster.isWhole() && ledCount() > 16);
  cluster.beginStop(2);
  await cluster.untilTrace("brick.stopping", { step: "lease" });
  assert.equal(ledCount(), 0);
});
