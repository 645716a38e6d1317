import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { ownLevels } from "../../brick/rpc/feature-level.ts";
import { identityMismatch, mismatchCode } from "../membership/membership.ts";
import { noHealth } from "./bricks/brick-commands.ts";
import type { Command, CommandOf, Envelope } from "./commands.ts";
import { commandBytesMax, decodeEnvelope, encodeEnvelope } from "./commands.ts";
import { limits } from "./limits/limits.ts";
import {
  applyEnvelope,
  decodeSnapshot,
  emptyMachine,
  encodeSnapshot,
  submitWindowMax,
} from "./replicated-machine.ts";
import { announcement, deletion, facts, TestCluster, uuid } from "./testing/test-cluster.ts";

const token = { type: "addJoinToken", id: "t", hash: "a".repeat(64), lifeMs: 1000 } as const;

function joining(number: number, changes: Partial<CommandOf<"joinBrick">> = {}): Command {
  return {
    type: "joinBrick",
    tokenId: "t",
    tokenHash: token.hash,
    ...facts(number, 0),
    spare: false,
    ...changes,
  };
}

function viewOf(shard: number, expect: number, more: Partial<CommandOf<"changeView">>): Command {
  return {
    type: "changeView",
    shard,
    expect,
    primary: 1,
    members: [1],
    candidates: [],
    transfer: false,
    completed: [],
    released: false,
    recovery: false,
    ...more,
  };
}

function volume(name: string, more: Partial<CommandOf<"createVolume">> = {}): Command {
  const sizeBytes = 2 ** 30;
  return {
    type: "createVolume",
    name,
    uuid: uuid(50),
    sizeBytes,
    copies: 2,
    degradedWrites: true,
    ...more,
  };
}

test("a cluster is initialised once, and refuses all other commands before that", () => {
  const cluster = new TestCluster(1);
  assert.equal(cluster.state.bricks[1]?.status, "up");
  assert.equal(cluster.state.shards.length, 4);
  const again = {
    type: "initCluster",
    clusterId: uuid(1),
    shardCount: 4,
    shardSpan: 1,
    level: 1,
    ...facts(1, 1),
  } as const;
  assert.equal(cluster.refused(again), "already_initialised");
  const { result } = applyEnvelope(emptyMachine, { id: null, timeMs: 0, command: token });
  assert.equal(!result.ok && result.fault.code, "not_initialised");
});

test("a volume may be named after a built-in JavaScript object property", () => {
  const cluster = new TestCluster(1);
  const resize = { type: "resizeVolume", name: "constructor", sizeBytes: 2 ** 31 } as const;
  assert.equal(cluster.refused({ ...resize, shrink: false }), "unknown");
  cluster.ok(volume("constructor"));
  assert.equal(cluster.refused(volume("constructor", { uuid: uuid(51) })), "taken");
  cluster.ok({ ...resize, shrink: false });
});

test("a join token admits one brick, which gets the same number when it retries", () => {
  const cluster = new TestCluster(1);
  assert.equal(cluster.refused(joining(2)), "token_refused");
  cluster.ok(token);
  assert.equal(cluster.refused(token), "taken");
  assert.equal(cluster.refused(joining(2, { tokenHash: "b".repeat(64) })), "token_refused");
  assert.equal(cluster.refused(joining(1)), "taken");
  assert.equal(cluster.ok(joining(2)), 2);
  assert.equal(cluster.ok(joining(2)), 2);
  assert.equal(cluster.refused(joining(2, { spare: true })), "taken");
  assert.equal(cluster.refused(joining(3)), "token_refused");
  assert.equal(cluster.state.bricks[2]?.status, "joining");
});

test("a brick whose answer was lost keeps its number when it retries with a new token", () => {
  const cluster = new TestCluster(1);
  const tokenId = "f".repeat(16);
  cluster.ok(token);
  cluster.ok({ ...token, id: tokenId } as Command);
  assert.equal(cluster.ok(joining(2)), 2);
  assert.equal(cluster.refused(joining(2, { tokenId, spare: true })), "taken");
  assert.equal(cluster.ok(joining(2, { tokenId })), 2);
  assert.equal(cluster.refused(joining(3, { tokenId })), "token_refused");
});

