import assert from "node:assert/strict";
import { test } from "node:test";
import { deletion, uuid } from "../state/testing/test-cluster.ts";
import { emptyModel, type Model, transferAfterMs, writeAll } from "./testing/planner-model.ts";

/** All shards have been written, and `gateway` serves the volume "disk" from the beginning. */
function servedModel(brickCount: number, gateway: number): Model {
  const cluster = emptyModel(brickCount, 16, 4);
  cluster.attach("disk", gateway);
  cluster.settle();
  writeAll(cluster);
  return cluster;
}

function replicasOf(
  cluster: Model,
  name: string,
): { primaries: number[]; members: (readonly number[])[] } {
  const shards = cluster.shardsOf(name);
  return {
    primaries: [...new Set(shards.map(({ primary }) => primary))],
    members: [...new Map(shards.map(({ members }) => [members.join(), members])).values()],
  };
}

function makeStable(cluster: Model): void {
  for (const uuid of Object.keys(cluster.state.attachments)) cluster.stableVolumes.add(uuid);
}

function membersOf(cluster: Model): (readonly number[])[] {
  return cluster.state.shards.map(({ members }) => members);
}

test("a new volume's gateway leads all its shards, with all backup replicas on one brick", () => {
  for (let gateway = 1; gateway <= 5; gateway += 1) {
    const cluster = emptyModel(5, 16, 4);
    cluster.attach("disk", gateway);
    cluster.settle();
    const { primaries, members } = replicasOf(cluster, "disk");
    assert.deepEqual(primaries, [gateway]);
    assert.equal(members.length, 1);
    assert.ok(members[0]!.includes(gateway));
    cluster.assertWhole();
  }
});

test("shards with data move to a new gateway only after it has served for a while", () => {
  const cluster = servedModel(5, 1);
  const [keepers] = replicasOf(cluster, "disk").members;
  const elsewhere = [2, 3, 4, 5].find((brick) => !keepers!.includes(brick))!;
  cluster.attach("disk", elsewhere);
  const before = membersOf(cluster);
  cluster.settle();
  assert.deepEqual(membersOf(cluster), before);
  makeStable(cluster);
  cluster.settle();
  const { primaries, members } = replicasOf(cluster, "disk");
  assert.deepEqual(primaries, [elsewhere]);
  assert.equal(members.length, 1);
  // One replica has moved, not both.
  assert.equal(members[0]!.filter((brick) => keepers!.includes(brick)).length, 1);
  cluster.assertWhole();
});

test("after a failover to a backup replica, no shard moves when the old gateway returns", () => {
  const cluster = servedModel(5, 2);
  const before = membersOf(cluster);
  const partner = replicasOf(cluster, "disk").members[0]!.find((brick) => brick !== 2)!;
  cluster.down(2);
  cluster.plan();
  cluster.attach("disk", partner);
  cluster.plan();
  writeAll(cluster);
  cluster.announce(2, 2);
  cluster.settle();
  cluster.nowMs += transferAfterMs;
  makeStable(cluster);
  cluster.settle();
  assert.deepEqual(membersOf(cluster), before);
  assert.deepEqual(replicasOf(cluster, "disk").primaries, [partner]);
  cluster.assertWhole();
});

test("an added brick takes no shards of attached volumes", () => {
  const cluster = emptyModel(3, 16, 4);
  for (const [at, name] of ["a", "b", "c", "d"].entries()) cluster.attach(name, (at % 3) + 1);
  cluster.settle();
  writeAll(cluster);
  makeStable(cluster);
  const before = membersOf(cluster);
  cluster.join(4);
  cluster.settle();
  assert.deepEqual(membersOf(cluster), before);
  // Shards without volumes are rebalanced as usual.
  const idle = emptyModel(3, 16, 4);
  writeAll(idle);
  idle.join(4);
  idle.settle();
  assert.ok(idle.state.shards.some(({ members }) => members.includes(4)));
});

