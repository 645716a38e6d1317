import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrickRecord, ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { strandedBricks } from "../../../brick/cluster/placement/fair-share.ts";
import { repairPlacement } from "../../../brick/cluster/placement/placement.ts";
import { verdict } from "../../../brick/cluster/space/verdict.ts";
import type { Command } from "../commands.ts";
import { replicasNow } from "../shards/shard-commands.ts";
import { announcement, facts, TestCluster, uuid } from "../testing/test-cluster.ts";
import { noHealth } from "./brick-commands.ts";
import { bricksToRebalance, rebalancedBricks } from "./growth.ts";

/** Joins and announces another brick, and returns its number. */
function join(cluster: TestCluster, { spare = false, domain = "" } = {}): number {
  const number = cluster.state.brickNumberNext;
  const id = `token-${number}`;
  const tokenHash = "a".repeat(64);
  cluster.ok({ type: "addJoinToken", id, hash: tokenHash, lifeMs: 60_000 });
  const brick = { ...facts(number, 0), domain, spare };
  cluster.ok({ type: "joinBrick", tokenId: id, tokenHash, ...brick });
  cluster.ok({ ...announcement(number, 1), domain } as Command);
  return number;
}

/** A cluster in which every brick uses this fraction of its capacity. */
function clusterUsed(bricks: number, usedShare: number): TestCluster {
  const cluster = new TestCluster(bricks, 4);
  for (const { number, capacityBytes } of Object.values(cluster.state.bricks)) {
    if (usedShare > 0) space(cluster, number, usedShare * capacityBytes);
  }
  return cluster;
}

function space(cluster: TestCluster, number: number, usedBytes: number, full = false): void {
  const { capacityBytes } = cluster.state.bricks[number]!;
  cluster.ok({ type: "brickSpace", number, capacityBytes, usedBytes, full, health: noHealth });
}

function brick(cluster: TestCluster, number: number): BrickRecord {
  return cluster.state.bricks[number]!;
}

function isRefused(state: ClusterState): boolean {
  return verdict(state, { copies: 2, degradedWrites: true }).is === "refuse";
}

test("a brick that joins a cluster with data receives data until it is about as full", () => {
  const cluster = clusterUsed(3, 0.5);
  const number = join(cluster);
  assert.equal(brick(cluster, number).rebalancing, true);
  assert.deepEqual(rebalancedBricks(cluster.state), []);
  space(cluster, number, 0.44 * brick(cluster, number).capacityBytes);
  assert.deepEqual(rebalancedBricks(cluster.state), []);
  space(cluster, number, 0.46 * brick(cluster, number).capacityBytes);
  assert.deepEqual(
    rebalancedBricks(cluster.state).map((brick) => brick.number),
    [number],
  );
  cluster.ok({ type: "endRebalance", number });
  assert.equal(brick(cluster, number).rebalancing, false);
});

test("rebalancing ends when its brick is drained or lost, but not while it is down", () => {
  const cluster = clusterUsed(3, 0.5);
  const [drained, lost] = [join(cluster), join(cluster)];
  const ended = () => rebalancedBricks(cluster.state).map(({ number }) => number);
  cluster.ok({ type: "drainBrick", number: drained, drain: true });
  cluster.ok({ type: "brickDown", number: lost, boot: brick(cluster, lost).boot });
  assert.deepEqual(ended(), [drained]);
  cluster.ok({ type: "brickFailed", number: lost });
  assert.deepEqual(ended(), [drained, lost]);
});

test("a brick is not rebalanced if it joins an empty cluster, or was only down", () => {
  const cluster = clusterUsed(3, 0);
  const number = join(cluster);
  assert.equal(brick(cluster, number).rebalancing, false);
  cluster.ok({ type: "brickDown", number, boot: brick(cluster, number).boot });
  for (const other of [1, 2, 3]) space(cluster, other, 0.9 * brick(cluster, other).capacityBytes);
  cluster.ok({ type: "brickUp", number, boot: brick(cluster, number).boot });
  assert.equal(brick(cluster, number).rebalancing, false);
});

/** Bricks 1 and 2 are full, brick 3 is half empty, and a volume wants two copies. */
function unevenCluster(): TestCluster {
  const cluster = clusterUsed(3, 0.5);
  const volume = { name: "red", uuid: uuid(100), sizeBytes: 2 ** 30, copies: 2 };
  cluster.ok({ type: "createVolume", ...volume, degradedWrites: true });
  space(cluster, 1, 0.96 * brick(cluster, 1).capacityBytes, true);
  assert.deepEqual(bricksToRebalance(cluster.state), []);
  space(cluster, 2, 0.96 * brick(cluster, 2).capacityBytes, true);
  return cluster;
}

test("the last brick with space is rebalanced before writes are refused", () => {
  const cluster = unevenCluster();
  cluster.down(3);
  assert.equal(isRefused(cluster.state), false);
  cluster.refused({ type: "beginRebalance", number: 3 });
  cluster.up(3);
  cluster.ok({ type: "beginRebalance", number: 3 });
  assert.equal(brick(cluster, 3).rebalancing, true);
  space(cluster, 3, 0.92 * brick(cluster, 3).capacityBytes);
  cluster.ok({ type: "endRebalance", number: 3 });
  assert.deepEqual(bricksToRebalance(cluster.state), []);
  assert.equal(isRefused(cluster.state), true);
});

