import assert from "node:assert/strict";
import { test } from "node:test";
import { kindOf, replicaOf } from "../../test/testing/map/map-cluster.ts";
import {
  begin,
  replaceSecond,
  verify,
  writeAll,
} from "../../test/testing/map/map-cluster-writes.ts";
import type { Message } from "../platform/platform.ts";
import { checkpointKvKey } from "../store/index/store-keys.ts";

/** Regression tests for bugs that the fuzzer found, each reduced to the steps that trigger it. */

/** A wait that outlasts every timer of an idle shard. */
const quietMs = 2000;
/** Long enough for the log to flush. */
const healAfterMs = 50;

test("a restarted brick keeps its replicas if the first cluster state it gets is stale", async () => {
  const { cluster, expected } = await begin(21);
  replaceSecond(cluster);
  await cluster.complete(3);
  cluster.view({ primary: 1, members: [1, 3], chain: [] });
  const without = cluster.shard;
  await cluster.start(2);
  cluster.view({ primary: 1, members: [1, 3], candidates: [2], transfer: true, chain: [without] });
  await cluster.complete(2);
  cluster.view({ primary: 1, members: [1, 2], chain: [] });
  await writeAll(cluster, expected, 0, 10, 2000);
  const present = cluster.shard;
  cluster.crash(2);
  cluster.shard = without;
  await cluster.start(2);
  cluster.shard = present;
  cluster.tell();
  cluster.crash(1);
  cluster.view({ primary: 2, members: [2], chain: [] });
  await verify(cluster, expected);
});

test("a checkpoint omits map entries that are not yet flushed to the log", async () => {
  // The seed decides how much unflushed log data survives the power cut.
  for (const seed of [22, 23, 24]) {
    const { cluster } = await begin(seed);
    const { world } = cluster;
    const { store } = cluster.nodes.get(1)!;
    const { disk } = world.machine(1);
    const stored = () => disk.kv("index")!.get(checkpointKvKey.toString("latin1"));
    const replica = replicaOf(cluster, 1);
    world.network.filter = (_from, _to, message) => {
      if (kindOf(message) !== "prepare") return true;
      world.network.filter = null;
      // The entry is in the log by then, but not flushed yet.
      world.after(0, () => {
        assert.equal(replica.undurable.first?.op, replica.metadata.commitOp + 1);
        store.checkpoint();
        const before = stored();
        // Slow down syncs: the checkpoint has already started, but the log is not flushed yet.
        disk.dials.syncMs = [1000, 1000];
        const poll = () => {
          if (stored() === before) world.after(0.1, poll);
          else {
            assert.equal(replica.undurable.first?.op, replica.metadata.commitOp + 1);
            cluster.crash(1);
            disk.dials.syncMs = [1, 1];
          }
        };
        poll();
      });
      return true;
    };
    await assert.rejects(cluster.write(0, 8, 8, 2000), /no answer that counts/);
    assert.ok(!cluster.nodes.has(1));
    await cluster.start(1);
    assert.ok(!replicaOf(cluster, 1).broken);
  }
});

test("a rebuilding replica ignores records that arrive before the order to reset its table", async () => {
  const { cluster, expected } = await begin(25);
  const { world } = cluster;
  const held = new Map<string | undefined, Message>();
  const holdBack = (...kinds: (string | undefined)[]) => {
    world.network.filter = (from, _to, message) => {
      if (from !== 1 || !kinds.includes(kindOf(message))) return true;
      held.set(kindOf(message), { ...message, body: [Buffer.concat(message.body)] });
      return false;
    };
  };
  const restoreDisk = world.machine(3).disk.image();
  holdBack("records");
  replaceSecond(cluster);
  await world.runUntil(() => held.has("records"));
  // Records are sent only to a replica that has accepted the view. This one forgets that it has.
  cluster.crash(3);
  restoreDisk();
  holdBack("records", "overlay");
  await cluster.start(3);
  await world.runUntil(() => held.has("overlay"));
  world.network.filter = null;
  for (const message of held.values()) cluster.nodes.get(1)!.platform.network.send(3, message);
  holdBack("records");
  await world.runFor(quietMs);
  const isComplete = cluster.nodes
    .get(3)!
    .map.shardStatus()
    .some(({ complete }) => complete);
  assert.equal(isComplete, false, "the replica reports an empty table as complete");
  world.network.filter = null;
  await cluster.complete(3);
  cluster.crash(1);
  cluster.view({ primary: 3, members: [3], chain: [] });
  await verify(cluster, expected);
});