test("shards move off overfull bricks, even the gateway, and return once usage is even", () => {
  const cluster = servedModel(4, 1);
  makeStable(cluster);
  const [keepers] = replicasOf(cluster, "disk").members;
  const partner = keepers!.find((brick) => brick !== 1)!;
  const before = membersOf(cluster);
  // Much fuller than the others, which are empty, but less than half full.
  for (const brick of keepers!) cluster.fill(brick, 0.48);
  cluster.settle();
  assert.deepEqual(membersOf(cluster), before);
  // More than half full, but within bounds: 60 % on these bricks, 50 % overall.
  for (const brick of [1, 2, 3, 4]) cluster.fill(brick, keepers!.includes(brick) ? 0.6 : 0.4);
  cluster.settle();
  assert.deepEqual(membersOf(cluster), before);
  for (const brick of keepers!) cluster.fill(brick, 0.7);
  cluster.settle();
  assert.ok(!replicasOf(cluster, "disk").members.flat().includes(partner));
  assert.ok(!replicasOf(cluster, "disk").members.flat().includes(1));
  cluster.assertWhole();
  for (const brick of [1, 2, 3, 4]) cluster.fill(brick, 0.7);
  cluster.settle();
  assert.deepEqual(replicasOf(cluster, "disk").primaries, [1]);
  cluster.assertWhole();
});

test("a move off an overfull brick ends, although its usage wavers about the limit", () => {
  for (const isGateway of [true, false]) {
    const cluster = servedModel(4, 1);
    makeStable(cluster);
    const source = replicasOf(cluster, "disk").members[0]![isGateway ? 0 : 1]!;
    cluster.fill(source, 0.63);
    assert.ok(cluster.plan() > 0);
    cluster.fill(source, 0.62);
    cluster.settle();
    assert.ok(!replicasOf(cluster, "disk").members.flat().includes(source));
    cluster.assertWhole();
  }
});

test("the gateway and the backup replica are in different failure domains", () => {
  for (let gateway = 1; gateway <= 4; gateway += 1) {
    const cluster = emptyModel(4, 16, 4);
    for (const number of [1, 2, 3, 4]) {
      const brick = { ...cluster.state.bricks[number]!, domain: number < 3 ? "a" : "b" };
      cluster.state = { ...cluster.state, bricks: { ...cluster.state.bricks, [number]: brick } };
    }
    cluster.attach("disk", gateway);
    cluster.settle();
    for (const { primary, members } of cluster.shardsOf("disk")) {
      assert.equal(primary, gateway);
      assert.equal(members.filter((brick) => brick < 3).length, 1);
    }
  }
});

test("a shared shard's primary is the gateway of most of its volumes, unchanged on a tie", () => {
  const cluster = emptyModel(5, 4, 4);
  cluster.attach("a", 1);
  cluster.settle();
  writeAll(cluster);
  makeStable(cluster);
  cluster.attach("b", 2);
  makeStable(cluster);
  const before = membersOf(cluster);
  cluster.settle();
  assert.deepEqual(replicasOf(cluster, "a").primaries, [1]);
  assert.deepEqual(membersOf(cluster), before);
  cluster.attach("c", 2);
  makeStable(cluster);
  cluster.settle();
  assert.deepEqual(replicasOf(cluster, "a").primaries, [2]);
});

test("no shards move to the former gateway of a deleted volume", () => {
  const cluster = emptyModel(3, 8, 4);
  cluster.attach("disk", 3);
  cluster.ok(deletion(uuid(Number.parseInt("disk", 36)), 1000));
  const { state } = emptyModel(3, 8, 4);
  cluster.settle();
  assert.deepEqual(
    cluster.state.shards.map(({ members }) => members),
    state.shards.map(({ members }) => members),
  );
});

test("planning terminates for many volumes on shared shards", () => {
  const cluster = emptyModel(8, 64, 4);
  for (let at = 0; at < 40; at += 1) cluster.attach(`v${at.toString(36)}`, (at % 8) + 1);
  cluster.settle();
  cluster.assertWhole();
});
