import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrickRecord, ClusterState } from "../../brick/cluster/cluster-state.ts";
import { ownLevels } from "../../brick/rpc/feature-level.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { planViews } from "../planning/view-planner.ts";
import { planVoters, voterCommands, votersWanted } from "../planning/voters.ts";
import { raftLimits } from "../raft/raft-limits.ts";
import type { Configuration } from "../raft/raft-types.ts";
import { noHealth } from "../state/bricks/brick-commands.ts";
import { deletion, facts, TestCluster, uuid } from "../state/testing/test-cluster.ts";
import type { Keepalive, ShardStatus } from "./keepalive.ts";
import { noLease, reachVersion, takeGrant } from "./lease.ts";
import {
  arrivalCommand,
  type BrickTracker,
  createTracker,
  damageCommands,
  defaultTiming,
  downSettled,
  drainedBricks,
  heardBricks,
  mayGrant,
  membershipCommands,
  recordGrant,
  recordKeepalive,
  shardReports,
  shouldCommitTime,
} from "./membership.ts";

/** A leader that is not in the cluster state, so that it does not affect the bricks under test. */
const nobody = { brick: 99, boot: 1 };
const day = defaultTiming.permanentAfterMs;

function keepalive(number: number, boot: number, shards: ShardStatus[] = []): Keepalive {
  const base = {
    clusterId: "",
    sentMs: 0,
    usedBytes: 0,
    full: false,
    cut: false,
    discarded: false,
    levels: ownLevels,
    health: noHealth,
  };
  return { ...base, ...facts(number, boot), shards };
}

function check(tracker: BrickTracker, cluster: TestCluster, nowMs: number, clusterNowMs = 1) {
  return membershipCommands(tracker, cluster.state, clusterNowMs, nowMs);
}

/** Checks every 100 ms, as the leader does, with a keepalive from brick 1 each time. */
function checkUntil(tracker: BrickTracker, cluster: TestCluster, fromMs: number, untilMs: number) {
  for (let nowMs = fromMs; nowMs < untilMs; nowMs += 100) {
    recordKeepalive(tracker, 1, keepalive(1, 1), nowMs);
    assert.deepEqual(check(tracker, cluster, nowMs), [], `at ${nowMs}`);
  }
  recordKeepalive(tracker, 1, keepalive(1, 1), untilMs);
  return check(tracker, cluster, untilMs);
}

test("a silent brick is marked down as soon as its last lease has expired, not before", () => {
  const cluster = new TestCluster(2);
  const tracker = createTracker(defaultTiming, 0, nobody);
  recordKeepalive(tracker, 2, keepalive(2, 1), 500);
  recordGrant(tracker, 2, 500);
  const down = [{ type: "brickDown", number: 2, boot: 1 }];
  assert.deepEqual(checkUntil(tracker, cluster, 0, 2600), down);
  assert.deepEqual(check(tracker, cluster, 2650), [], "asked for once");
  downSettled(tracker, 2);
  recordKeepalive(tracker, 1, keepalive(1, 1), 2700);
  assert.deepEqual(check(tracker, cluster, 2700), down);
});

test("a brick is marked down exactly one lease plus drift margin after its last grant", () => {
  for (const [nowMs, count] of [
    [2599, 0],
    [2600, 1],
  ] as const) {
    const cluster = new TestCluster(2);
    const tracker = createTracker(defaultTiming, 0, nobody);
    recordKeepalive(tracker, 2, keepalive(2, 1), 500);
    recordGrant(tracker, 2, 500);
    checkUntil(tracker, cluster, 0, 2500);
    assert.equal(check(tracker, cluster, nowMs).length, count, `at ${nowMs}`);
  }
});

test("a keepalive just before the lease expires keeps the brick up", () => {
  const cluster = new TestCluster(2);
  const tracker = createTracker(defaultTiming, 0, nobody);
  recordKeepalive(tracker, 2, keepalive(2, 1), 500);
  recordGrant(tracker, 2, 500);
  checkUntil(tracker, cluster, 0, 2500);
  recordKeepalive(tracker, 2, keepalive(2, 1), 2599);
  assert.deepEqual(checkUntil(tracker, cluster, 2600, 3700), []);
});