test("a rebuild completes although the order to reset the table arrives late", async () => {
  const { cluster, expected } = await begin(25);
  const { network } = cluster.world;
  const late: Message[] = [];
  network.filter = (from, _to, message) => {
    if (from !== 1 || kindOf(message) !== "overlay") return true;
    late.push({ ...message, body: [Buffer.concat(message.body)] });
    return false;
  };
  replaceSecond(cluster);
  await cluster.world.runUntil(() => late.length > 0);
  await cluster.world.runFor(50);
  network.filter = null;
  for (const message of late) cluster.nodes.get(1)!.platform.network.send(3, message);
  await cluster.complete(3);
  cluster.crash(1);
  cluster.view({ primary: 3, members: [3], chain: [] });
  await verify(cluster, expected);
});

test("an idle shard resends an entry whose messages were lost", async () => {
  const { cluster, expected } = await begin(26);
  await cluster.world.runFor(quietMs);
  cluster.world.network.partition([1], [2]);
  cluster.world.after(healAfterMs, () => cluster.world.network.heal());
  await writeAll(cluster, expected, 0, 1, 2000);
  await verify(cluster, expected);
});

/** Leaves only the primary up, whose disk has lost two flushed writes. They end at `lastOp`. */
async function losingLastWrites() {
  const { cluster, expected } = await begin(41);
  const loseLaterWrites = cluster.world.machine(1).disk.image();
  await writeAll(cluster, expected, 0, 2, 2000);
  const { lastOp } = replicaOf(cluster, 2).metadata;
  for (const brick of [1, 2, 3]) cluster.crash(brick);
  loseLaterWrites();
  await cluster.start(1);
  return { cluster, expected, lastOp };
}

test("a fork without a commit yields to the replica that has the lost entries", async () => {
  const { cluster, expected, lastOp } = await losingLastWrites();
  // The stand-in is down, so the primary's new entries reuse the lost ops and stay pending.
  cluster.view({ primary: 1, members: [1], candidates: [3], chain: [cluster.shard] });
  for (const epoch of [6, 7]) await assert.rejects(cluster.fence(epoch));
  assert.ok(replicaOf(cluster, 1).metadata.lastOp >= lastOp);

  await cluster.start(2);
  const chain = [...cluster.shard.chain, cluster.shard];
  cluster.view({ primary: 1, members: [1], candidates: [2], chain });
  await cluster.world.runUntil(() => replicaOf(cluster, 1).metadata.damaged);
  assert.equal(await cluster.recover([1, 2], true), 2);
  await cluster.complete(1);
  await cluster.fence(8);
  await verify(cluster, expected);
  cluster.crash(2);
  cluster.view({ primary: 1, members: [1], chain: [] });
  await verify(cluster, expected);
});

test("a replica that has discarded its fork recovers no empty shard", async () => {
  const { cluster } = await losingLastWrites();
  cluster.view({ primary: 1, members: [1], chain: [cluster.shard] });
  await cluster.fence(6);
  await cluster.start(2);
  const chain = [...cluster.shard.chain, cluster.shard];
  cluster.view({ primary: 1, members: [1], candidates: [2], chain });
  await cluster.world.runUntil(() => replicaOf(cluster, 2).metadata.commitOp === 0);
  cluster.crash(1);
  await assert.rejects(cluster.recover([2], true), /has taken part in a recent view/);
});
