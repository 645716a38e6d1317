import assert from "node:assert/strict";
import { test } from "node:test";
import { linkReportMsMax } from "../../../brick/rpc/relay.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { ClusterScene } from "../rules/testing/cluster-scene.ts";
import { eventTexts, problemsAt, untilProblems } from "../testing/status-scene.ts";

/** Ways in which the link between two running bricks can break. */

const shapes = [
  { name: "both ways between two followers", withLeader: false, isOneWay: false },
  { name: "one way between two followers", withLeader: false, isOneWay: true },
  { name: "both ways to the leader", withLeader: true, isOneWay: false },
];

for (const { name, withLeader, isOneWay } of shapes) {
  test(`a link broken ${name} is reported; I/O and GC continue`, async () => {
    const scene = await ClusterScene.begin({ gcEveryMs: 500 });
    const { network } = scene.cluster.world;
    const gateway = scene.otherThan(scene.raftLeader);
    const other = withLeader ? scene.raftLeader : scene.otherThan(gateway, scene.raftLeader);
    await scene.write(gateway, 0, "before");
    network.set(other, gateway, { cut: true });
    network.set(gateway, other, { cut: !isOneWay });
    await scene.run(linkReportMsMax + 1000);
    const ends = `bricks ${Math.min(gateway, other)} and ${Math.max(gateway, other)}`;
    for (const brick of scene.cluster.bricks) {
      const reported = (await problemsAt(scene, brick)).map(({ what }) => what);
      assert.deepEqual(reported, [`${ends} cannot reach each other`], `at brick ${brick}`);
    }

    const { marked } = scene.state.gc;
    for (const brick of scene.cluster.bricks) {
      assert.equal(await scene.answerTo(scene.ask(brick, 1, `by ${brick}`, MiB)), "good");
      await scene.write(brick, 2, `by ${brick}`, grainBytes);
      assert.deepEqual(await scene.readEverywhere(1), new Set([`by ${brick}`]));
    }
    await scene.until(() => scene.state.gc.marked > marked + 1);

    scene.heal();
    await untilProblems(scene, gateway, [], 5000);
    assert.deepEqual(eventTexts(scene, "link_broken"), [`${ends} cannot reach each other`]);
    assert.deepEqual(eventTexts(scene, "link_restored"), [`${ends} reach each other again`]);
    const relayed = () => [...scene.cluster.nodes.values()].map(({ relay }) => relay.relayedCount);
    await scene.run(2000);
    const before = relayed();
    await scene.write(other, 1, "directly");
    assert.deepEqual(relayed(), before);
  });
}

test("a brick that is down, frozen or isolated is not reported as a broken link", async () => {
  const scene = await ClusterScene.begin();
  const brick = scene.otherThan(scene.raftLeader);
  scene.crash(brick);
  await scene.run(10_000);
  await scene.start(brick);
  await scene.back(brick);
  scene.cluster.world.machine(brick).freeze(10_000);
  await scene.run(15_000);
  scene.isolate(brick);
  await scene.run(10_000);
  scene.heal();
  await scene.run(10_000);
  assert.deepEqual(eventTexts(scene, "link_broken"), []);
});