test("a join token with several uses ends when that many bricks have started", () => {
  const cluster = new TestCluster(1);
  cluster.ok({ ...token, uses: 2 } as Command);
  for (const number of [2, 2, 3, 2]) assert.equal(cluster.ok(joining(number)), number);
  assert.equal(cluster.refused(joining(4)), "token_refused");
  cluster.announce(2, 1);
  assert.equal(cluster.refused(joining(2)), "token_refused");
  assert.equal(cluster.ok(joining(3)), 3);
  cluster.announce(3, 1);
  assert.deepEqual(cluster.state.joinTokens, {});
});

test("a join token expires by cluster time, which never goes back", () => {
  const cluster = new TestCluster(1);
  cluster.ok(token);
  cluster.ok({ type: "advanceTime", toMs: 500 });
  cluster.ok({ type: "advanceTime", toMs: 400 });
  assert.equal(cluster.state.clusterTimeMs, 500);
  cluster.ok({ type: "advanceTime", toMs: 1001 });
  assert.equal(cluster.refused(joining(2)), "token_refused");
  assert.deepEqual(cluster.state.joinTokens, {});
});

test("a brick is refused with a stale store, a foreign store, or a duplicate of its store", () => {
  const cluster = new TestCluster(2);
  cluster.announce(2, 5);
  assert.equal(cluster.refused(announcement(2, 4)), "store_refused");
  assert.equal(cluster.refused(announcement(2, 5)), "no_change");
  assert.equal(cluster.refused(announcement(2, 5, { incarnation: "copy" })), "store_refused");
  const other = { ...announcement(2, 6), uuid: uuid(77) } as Command;
  assert.equal(cluster.refused(other), "store_refused");
  assert.equal(cluster.refused(announcement(9, 1)), "unknown");
});

test("a brick is marked down or up only under its current boot number, and only once", () => {
  const cluster = new TestCluster(2);
  assert.equal(cluster.refused({ type: "brickDown", number: 2, boot: 2 }), "stale");
  assert.equal(cluster.refused({ type: "brickUp", number: 2, boot: 1 }), "no_change");
  cluster.ok({ type: "advanceTime", toMs: 70 });
  cluster.down(2);
  assert.equal(cluster.state.bricks[2]?.downSinceMs, 70);
  assert.equal(cluster.refused({ type: "brickDown", number: 2, boot: 1 }), "no_change");
  cluster.up(2);
  assert.equal(cluster.state.bricks[2]?.downSinceMs, 0);
  assert.equal(cluster.refused({ type: "brickFailed", number: 2 }), "not_now");
});

test("a drain survives a restart of the brick, and can be cancelled", () => {
  const cluster = new TestCluster(2);
  assert.equal(cluster.refused({ type: "drainBrick", number: 2, drain: false }), "not_now");
  cluster.ok({ type: "drainBrick", number: 2, drain: true });
  assert.equal(cluster.refused({ type: "drainBrick", number: 2, drain: true }), "no_change");
  assert.equal(cluster.refused({ type: "drainBrick", number: 1, drain: true }), "not_now");
  cluster.down(2);
  assert.deepEqual(
    [cluster.state.bricks[2]?.status, cluster.state.bricks[2]?.reachable],
    ["draining", false],
  );
  cluster.announce(2, 2);
  assert.deepEqual(
    [cluster.state.bricks[2]?.status, cluster.state.bricks[2]?.reachable],
    ["draining", true],
  );
  cluster.ok({ type: "drainBrick", number: 2, drain: false });
  assert.equal(cluster.state.bricks[2]?.status, "up");
});

test("a reachable brick is not removed, even with force", () => {
  const cluster = new TestCluster(2);
  const remove = { type: "removeBrick", number: 1, drained: true, force: true } as const;
  assert.equal(cluster.refused(remove), "not_now");
  cluster.ok({ type: "setVoter", number: 1, voter: false });
  assert.equal(cluster.refused(remove), "not_now");
  cluster.ok({ type: "setVoter", number: 1, voter: true });
  cluster.down(1);
  assert.equal(cluster.refused({ ...remove, force: false }), "not_now");
  assert.equal(cluster.refused(remove), "not_now", "it alone knows what is where");
  cluster.ok({ ...remove, acceptLoss: true });
  assert.equal(cluster.refused(announcement(1, 2)), "store_refused");
});

