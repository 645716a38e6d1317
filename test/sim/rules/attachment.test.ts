import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrickRecord, ShardRecord } from "../../../brick/cluster/cluster-state.ts";
import { encodeMapReply } from "../../../brick/map/messages/map-messages.ts";
import { StageTimes } from "../../../brick/metrics/stage-times.ts";
import type { Platform } from "../../../brick/platform/platform.ts";
import { type CallReply, type Calls, Received } from "../../../brick/rpc/calls.ts";
import { MapOperation, ShardLink } from "../../../brick/volume/gateway/shard-link.ts";
import { splitUnmap } from "../../../brick/volume/gateway/split.ts";
import { volumeOptionsDefault } from "../../../brick/volume/options.ts";
import { VolumeStats } from "../../../brick/volume/stats.ts";
import { emptyClusterState } from "../../../control/state/cluster-machine.ts";
import { SimCluster } from "../sim-cluster.ts";

/** Which gateway serves a volume, and what a former one may still do. */

test("a gateway restarted within its lease takes a new epoch, fencing its old writes", async () => {
  const cluster = await SimCluster.start({ shardCount: 1 });
  const gateway = cluster.otherThan(cluster.shard().primary);
  await cluster.disk.writeText(gateway, 1, "first");
  const epochs = () => Object.values(cluster.state.attachments).map(({ epoch }) => epoch);
  const before = Math.max(...epochs());
  const { primary } = cluster.shard();
  assert.notEqual(primary, gateway);
  cluster.hold(gateway, primary);
  cluster.disk.askWrite(gateway, 1, "of the old boot");
  await cluster.run(20);
  cluster.kill(gateway);
  const arrive = cluster.world.network.takeHeld(gateway, primary);
  cluster.hold(gateway, primary, false);
  await cluster.boot(gateway);
  await cluster.disk.writeText(gateway, 1, "second");
  assert.ok(Math.max(...epochs()) > before);
  arrive();
  await cluster.run(500);
  assert.equal(await cluster.disk.readText(gateway, 1), "second");
  await cluster.disk.writeText(gateway, 2, "third");
  assert.deepEqual(await cluster.disk.readEverywhere(2), new Set(["third"]));
});

test("a delayed write of the old gateway is not applied after a new gateway takes over", async () => {
  const cluster = await SimCluster.start({ bricks: 4, shardCount: 1 });
  const { primary } = cluster.shard();
  const gateway = cluster.otherThan(primary, cluster.raftLeader);
  await cluster.disk.writeText(gateway, 1, "old");
  // Delay the gateway's write and its keepalives in the network.
  const others = cluster.bricks.filter((brick) => brick !== gateway);
  for (const brick of others) cluster.hold(gateway, brick);
  const late = cluster.disk.askWrite(gateway, 1, "late");
  await cluster.run(20);
  await cluster.until(() => cluster.isDown(gateway));
  const next = cluster.otherThan(gateway, primary);
  await cluster.disk.writeText(next, 1, "new");
  cluster.heal();
  await cluster.run(1000);
  assert.deepEqual(await cluster.disk.readEverywhere(1), new Set(["new"]));
  assert.notEqual(late.outcome, "good");
});

/** Sets up a gateway's connection to one shard. Brick 1 is the primary until `lead` is called. */
function linkScene() {
  const sent: { to: number; type: number; done: (reply: CallReply) => void }[] = [];
  const shard = (view: number, primary: number) => ({ view, primary }) as ShardRecord;
  const up = { status: "up", reachable: true } as BrickRecord;
  let state = { ...emptyClusterState, shards: [shard(1, 1)], bricks: { 1: up, 2: up } };
  const calls = {
    call: (to: number, type: number, _body: unknown, _ms: number, done: never) =>
      void sent.push({ to, type, done }),
  };
  const clock = { nowMs: () => 0, wallMs: () => 0, after: () => timer, soon: () => {} };
  const timer = { cancel: () => {} };
  const outcomes: string[] = [];
  const link = new ShardLink(
    {
      platform: { clock, trace: () => {} } as unknown as Platform,
      calls: calls as unknown as Calls,
      options: volumeOptionsDefault,
      stats: new VolumeStats(new StageTimes(clock)),
      branch: 1,
      epoch: 1,
      state: () => state,
      fenced: () => outcomes.push("fenced"),
    },
    0,
  );
  const answer = (view: number) =>
    sent.shift()!.done(new Received(encodeMapReply({ status: "ok", view, holders: [] }), null));
  const asked = () => sent.map(({ to }) => to);
  const lead = (view: number, primary: number) => {
    state = { ...state, shards: [shard(view, primary)] };
    link.onState();
  };
  const piece = splitUnmap(0, 4096)[0]!;
  link.submit(new MapOperation(piece, null, ({ code }) => outcomes.push(code)));
  return { outcomes, answer, asked, lead };
}

test("a gateway resends an operation whose reply came from an outdated view", () => {
  const { outcomes, answer, asked, lead } = linkScene();
  answer(1);
  assert.deepEqual(asked(), [1]);
  lead(2, 2);
  assert.deepEqual(asked(), [1, 2]);
  answer(1);
  assert.deepEqual(outcomes, []);
  answer(2);
  assert.deepEqual(outcomes, ["done"]);
});

test("a starting gateway turns to a shard's new primary without waiting for the old one", () => {
  const { outcomes, answer, asked, lead } = linkScene();
  lead(2, 2);
  assert.deepEqual(asked(), [1, 2]);
  answer(1);
  answer(2);
  assert.deepEqual(asked(), [2], "the operation follows");
  answer(2);
  assert.deepEqual(outcomes, ["done"]);
});