test("a new leader waits out one lease before it marks a brick down", () => {
  const cluster = new TestCluster(2);
  const tracker = createTracker(defaultTiming, 10_000, nobody);
  assert.equal(checkUntil(tracker, cluster, 10_000, 12_100).length, 1);
});

test("a leader that was suspended restarts its count of missed keepalives", () => {
  const cluster = new TestCluster(2);
  const tracker = createTracker(defaultTiming, 0, nobody);
  recordKeepalive(tracker, 2, keepalive(2, 1), 400);
  recordGrant(tracker, 2, 400);
  check(tracker, cluster, 500);
  assert.deepEqual(check(tracker, cluster, 90_000), []);
  assert.deepEqual(checkUntil(tracker, cluster, 90_100, 91_100), []);
  assert.equal(checkUntil(tracker, cluster, 91_200, 91_200).length, 1);
});

test("no lease goes to a brick that is down, being marked down, or has another boot number", () => {
  const cluster = new TestCluster(2);
  const tracker = createTracker(defaultTiming, 0, nobody);
  assert.equal(mayGrant(tracker, cluster.state, 2, 1), true);
  assert.equal(mayGrant(tracker, cluster.state, 2, 2), false);
  assert.equal(checkUntil(tracker, cluster, 0, 2100).length, 1);
  recordKeepalive(tracker, 2, keepalive(2, 1), 2101);
  assert.equal(mayGrant(tracker, cluster.state, 2, 1), false);
  cluster.down(2);
  downSettled(tracker, 2);
  assert.equal(mayGrant(tracker, cluster.state, 2, 1), false);
  assert.deepEqual(arrivalCommand(tracker, cluster.state, 2, keepalive(2, 1)), {
    type: "brickUp",
    number: 2,
    boot: 1,
  });
  cluster.up(2);
  assert.equal(mayGrant(tracker, cluster.state, 2, 1), true);
});

test("a keepalive from before a brick's latest restart is ignored", () => {
  const cluster = new TestCluster(2);
  const tracker = createTracker(defaultTiming, 0, nobody);
  assert.equal(recordKeepalive(tracker, 2, keepalive(2, 3), 10), true);
  assert.equal(recordKeepalive(tracker, 2, keepalive(2, 2), 20), false);
  assert.equal(arrivalCommand(tracker, cluster.state, 2, keepalive(2, 3))?.type, "announceBrick");
  assert.deepEqual([...heardBricks(tracker, cluster.state, 20)], [], "boot 3 is not yet known");
  cluster.announce(2, 3);
  assert.deepEqual([...heardBricks(tracker, cluster.state, 20)], [2]);
});

test("a brick down for permanentAfterMs fails, and must discard its replicas to rejoin", () => {
  const cluster = new TestCluster(2);
  cluster.down(2);
  const since = cluster.state.bricks[2]!.downSinceMs;
  const tracker = createTracker(defaultTiming, 0, nobody);
  recordKeepalive(tracker, 1, keepalive(1, 1), 0);
  cluster.ok({ type: "beginRebuild", number: 2 });
  assert.deepEqual(check(tracker, cluster, 0, since + 9 * day), [], "it is not rebuilt yet");
  cluster.ok({ type: "dataMoved", number: 2 });
  assert.deepEqual(check(tracker, cluster, 0, since + day - 1), []);
  const failed = check(tracker, cluster, 0, since + day);
  assert.deepEqual(failed, [{ type: "brickFailed", number: 2 }]);
  recordKeepalive(tracker, 2, keepalive(2, 1), 0);
  assert.deepEqual(check(tracker, cluster, 0, since + day), [], "it is just coming back");
  cluster.ok(failed[0]!);
  assert.equal(
    cluster.refused(arrivalCommand(tracker, cluster.state, 2, keepalive(2, 2))!),
    "given_up",
  );
  const discarded = { ...keepalive(2, 2), discarded: true };
  cluster.ok(arrivalCommand(tracker, cluster.state, 2, discarded)!);
  assert.equal(cluster.state.bricks[2]!.status, "up");
});