test("forced removal is refused for a reachable brick, or a last replica without acceptLoss", () => {
  const cluster = new TestCluster(3, 1);
  cluster.ok(viewOf(0, 1, { candidates: [2] }));
  const remove = { type: "removeBrick", number: 3, drained: false, force: true } as const;
  assert.equal(cluster.refused(remove), "not_now", "it leads nothing and has no vote, but answers");
  cluster.down(3);
  cluster.ok(remove);
  cluster.down(1);
  cluster.ok({ ...remove, number: 1 });
  cluster.down(2);
  assert.equal(cluster.refused({ ...remove, number: 2 }), "not_now");
  cluster.ok({ ...remove, number: 2, acceptLoss: true });
});

test("a drained brick can be removed despite an attachment from before its restart", () => {
  const cluster = new TestCluster(3);
  cluster.ok(volume("disk"));
  const by = { brick: 2, boot: 1 };
  cluster.ok({ type: "attach", uuid: uuid(50), brick: 2, boot: 1, expectEpoch: 0, by });
  cluster.ok({ type: "drainBrick", number: 2, drain: true });
  cluster.ok({ type: "dataMoved", number: 2 });
  const remove = { type: "removeBrick", number: 2, drained: true, force: false } as const;
  assert.equal(cluster.refused(remove), "not_now");
  cluster.announce(2, 2);
  cluster.ok(remove);
});

test("a delayed removal from a cancelled drain is refused until the new drain is done", () => {
  const cluster = new TestCluster(3);
  cluster.ok({ type: "drainBrick", number: 2, drain: true });
  cluster.ok({ type: "dataMoved", number: 2 });
  // This command is submitted now, but arrives late.
  const remove = { type: "removeBrick", number: 2, drained: true, force: false } as const;
  cluster.ok({ type: "drainBrick", number: 2, drain: false });
  assert.equal(cluster.refused(remove), "not_now");
  cluster.ok({ type: "drainBrick", number: 2, drain: true });
  assert.equal(cluster.refused(remove), "not_now");
  cluster.ok({ type: "dataMoved", number: 2 });
  cluster.ok(remove);
});

test("a lost brick keeps its `moving` flag until its data is rebuilt on other bricks", () => {
  const isMoving = (cluster: TestCluster) => cluster.state.bricks[3]!.moving;
  const lost = { type: "removeBrick", number: 3, drained: false, force: true } as const;
  const cluster = new TestCluster(3);
  cluster.down(3);
  assert.equal(isMoving(cluster), false, "it may come back");
  cluster.ok({ type: "brickFailed", number: 3 });
  assert.equal(isMoving(cluster), true);
  cluster.ok(lost);
  assert.equal(isMoving(cluster), true);
  cluster.ok({ type: "dataMoved", number: 3 });
  assert.equal(isMoving(cluster), false);
  const drained = new TestCluster(3);
  drained.ok({ type: "drainBrick", number: 3, drain: true });
  drained.ok({ type: "dataMoved", number: 3 });
  drained.down(3);
  drained.ok(lost);
  assert.equal(isMoving(drained), false, "there was nothing left on it");
});

test("a view change must name the current view, and may keep only complete replicas", () => {
  const cluster = new TestCluster(3, 1);
  assert.equal(cluster.refused(viewOf(0, 2, {})), "stale");
  assert.equal(cluster.refused(viewOf(1, 1, {})), "unknown");
  assert.equal(cluster.refused(viewOf(0, 1, { members: [1, 2] })), "not_now");
  assert.equal(cluster.refused(viewOf(0, 1, { members: [1, 2], completed: [2] })), "not_now");
  assert.equal(cluster.refused(viewOf(0, 1, { candidates: [1] })), "not_now");
  assert.equal(cluster.refused(viewOf(0, 1, { candidates: [3, 2] })), "not_now");
  assert.equal(cluster.refused(viewOf(0, 1, { candidates: [9] })), "not_now");
  assert.equal(cluster.refused(viewOf(0, 1, { members: [2] })), "not_now");
  assert.equal(cluster.ok(viewOf(0, 1, { candidates: [2, 3] })), 2);
  assert.equal(cluster.state.shards[0]!.chain.length, 1);
  assert.equal(cluster.refused(viewOf(0, 1, { candidates: [2] })), "stale");
  assert.equal(cluster.refused(viewOf(0, 2, { members: [1, 2] })), "not_now");
  // Replica 2 has just caught up, but may not become primary in the same view change.
  const completed = { members: [1, 2], completed: [2] };
  assert.equal(
    cluster.refused(viewOf(0, 2, { ...completed, primary: 2, released: true })),
    "not_now",
  );
  assert.equal(cluster.ok(viewOf(0, 2, completed)), 3);
  assert.deepEqual(cluster.state.shards[0]!.chain, []);
});

