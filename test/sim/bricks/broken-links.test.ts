import assert from "node:assert/strict";
import { test } from "node:test";
import { linkReportMsMax } from "../../../brick/rpc/relay.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { SimCluster } from "../sim-cluster.ts";
import { eventTexts, problemsAt, untilProblems } from "../testing/status.ts";

/** Ways in which the link between two running bricks can break. */

const shapes = [
  { name: "both ways between two followers", withLeader: false, isOneWay: false },
  { name: "one way between two followers", withLeader: false, isOneWay: true },
  { name: "both ways to the leader", withLeader: true, isOneWay: false },
];

for (const { name, withLeader, isOneWay } of shapes) {
  test(`a link broken ${name} is reported; I/O and GC continue`, async () => {
    const cluster = await SimCluster.start({ gcEveryMs: 500 });
    const { network } = cluster.world;
    const gateway = cluster.otherThan(cluster.raftLeader);
    const other = withLeader ? cluster.raftLeader : cluster.otherThan(gateway, cluster.raftLeader);
    await cluster.disk.writeText(gateway, 0, "before");
    network.set(other, gateway, { cut: true });
    network.set(gateway, other, { cut: !isOneWay });
    await cluster.run(linkReportMsMax + 1000);
    const ends = `bricks ${Math.min(gateway, other)} and ${Math.max(gateway, other)}`;
    for (const brick of cluster.bricks) {
      const reported = (await problemsAt(cluster, brick)).map(({ what }) => what);
      assert.deepEqual(reported, [`${ends} cannot reach each other`], `at brick ${brick}`);
    }

    const { marked } = cluster.state.gc;
    for (const brick of cluster.bricks) {
      assert.equal(
        await cluster.answerTo(cluster.disk.askWrite(brick, 1, `by ${brick}`, MiB)),
        "good",
      );
      await cluster.disk.writeText(brick, 2, `by ${brick}`, grainBytes);
      assert.deepEqual(await cluster.disk.readEverywhere(1), new Set([`by ${brick}`]));
    }
    await cluster.until(() => cluster.state.gc.marked > marked + 1);

    cluster.heal();
    await untilProblems(cluster, gateway, [], 5000);
    assert.deepEqual(eventTexts(cluster, "link_broken"), [`${ends} cannot reach each other`]);
    assert.deepEqual(eventTexts(cluster, "link_restored"), [`${ends} reach each other again`]);
    const relayed = () => [...cluster.nodes.values()].map(({ relay }) => relay.relayedCount);
    await cluster.run(2000);
    const before = relayed();
    await cluster.disk.writeText(other, 1, "directly");
    assert.deepEqual(relayed(), before);
  });
}

test("a brick that is down, frozen or isolated is not reported as a broken link", async () => {
  const cluster = await SimCluster.start();
  const brick = cluster.otherThan(cluster.raftLeader);
  cluster.crash(brick);
  await cluster.run(10_000);
  await cluster.bringBack(brick);
  cluster.world.machine(brick).freeze(10_000);
  await cluster.run(15_000);
  cluster.isolate(brick);
  await cluster.run(10_000);
  cluster.heal();
  await cluster.run(10_000);
  assert.deepEqual(eventTexts(cluster, "link_broken"), []);
});