test("used space is committed in coarse steps, and a full disk immediately", () => {
  const cluster = new TestCluster(2);
  const tracker = createTracker(defaultTiming, 0, nobody);
  const step = 2 ** 30 / 64;
  const report = (usedBytes: number, full: boolean) => {
    recordKeepalive(tracker, 2, { ...keepalive(2, 1), usedBytes, full }, 10);
    return check(tracker, cluster, 10);
  };
  assert.deepEqual(report(step - 1, false), []);
  const [noted] = report(step + 5, false);
  assert.deepEqual(noted, {
    type: "brickSpace",
    number: 2,
    capacityBytes: 2 ** 30,
    usedBytes: step,
    full: false,
    health: noHealth,
  });
  cluster.ok(noted!);
  assert.deepEqual(report(step + 5, false), []);
  assert.equal(report(step + 5, true).length, 1);
});

test("cluster time is committed each minute while an expiry is pending, and when it is due", () => {
  const sizes = { sizeBytes: 2 ** 30, copies: 1, degradedWrites: true };
  const disk = uuid(7);
  const create = { type: "createVolume", name: "disk", uuid: disk, ...sizes } as const;
  const sessions = ["iqn.2026-11.example:host,i,0x00023d000001"];
  const minute = 60_000;
  for (const [what, lifeMs, commands] of [
    ["a deleted volume", 90_000, [create, deletion(disk, 90_000)]],
    ["an orphan", day, [create, { type: "deleteVolume", uuid: disk, keepMs: 0, sessions }]],
    ["a key", minute, [{ type: "reserveKeyDomain", uuid: disk, check: "0".repeat(32) }]],
  ] as const) {
    const cluster = new TestCluster(1);
    const isWorthNoting = (nowMs: number) => shouldCommitTime(cluster.state, nowMs);
    const fromMs = cluster.state.clusterTimeMs;
    assert.equal(isWorthNoting(fromMs + day), false, "nothing depends on it");
    for (const command of commands) cluster.ok(command);
    assert.equal(isWorthNoting(fromMs + minute - 1), false, what);
    assert.equal(isWorthNoting(fromMs + minute), true, what);
    cluster.ok({ type: "advanceTime", toMs: fromMs + lifeMs - 1 });
    assert.equal(isWorthNoting(fromMs + lifeMs - 1), false, what);
    assert.equal(isWorthNoting(fromMs + lifeMs), true, `${what} ends`);
  }
});

test("cluster time is committed while writes may wait for a destroyed volume's space", () => {
  const spaceFreed = { atMs: 1000, epoch: 2, markedMs: 11_000 };
  const isWorthNotingAt = (clusterTimeMs: number) =>
    shouldCommitTime({ ...new TestCluster(1).state, spaceFreed, clusterTimeMs }, 100_000);
  assert.deepEqual([20_000, 21_000].map(isWorthNotingAt), [true, false]);
});

test("a shard report is ignored unless it is for the current view, from the right replica", () => {
  const cluster = new TestCluster(2, 1);
  const tracker = createTracker(defaultTiming, 0, nobody);
  cluster.ok({
    type: "changeView",
    shard: 0,
    expect: 1,
    primary: 1,
    members: [1],
    candidates: [2],
    transfer: true,
    completed: [],
    released: false,
    recovery: false,
  });
  recordKeepalive(tracker, 2, keepalive(2, 1, [{ shard: 0, view: 1, complete: true }]), 0);
  assert.deepEqual(shardReports(tracker, cluster.state).get(0), undefined);
  recordKeepalive(
    tracker,
    2,
    keepalive(2, 1, [{ shard: 0, view: 2, complete: true, released: true }]),
    0,
  );
  recordKeepalive(
    tracker,
    1,
    keepalive(1, 1, [{ shard: 0, view: 2, complete: true, empty: true }]),
    0,
  );
  assert.deepEqual(shardReports(tracker, cluster.state).get(0), {
    view: 2,
    complete: [2],
    released: false,
    empty: true,
  });
  recordKeepalive(tracker, 1, keepalive(1, 1, [{ shard: 0, view: 2, damaged: true }]), 0);
  assert.equal(shardReports(tracker, cluster.state).get(0)?.released, false);
  assert.deepEqual(damageCommands(tracker, cluster.state), [
    { type: "markDamaged", shard: 0, view: 2, brick: 1 },
  ]);
  cluster.ok({ type: "markDamaged", shard: 0, view: 2, brick: 1 });
  assert.deepEqual(damageCommands(tracker, cluster.state), []);
  assert.equal(shardReports(tracker, cluster.state).get(0)?.released, true);
});