test("a running primary is replaced only after it has stepped down or restarted", () => {
  const cluster = new TestCluster(2, 1);
  cluster.ok(viewOf(0, 1, { candidates: [2] }));
  cluster.ok(viewOf(0, 2, { members: [1, 2], completed: [2] }));
  const other = { primary: 2, members: [1, 2] };
  assert.equal(cluster.refused(viewOf(0, 3, other)), "not_now");
  const before = cluster.state;
  cluster.ok(viewOf(0, 3, { ...other, released: true }));
  cluster.state = before;
  cluster.announce(1, 2);
  cluster.ok(viewOf(0, 3, other));
});

test("a recovery is refused while a complete replica is up, and starts with one replica", () => {
  const cluster = new TestCluster(3, 1);
  cluster.ok(viewOf(0, 1, { candidates: [2] }));
  const recovery = { primary: 2, members: [2], recovery: true };
  assert.equal(cluster.refused(viewOf(0, 2, recovery)), "not_now");
  cluster.down(1);
  assert.equal(cluster.refused(viewOf(0, 2, { primary: 2, members: [2] })), "not_now");
  assert.equal(cluster.refused(viewOf(0, 2, { ...recovery, primary: 3, members: [3] })), "not_now");
  cluster.ok(viewOf(0, 2, recovery));
  const views = cluster.state.shards[0]!.chain.map((view) => view.view);
  assert.deepEqual(views, [1], "view 2 tells nothing that 1 and 3 do not");
});

test("a brick that lost its log's tail is not a complete replica until it has caught up", () => {
  const cluster = new TestCluster(2, 1);
  cluster.ok(viewOf(0, 1, { candidates: [2] }));
  cluster.ok(viewOf(0, 2, { members: [1, 2], completed: [2] }));
  assert.equal(cluster.state.shards[0]!.shortSinceMs, 0);
  cluster.announce(2, 2, { cut: true });
  assert.deepEqual(cluster.state.shards[0]!.damaged, [2]);
  assert.ok(cluster.state.shards[0]!.shortSinceMs > 0);
  assert.equal(cluster.refused(viewOf(0, 3, { members: [1, 2] })), "not_now");
  cluster.ok(viewOf(0, 3, { candidates: [2], transfer: true }));
  assert.deepEqual(cluster.state.shards[0]!.damaged, []);
  assert.equal(cluster.state.shards[0]!.chain.length, 1);
});

test("copying a shard's records starts only in the current view, and only with a new replica", () => {
  const cluster = new TestCluster(2, 1);
  assert.equal(
    cluster.refused({ type: "setTransfer", shard: 0, view: 1, transfer: true }),
    "not_now",
  );
  cluster.ok(viewOf(0, 1, { candidates: [2] }));
  assert.equal(
    cluster.refused({ type: "setTransfer", shard: 0, view: 1, transfer: true }),
    "stale",
  );
  cluster.ok({ type: "setTransfer", shard: 0, view: 2, transfer: true });
  assert.equal(
    cluster.refused({ type: "setTransfer", shard: 0, view: 2, transfer: true }),
    "no_change",
  );
});

