import assert from "node:assert/strict";
import { test } from "node:test";
import { replicasOf } from "../../../brick/cluster/cluster-state.ts";
import { canCodeNow, fragmentBricks } from "../../../brick/cluster/volume-codes.ts";
import { workerBrickOf } from "../../../brick/cluster/worker-brick.ts";
import type { Extent } from "../../../brick/map/table/grain.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { MiB } from "../../../brick/sizes.ts";
import { planFragmentRepairs } from "../../../brick/upkeep/repair/fragment-plan.ts";
import type { RepairTask } from "../../../brick/upkeep/repair/repair-plan.ts";
import { releaseTest } from "../../tiers/run-size.ts";
import { missingOnPin, shortOfCopies } from "../engine/copies.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { watchLeases } from "../testing/leases.ts";
import { assertBelow, roles, sceneFor, useFor } from "./scene.ts";

/** A write and its flush take 500 ms. */
const slowMs = 250;

/** Collects each verdict that any state holds from now on, as "BRICK IMPAIRMENT". */
function watchVerdicts(cluster: SimCluster): Set<string> {
  const verdicts = new Set<string>();
  cluster.stateListeners.push((_brick, { bricks }) => {
    for (const { number, impairment } of Object.values(bricks)) {
      if (impairment) verdicts.add(`${number} ${impairment}`);
    }
  });
  return verdicts;
}

async function assertReturns(cluster: SimCluster, victim: number): Promise<void> {
  await cluster.until(() => !cluster.state.bricks[victim]!.impairment && cluster.isWhole());
  await cluster.disk.verify({ through: victim });
  await cluster.poll(() => shortOfCopies(cluster) === null);
  assert.equal(cluster.copiedBytes, 0);
}

test("writes leave a killed replica before its lease has expired, and copy no map", async () => {
  const { cluster, victim, portal } = await sceneFor("replica");
  const { transferBytes } = cluster;
  cluster.kill(victim);
  assertBelow(await useFor(cluster, portal, 4000), 600);
  assert.equal(cluster.transferBytes, transferBytes);
  await cluster.bringBack(victim);
  await assertReturns(cluster, victim);
});

test("a false suspicion takes neither a shard's lead nor a volume from a brick", async () => {
  for (const role of ["gateway", "replica"] as const) {
    const { cluster, victim } = await sceneFor(role);
    const [verdicts, staleLeases] = [watchVerdicts(cluster), watchLeases(cluster)];
    const [{ attachments }, { view }] = [cluster.state, cluster.shard()];
    cluster.suspect(victim, cluster.raftLeader, 1200);
    await useFor(cluster, 1, 3000);
    assert.deepEqual([[...verdicts], staleLeases], [[`${victim} disconnected`], []]);
    assert.deepEqual(cluster.state.attachments, attachments);
    assert.equal(cluster.shard().view === view, role === "gateway");
    await assertReturns(cluster, victim);
  }
});

test("a busy machine is not suspected, and its disk is not blamed", async () => {
  const { cluster, victim, portal } = await sceneFor("replica");
  const verdicts = watchVerdicts(cluster);
  const { view } = cluster.shard();
  for (let at = 0; at < 60; at += 1) {
    cluster.world.after(at * 700, () => cluster.world.machine(victim).freeze(699.9));
  }
  await useFor(cluster, portal, 42_000);
  assert.deepEqual([[...verdicts], cluster.shard().view], [[], view]);
});

test("a brick whose keepalives are relayed is not suspected", async () => {
  const { cluster, victim } = await sceneFor("replica");
  cluster.world.network.set(cluster.raftLeader, victim, { seemsClosed: true });
  await cluster.run(1000);
  assert.equal(cluster.state.bricks[victim]!.impairment, undefined);
});

test("a brick whose disk hangs is bypassed, then counts as down, and returns", async () => {
  for (const role of roles) {
    const { cluster, victim, portal } = await sceneFor(role);
    cluster.sicken(victim, Infinity, 20_000);
    assertBelow(await useFor(cluster, portal, 16_000), 6000, role);
    assert.equal(cluster.state.bricks[victim]!.impairment, "hung");
    assert.ok(cluster.isDown(victim) && cluster.node(victim).control.isOutOfService);
    assert.notEqual(cluster.node(portal).control.leader(), victim);
    await assertReturns(cluster, victim);
    assert.ok(!cluster.node(victim).control.isOutOfService);
  }
});

releaseTest("latency is normal again although a disk stays slow", async () => {
  for (const role of roles) {
    const { cluster, victim, portal } = await sceneFor(role);
    await cluster.disk.write(MiB, MiB, { through: portal });
    cluster.sicken(victim, slowMs, 26_000);
    assert.ok((await useFor(cluster, portal, 20_000)) > 2 * slowMs);
    const sinceMs = cluster.world.clock.nowMs;
    await cluster.disk.verifyRange(MiB, MiB, { through: portal });
    assertBelow(cluster.world.clock.nowMs - sinceMs, 20, `a read of older data, ${role}`);
    for (const through of [portal, victim])
      assertBelow(await useFor(cluster, through, 2000), 20, role);
    await assertReturns(cluster, victim);
  }
});