test("a shard whose only replica is damaged goes through recovery, not a plain view change", () => {
  const cluster = new TestCluster(1);
  const tracker = createTracker(defaultTiming, 0, nobody);
  recordKeepalive(tracker, 1, keepalive(1, 1, [{ shard: 0, view: 1, damaged: true }]), 0);
  const plan = () =>
    planViews(cluster.state, {
      nowMs: 1,
      transferAfterMs: defaultTiming.transferAfterMs,
      heard: new Set([1]),
      reports: shardReports(tracker, cluster.state),
      stableVolumes: new Set(),
      quiescent: false,
    }).filter(({ shard }) => shard === 0);
  assert.deepEqual(cluster.state.shards[0]!.members, [1]);
  assert.deepEqual(plan(), []);
  for (const command of damageCommands(tracker, cluster.state)) cluster.ok(command);
  assert.deepEqual(plan(), [{ type: "recover", shard: 0, view: 1, bricks: [1] }]);
});

test("a lease runs from the keepalive's send time, once the brick's state is current", () => {
  const lease = noLease();
  assert.equal(takeGrant(lease, { sentMs: 100, leaseMs: 2000, stateVersion: 7 }, 6), false);
  assert.equal(lease.untilMs, Number.NEGATIVE_INFINITY);
  assert.equal(reachVersion(lease, 6), false);
  assert.equal(reachVersion(lease, 7), true);
  assert.equal(lease.untilMs, 2100);
  assert.equal(takeGrant(lease, { sentMs: 50, leaseMs: 2000, stateVersion: 7 }, 7), false);
  assert.equal(takeGrant(lease, { sentMs: 500, leaseMs: 2000, stateVersion: 7 }, 7), true);
  assert.equal(lease.untilMs, 2500);
});

/** Applies planned voter changes until there are none. */
function settleVoters(cluster: TestCluster, members: Configuration): Configuration {
  const drained = new Set<BrickNumber>();
  let { voters, learners } = members;
  for (let round = 0; round < 50; round += 1) {
    const change = planVoters(cluster.state, { voters, learners }, drained);
    if (change === null) return { voters, learners };
    const { brick } = change;
    if (change.type === "addLearner") learners = [...learners, brick];
    if (change.type === "remove") learners = learners.filter((member) => member !== brick);
    if (change.type === "promote") {
      learners = learners.filter((member) => member !== brick);
      voters = [...voters, brick];
    }
    if (change.type === "demote") {
      voters = voters.filter((member) => member !== brick);
      learners = [...learners, brick];
    }
    assert.ok(voters.length > 0);
    // Raft refuses more voters.
    assert.ok(voters.length <= raftLimits.votersMax);
  }
  return assert.fail("the changes do not come to an end");
}

test("at the voter limit, a failed or draining voter is replaced by a learner", () => {
  for (const leave of ["brickFailed", "drainBrick"] as const) {
    const cluster = new TestCluster(7, 1);
    const before = settleVoters(cluster, { voters: [1], learners: [] });
    assert.equal(before.voters.length, raftLimits.votersMax);
    const gone = before.voters[2]!;
    if (leave === "brickFailed") {
      cluster.down(gone);
      cluster.ok({ type: "brickFailed", number: gone });
    } else cluster.ok({ type: "drainBrick", number: gone, drain: true });
    const after = settleVoters(cluster, before);
    assert.equal(after.voters.length, raftLimits.votersMax);
    assert.ok(!after.voters.includes(gone));
  }
});

test("there is one voter below three bricks, three below five, and five from then on", () => {
  for (const [bricks, voters] of [
    [1, 1],
    [2, 1],
    [3, 3],
    [4, 3],
    [5, 5],
    [7, 5],
  ] as const) {
    assert.equal(votersWanted(bricks), voters);
    const settled = settleVoters(new TestCluster(bricks), { voters: [1], learners: [] });
    assert.equal(settled.voters.length, voters);
    assert.equal(settled.learners.length, bricks - voters);
  }
});

