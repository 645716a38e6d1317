import assert from "node:assert/strict";
import { test } from "node:test";
import { linkReportMsMax } from "../../../brick/rpc/relay.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { noLineage } from "../../../brick/store/lineage.ts";
import { decodeReport, encodeReport, judge } from "../../../control/membership/sighting.ts";
import { askStats } from "../../../control/node/brick-stats.ts";
import { messageType } from "../../formats/message-table.ts";
import { releaseTest } from "../../tiers/run-size.ts";
import { cloneMachine, copyDisk, startClone } from "../engine/older-copies.ts";
import { SimCluster } from "../sim-cluster.ts";
import { eventTexts } from "../testing/status.ts";

/** Beyond 16 bricks, heartbeats and reports on lineage no longer go to every peer each second. */

const bricks = 20;

/** A cluster at rest, with two bricks that neither vote nor hold a replica. */
async function withTwoIdle() {
  const cluster = await SimCluster.start({ bricks, shardCount: 1 });
  const { voters } = cluster.node(1).control.members();
  const busy = [...voters, ...cluster.shard().members];
  const [one, other] = cluster.bricks.filter((brick) => !busy.includes(brick));
  await cluster.run(6000);
  return { cluster, voters, one: one!, other: other! };
}

/** Whether a request gets its reply. */
function isAnswered(cluster: SimCluster, from: BrickNumber, to: BrickNumber): Promise<boolean> {
  return cluster.world.complete(askStats(cluster.node(from).calls, to).then(Boolean));
}

releaseTest(
  "in a large cluster, an unused link that breaks is reported and gets a detour",
  async () => {
    const { cluster, one, other } = await withTwoIdle();
    const { network } = cluster.world;
    network.set(one, other, { cut: true });
    await cluster.run((bricks / 2) * 1000 + linkReportMsMax);
    const ends = `bricks ${one} and ${other}`;
    assert.deepEqual(eventTexts(cluster, "link_broken"), [`${ends} cannot reach each other`]);
    assert.ok(await isAnswered(cluster, one, other));
    assert.ok(await isAnswered(cluster, other, one));
    cluster.heal();
    await cluster.run(5000);
    assert.deepEqual(eventTexts(cluster, "link_restored"), [`${ends} reach each other again`]);

    // Few bricks reach both ends, and the leader is not among them.
    const far = cluster.bricks.filter((brick) => brick !== other && brick % 4 !== 0);
    await cluster.disk.writeText(other, 0, "before");
    network.partition([one], [other]);
    network.partition(
      [other],
      far.filter((brick) => brick !== cluster.raftLeader),
    );
    network.partition([one], [cluster.raftLeader]);
    await cluster.run(10_000);
    assert.equal(await cluster.disk.readText(one, 0), "before");
    assert.ok(cluster.isLeased(one));
  },
);

test("in a large cluster, a brick reports to the voters and to the peers that it serves", async () => {
  const { cluster, voters, one, other } = await withTwoIdle();
  const { network } = cluster.world;
  const told = new Set<BrickNumber>();
  network.filter = (from, to, { type }) => {
    if (from === one && type === messageType.lineage) told.add(to);
    return true;
  };
  for (let round = 0; round < 3; round += 1) {
    assert.ok(await isAnswered(cluster, other, one));
    told.clear();
    await cluster.run(1000);
    for (const peer of [...voters, other]) assert.ok(told.has(peer), `brick ${peer}`);
    assert.ok(told.size < bricks / 2, `${[...told]}`);
  }

  const copy = copyDisk(cluster, one);
  await cluster.disk.writeText(one, 0, "new");
  await cluster.run(2000);
  cluster.crash(one);
  copy.putOn();
  await cluster.boot(one);
  await cluster.until(() => cluster.state.bricks[one]!.rolledBack !== undefined);
});

test("in a large cluster, no peer accepts a clone, however old its last sighting is", async () => {
  const { cluster, one, other } = await withTwoIdle();
  const { network } = cluster.world.machine(bricks + 1).start();
  network.actAs(one);
  const question = encodeReport({ own: null, seen: null, seenAgoMs: null });
  const clone = { lineage: noLineage, address: "10.9.9.9:3270", beat: 0 };
  const verdicts = new Set<string>();
  for (const peer of cluster.bricks.filter((brick) => brick !== one)) {
    const asked = network.ask(peer, cluster.addressesOf(peer).peerAddress, question, 1000);
    verdicts.add(judge(clone, decodeReport((await cluster.world.complete(asked))!)!));
  }
  assert.deepEqual(verdicts, new Set(["elsewhere", "unsure"]));

  // A peer that does not answer makes the clone wait, while the older sightings expire.
  cluster.world.network.partition([cloneMachine], [other]);
  const refusal = await cluster.world.complete(startClone(cluster, copyDisk(cluster, one)));
  assert.match(refusal ?? "", /this folder is a copy/);

  // The brick itself may still move.
  cluster.crash(one);
  cluster.moveAway();
  await cluster.boot(one);
  await cluster.until(() => cluster.isLeased(one));
  await cluster.run(2000);
  assert.ok(await isAnswered(cluster, one, other));
});