test("volumes can be created, resized and deleted, and invalid values are refused", () => {
  const cluster = new TestCluster(1);
  const branch = cluster.ok(volume("disk"));
  assert.deepEqual([branch, cluster.state.volumes.disk?.family], [1, 1]);
  assert.equal(cluster.refused(volume("disk", { uuid: uuid(51) })), "taken");
  assert.equal(cluster.refused(volume("other")), "taken");
  assert.equal(cluster.refused(volume("other", { uuid: uuid(51), copies: 0 })), "bad_value");
  assert.equal(cluster.refused(volume("other", { uuid: uuid(51), sizeBytes: 1000 })), "bad_value");
  const resize = { type: "resizeVolume", name: "disk", shrink: false } as const;
  assert.equal(cluster.refused({ ...resize, sizeBytes: 2 ** 29 }), "bad_value");
  assert.equal(cluster.refused({ ...resize, sizeBytes: 2 ** 30 }), "no_change");
  cluster.ok({ ...resize, sizeBytes: 2 ** 40 });
  cluster.ok({ ...resize, sizeBytes: 2 ** 29, shrink: true });
  cluster.ok(deletion(uuid(50)));
  assert.equal(cluster.refused(deletion(uuid(50))), "unknown");
  assert.equal(cluster.ok(volume("disk")), 2, "branches are never reused");
});

test("a volume changes gateway by compare-and-set, only if the old one is gone or agrees", () => {
  const cluster = new TestCluster(2);
  cluster.ok(volume("disk"));
  const by = { brick: 2, boot: 1 };
  const attach = { type: "attach", uuid: uuid(50), brick: 1, boot: 1, expectEpoch: 0, by } as const;
  assert.equal(cluster.refused({ ...attach, uuid: uuid(51) }), "unknown");
  assert.equal(cluster.refused({ ...attach, boot: 2 }), "not_now");
  assert.equal(cluster.refused({ ...attach, expectEpoch: 3 }), "stale");
  assert.equal(cluster.ok(attach), 1);
  const take = { ...attach, brick: 2, expectEpoch: 1 };
  assert.equal(cluster.refused(take), "not_now");
  assert.equal(cluster.ok({ ...take, by: { brick: 1, boot: 1 } }), 2, "the holder agrees");
  assert.equal(
    cluster.refused({ ...attach, expectEpoch: 2, by: { brick: 1, boot: 1 } }),
    "not_now",
  );
  cluster.announce(2, 2);
  assert.equal(cluster.ok({ ...attach, expectEpoch: 2 }), 3, "the holder restarted");
  cluster.down(1);
  const after = { ...attach, brick: 2, boot: 2, expectEpoch: 3 };
  assert.equal(cluster.ok(after), 4, "the holder is down");
  assert.equal(cluster.refused({ type: "detach", uuid: uuid(50), epoch: 3 }), "stale");
  cluster.ok({ type: "detach", uuid: uuid(50), epoch: 4 });
  assert.equal(cluster.ok({ ...after, expectEpoch: 0 }), 5, "epochs are never reused");
});

test("a command envelope round-trips, and a newer version is told apart from garbage", async () => {
  const id = { brick: 3, boot: 9, sequence: 7, settled: 5 };
  const envelope: Envelope = { id, timeMs: 12, command: token };
  assert.deepEqual(decodeEnvelope(encodeEnvelope(envelope)), { ok: true, envelope });
  const fault = (text: string) => {
    const decoded = decodeEnvelope(Buffer.from(text));
    return decoded.ok ? "none" : decoded.fault.code;
  };
  assert.equal(fault(`{"version":2}`), "newer_version");
  assert.equal(fault(`{"version":1,"command":{"type":"moveMoon"}}`), "newer_version");
  assert.equal(fault(`{"version":1,"command":{"type":"brickUp"}}`), "malformed");
  assert.equal(fault(`[]`), "malformed");
  assert.equal(fault(" ".repeat(commandBytesMax + 1)), "malformed");
  await fc.assert(fc.property(fc.uint8Array(), (bytes) => !decodeEnvelope(Buffer.from(bytes)).ok));
});