test("a voter that is down keeps its vote, and one that has failed is replaced", () => {
  const cluster = new TestCluster(4);
  const start = settleVoters(cluster, { voters: [1], learners: [] });
  assert.deepEqual(start.voters, [1, 2, 3]);
  cluster.down(2);
  assert.deepEqual(settleVoters(cluster, start), start);
  cluster.ok({ type: "brickFailed", number: 2 });
  const replaced = settleVoters(cluster, start);
  assert.deepEqual(replaced, { voters: [1, 3, 4], learners: [2] });
  cluster.ok({ type: "removeBrick", number: 2, drained: false, force: true });
  assert.deepEqual(settleVoters(cluster, replaced).learners, []);
});

test("when one of three voters is removed, the remaining two bricks have one voter", () => {
  const cluster = new TestCluster(3);
  const start = settleVoters(cluster, { voters: [1], learners: [] });
  assert.deepEqual(start, { voters: [1, 2, 3], learners: [] });
  for (const command of voterCommands(cluster.state, start)) cluster.ok(command);
  const remove = { type: "removeBrick", number: 3, drained: false, force: true } as const;
  assert.equal(cluster.refused(remove), "not_now");
  assert.throws(() => cluster.ok(remove), /it is up, so it is not lost/);
  cluster.down(3);
  assert.equal(cluster.refused({ ...remove, force: false }), "not_now");
  cluster.ok(remove);
  const left = settleVoters(cluster, start);
  assert.deepEqual(left, { voters: [1], learners: [2] });
  for (const command of voterCommands(cluster.state, left)) cluster.ok(command);
  assert.equal(cluster.state.bricks[3]?.voter, false);
});

test("when one of three bricks drains, all three vote until it is drained", () => {
  const cluster = new TestCluster(3);
  const start = settleVoters(cluster, { voters: [1], learners: [] });
  cluster.ok({ type: "drainBrick", number: 2, drain: true });
  assert.equal(planVoters(cluster.state, start, new Set()), null);
  assert.deepEqual(planVoters(cluster.state, start, new Set([2])), { type: "demote", brick: 2 });
});

test("a brick is drained after two lease periods without replicas or pending repair", () => {
  const cluster = new TestCluster(3);
  cluster.ok({ type: "drainBrick", number: 2, drain: true });
  const { state } = cluster;
  const health = { ...noHealth, repairPending: 4 };
  const kept = (members: BrickNumber[], changes: Partial<BrickRecord> = {}): ClusterState => ({
    ...state,
    shards: state.shards.map((shard) => ({ ...shard, members, primary: 1, primaryBoot: 1 })),
    bricks: { ...state.bricks, 1: { ...state.bricks[1]!, ...changes } },
  });
  const drained = kept([1, 3]);
  const tracker = createTracker(defaultTiming, 0, nobody);
  assert.deepEqual(drainedBricks(tracker, drained, 0), new Set());
  assert.deepEqual(drainedBricks(tracker, drained, 4199), new Set());
  assert.deepEqual(drainedBricks(tracker, drained, 4200), new Set([2]));
  for (const needed of [kept([1, 2]), kept([1, 3], { health }), kept([1, 3], { boot: 2 })]) {
    assert.deepEqual(drainedBricks(tracker, needed, 5000), new Set());
    assert.deepEqual(drainedBricks(tracker, drained, 5000), new Set());
  }
});

test("a draining brick loses its Raft vote only after its replacement has become a voter", () => {
  const cluster = new TestCluster(4);
  const start = settleVoters(cluster, { voters: [1], learners: [] });
  assert.deepEqual(start, { voters: [1, 2, 3], learners: [4] });
  cluster.ok({ type: "drainBrick", number: 1, drain: true });
  assert.deepEqual(planVoters(cluster.state, start, new Set()), { type: "promote", brick: 4 });
  assert.deepEqual(settleVoters(cluster, start), { voters: [2, 3, 4], learners: [1] });
  const two = new TestCluster(2);
  two.ok({ type: "drainBrick", number: 1, drain: true });
  const moved = settleVoters(two, { voters: [1], learners: [2] });
  assert.deepEqual(moved, { voters: [2], learners: [1] });
});