test("a slow pinned brick is bypassed, and catches up when it is well", async () => {
  const { cluster, victim, portal } = await sceneFor("replica");
  await cluster.api("POST /v1/volumes/{name}/pin", { name: volumeName, brick: victim });
  cluster.sicken(victim, slowMs, 20_000);
  await useFor(cluster, portal, 15_000);
  assertBelow(await useFor(cluster, portal, 2000), 20);
  await assertReturns(cluster, victim);
  await cluster.poll(() => missingOnPin(cluster) === null);
});

test("no disk is blamed when all are slow, or all of its device class", async () => {
  const cases = [
    { slow: [1, 2, 3], addedMs: slowMs },
    { slow: [1, 2, 3], addedMs: Infinity },
    { slow: [3], addedMs: slowMs },
  ];
  for (const { slow, addedMs } of cases) {
    const { cluster } = await sceneFor("replica", { deviceClasses: ["ssd", "ssd", "hdd"] });
    const verdicts = watchVerdicts(cluster);
    for (const brick of slow) cluster.sicken(brick, addedMs, 20_000);
    await cluster.run(30_000);
    assert.deepEqual([...verdicts], []);
  }
});

test("a slow brick stays if writes need its copy or its machine", async () => {
  for (const options of [{ copies: 3 }, { machines: ["a", "a", "b"] }]) {
    const cluster = await SimCluster.start({ shardCount: 1, ...options });
    cluster.sicken(3, slowMs, 60_000);
    await useFor(cluster, 1, 15_000);
    const { impairment, isBypassed } = cluster.state.bricks[3]!;
    assert.deepEqual([impairment, isBypassed], ["slow", undefined]);
    assert.ok(cluster.shard().members.includes(3));
  }
});

test("a bypassed brick is taken back in the very state in which another one is down", async () => {
  const { cluster, victim, portal } = await sceneFor("replica");
  await cluster.handOver(portal);
  cluster.sicken(victim, slowMs, 60_000);
  await useFor(cluster, portal, 15_000);
  assert.ok(!replicasOf(cluster.shard()).includes(victim));
  const sizes = new Set<number>();
  cluster.stateListeners.push((_brick, { shards }) => sizes.add(replicasOf(shards[0]!).length));
  await cluster.takeDown(cluster.otherThan(victim, portal));
  assert.ok(!cluster.state.bricks[victim]!.isBypassed);
  await useFor(cluster, portal, 5000);
  assert.deepEqual([...sizes], [2]);
});

test("a disk that falls sick again must be well for twice as long", async () => {
  const { cluster, victim } = await sceneFor("replica");
  const isOut = () => cluster.state.bricks[victim]!.isBypassed === true;
  for (const wellMs of [15_000, 30_000, 60_000]) {
    cluster.sicken(victim, slowMs, 12_000);
    await cluster.run(12_000 + wellMs);
    assert.ok(isOut());
    await cluster.until(() => !isOut(), 6000);
  }
});

test("a slow brick gets replicas again once its machine is the only other one", async () => {
  const cluster = await SimCluster.start({
    bricks: 4,
    shardCount: 1,
    machines: ["a", "a", "b", "c"],
  });
  cluster.sicken(3, slowMs, 60_000);
  await useFor(cluster, 1, 15_000);
  assert.deepEqual(cluster.shard().members.slice(1), [4]);
  await cluster.takeDown(4);
  await useFor(cluster, 1, 1000);
  assert.ok(replicasOf(cluster.shard()).includes(3));
});

test("a slow disk stays named while the only other one of its class is down", async () => {
  const cluster = await SimCluster.start({ deviceClasses: ["ssd", "ssd", "hdd"] });
  cluster.sicken(1, 100, 90_000);
  await cluster.until(() => cluster.state.bricks[1]!.impairment === "slow");
  await cluster.takeDown(2);
  await cluster.run(30_000);
  assert.equal(cluster.state.bricks[1]!.impairment, "slow");
});

test("upkeep gives a bypassed brick no work that another one can do", async () => {
  const cluster = await SimCluster.start({ bricks: 5 });
  cluster.sicken(5, slowMs, 60_000);
  await cluster.until(() => cluster.state.bricks[5]!.isBypassed === true);
  const { state } = cluster;
  const code = { copies: 2, dataFragments: 2 } as const;
  const prng = new Prng(1);
  const chosen = Array.from({ length: 40 }, () => prng.fill(Buffer.alloc(32))).flatMap((key) => {
    const lacking = { key, holders: [1, 2, 0], chunkSectors: 128, ...code } as unknown as Extent;
    const [repair] = planFragmentRepairs(state, code, 0, lacking) as RepairTask[];
    const worker = workerBrickOf(state, { id: key.toString("hex"), brick: 0 });
    return [...fragmentBricks(state, code, key), ...repair!.targets, worker];
  });
  assert.deepEqual([...new Set(chosen)].sort(), [1, 2, 3, 4]);
  assert.ok(!canCodeNow(state, { copies: 2, dataFragments: 4 }));
  const wide = { key: Buffer.alloc(32), holders: [1, 2, 3, 4, 0], dataFragments: 4 } as unknown;
  const [needed] = planFragmentRepairs(state, { copies: 2 }, 0, wide as Extent) as RepairTask[];
  assert.deepEqual(needed!.targets, [5]);
});