test("writes do not wait for a rebalancing that is off, or has nothing to move", () => {
  const { capacityBytes, usedBytes: fullBytes } = brick(unevenCluster(), 1);
  // A large brick with a copy of everything.
  const usedBytes = 2 * fullBytes;
  const large = { capacityBytes: 3 * capacityBytes, usedBytes, full: false, health: noHealth };
  const obstacles: Command[] = [
    { type: "setRebalance", mode: "off" },
    { type: "brickSpace", number: 3, ...large },
  ];
  for (const obstacle of obstacles) {
    const cluster = unevenCluster();
    cluster.ok(obstacle);
    assert.deepEqual(bricksToRebalance(cluster.state), [], obstacle.type);
    assert.equal(isRefused(cluster.state), true, obstacle.type);
  }
});

test("a large brick counts as stranded unless it surely has a part of every chunk", () => {
  const cluster = unevenCluster();
  const { capacityBytes, usedBytes } = brick(cluster, 1);
  const large = { capacityBytes: 3 * capacityBytes, usedBytes, full: false, health: noHealth };
  cluster.ok({ type: "brickSpace", number: 3, ...large });
  assert.deepEqual(strandedBricks(cluster.state), [brick(cluster, 3)]);
  // With three copies or fragments, a third of the used bytes is all that one brick can have.
  const red = cluster.state.volumes.red!;
  for (const wider of [{ copies: 3 }, { dataFragments: 2 }] as const) {
    const blue = { ...red, ...wider };
    assert.deepEqual(strandedBricks({ ...cluster.state, volumes: { blue } }), []);
    const mixed = { ...cluster.state, volumes: { red, blue } };
    assert.deepEqual(strandedBricks(mixed), [brick(cluster, 3)], "red may have all the data");
    assert.deepEqual(strandedBricks({ ...mixed, level: 1 }), []);
  }
});

test("pinned copies do not prevent rebalancing, because other data may move", () => {
  const cluster = unevenCluster();
  for (const pin of [3, 1]) {
    cluster.ok({ type: "pinVolume", name: "red", brick: pin });
    assert.deepEqual(bricksToRebalance(cluster.state), [brick(cluster, 3)]);
  }
  const volume = { name: "blue", uuid: uuid(101), sizeBytes: 2 ** 30, copies: 2 };
  cluster.ok({ type: "createVolume", ...volume, degradedWrites: true });
  cluster.ok({ type: "pinVolume", name: "blue", brick: 2 });
  assert.equal(isRefused(cluster.state), false);
});

test("writes wait while data move to a new brick, also with a pinned volume", () => {
  const cluster = unevenCluster();
  cluster.ok({ type: "pinVolume", name: "red", brick: 3 });
  space(cluster, 3, 0.96 * brick(cluster, 3).capacityBytes, true);
  assert.equal(isRefused(cluster.state), true);
  join(cluster);
  assert.equal(isRefused(cluster.state), false);
  // During a drain, the new brick no longer counts as stranded.
  cluster.ok({ type: "drainBrick", number: 1, drain: true });
  assert.deepEqual(strandedBricks(cluster.state), []);
  assert.equal(isRefused(cluster.state), false);
});

test("a spare holds nothing until a brick is lost, and then takes its place", () => {
  for (const how of ["failed", "removed"] as const) {
    const cluster = clusterUsed(3, 0.5);
    const wanted = replicasNow(cluster.state)(0);
    const spare = join(cluster, { spare: true });
    assert.equal(brick(cluster, spare).spare, true);
    assert.equal(replicasNow(cluster.state)(0), wanted);
    assert.ok(
      !repairPlacement(cluster.state, { copies: 2 }).order(Buffer.alloc(32)).includes(spare),
    );
    cluster.ok({ type: "brickDown", number: 3, boot: brick(cluster, 3).boot });
    assert.equal(brick(cluster, spare).spare, true);
    if (how === "failed") cluster.ok({ type: "brickFailed", number: 3 });
    else cluster.ok({ type: "removeBrick", number: 3, drained: false, force: true });
    assert.equal(brick(cluster, spare).spare, false);
    assert.equal(brick(cluster, spare).rebalancing, true);
    assert.ok(
      repairPlacement(cluster.state, { copies: 2 }).order(Buffer.alloc(32)).includes(spare),
    );
  }
});

test("a lost brick is replaced by one spare, preferably from its own failure domain", () => {
  const cluster = clusterUsed(2, 0.5);
  const lost = join(cluster, { domain: "b" });
  const spares = [
    join(cluster, { spare: true, domain: "a" }),
    join(cluster, { spare: true, domain: "b" }),
    join(cluster, { spare: true, domain: "b" }),
  ];
  cluster.ok({ type: "brickDown", number: lost, boot: brick(cluster, lost).boot });
  cluster.ok({ type: "brickFailed", number: lost });
  const left = spares.filter((spare) => brick(cluster, spare).spare);
  assert.deepEqual(left, [spares[0], spares[2]]);
  // Removing the failed brick afterwards does not count as a second loss.
  cluster.ok({ type: "removeBrick", number: lost, drained: false, force: true });
  assert.equal(brick(cluster, spares[0]!).spare, true);
  // Losing a spare does not activate another spare.
  cluster.ok({ type: "brickDown", number: spares[0]!, boot: brick(cluster, spares[0]!).boot });
  cluster.ok({ type: "brickFailed", number: spares[0]! });
  assert.equal(brick(cluster, spares[2]!).spare, true);
});

test("an operator can put a spare into service, and turn rebalancing off", () => {
  const cluster = clusterUsed(3, 0.5);
  const spare = join(cluster, { spare: true });
  cluster.ok({ type: "useSpare", number: spare });
  assert.equal(brick(cluster, spare).rebalancing, true);
  assert.equal(cluster.refused({ type: "useSpare", number: spare }), "no_change");
  assert.equal(cluster.refused({ type: "setRebalance", mode: "idle" }), "no_change");
  cluster.ok({ type: "setRebalance", mode: "off" });
  assert.equal(cluster.state.rebalance, "off");
});