test("a command submitted twice under one id is applied once", () => {
  const init = {
    type: "initCluster",
    clusterId: uuid(1),
    shardCount: 1,
    shardSpan: 1,
    level: 1,
    ...facts(1, 1),
  } as const;
  let machine = applyEnvelope(emptyMachine, { id: null, timeMs: 0, command: init }).machine;
  const send = (sequence: number, settled: number, boot = 1) => {
    const id = { brick: 1, boot, sequence, settled };
    const command = volume(`v${sequence}`, { uuid: uuid(100 + sequence) });
    const applied = applyEnvelope(machine, { id, timeMs: 0, command });
    machine = applied.machine;
    return applied.result.ok ? applied.result.value : applied.result.fault.code;
  };
  assert.equal(send(1, 1), 1);
  assert.equal(send(1, 1), 1);
  assert.equal(send(3, 2), 2);
  assert.equal(send(2, 1), 3, "passed on the way, but not settled");
  assert.equal(send(1, 1), "expired");
  assert.equal(send(4, 4), 4);
  assert.deepEqual(Object.keys(machine.remembered["1"]!.results), ["4"]);
  assert.equal(send(5 + submitWindowMax, 5), "limit");
  assert.equal(send(1, 1, 2), "taken", "a new boot counts anew");
  assert.equal(send(9, 4, 1), "expired");
  assert.deepEqual(Object.keys(machine.cluster.volumes).sort(), ["v1", "v2", "v3", "v4"]);
});

test("a Raft snapshot round-trips, and a flipped bit is detected", async () => {
  const cluster = new TestCluster(3, 2);
  const machine = { ...emptyMachine, cluster: cluster.state };
  const bytes = encodeSnapshot(machine);
  const decoded = decodeSnapshot(bytes);
  assert.deepEqual(decoded, { ok: true, machine: JSON.parse(JSON.stringify(machine)) });
  await fc.assert(
    fc.property(fc.nat(bytes.length - 1), fc.nat(7), (at, bit) => {
      const bad = Buffer.from(bytes);
      bad[at]! ^= 1 << bit;
      const read = decodeSnapshot(bad);
      assert.ok(!read.ok || JSON.stringify(read.machine) === JSON.stringify(machine));
    }),
  );
  assert.equal(decodeSnapshot(Buffer.from("{}")).ok, false);
});

test("at the limit of bricks, the oldest removed brick is evicted and stays refused", () => {
  const cluster = new TestCluster(2, 1);
  const remove = { type: "removeBrick", drained: false, force: true } as const;
  for (let number = 3; number <= limits.bricks.max + 50; number += 1) {
    cluster.ok({ type: "advanceTime", toMs: number * 1000 });
    cluster.join(number);
    cluster.down(number);
    cluster.ok({ ...remove, number });
  }
  assert.equal(Object.keys(cluster.state.bricks).length, limits.bricks.max);
  const [forgotten, kept] = [3, limits.bricks.max + 50];
  assert.equal(cluster.state.bricks[forgotten], undefined);
  assert.equal(cluster.state.bricks[kept]?.status, "removed");
  // Both the evicted and the still recorded brick are refused as "removed" if they return.
  for (const number of [forgotten, kept]) {
    const { clusterId } = cluster.state;
    const keepalive = { ...facts(number, 2), clusterId, usedBytes: 0, full: false, cut: false };
    const start = { incarnation: "again", sentMs: 1, levels: ownLevels, health: noHealth };
    const said = { ...keepalive, ...start, discarded: false, shards: [] };
    assert.match(identityMismatch(cluster.state, number, said)!, /was removed from the cluster/);
    assert.equal(mismatchCode(cluster.state, number, said), "removed");
  }
});

test("an evicted brick's cached command results are dropped, and its retries are refused", () => {
  const cluster = new TestCluster(3, 1);
  const { 3: _third, ...bricks } = cluster.state.bricks;
  const results = { boot: 1, settled: 1, results: {} };
  const state = { ...cluster.state, bricks };
  const remembered = { 2: results, 3: results };
  const machine = { ...emptyMachine, cluster: state, remembered };
  const submit = (brick: number) => {
    const id = { brick, boot: 1, sequence: 1, settled: 1 };
    return applyEnvelope(machine, { id, timeMs: 0, command: volume("disk") });
  };
  const late = submit(3).result;
  assert.equal(late.ok ? "done" : late.fault.code, "expired");
  assert.deepEqual(Object.keys(submit(2).machine.remembered), ["2"]);
});
