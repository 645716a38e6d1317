import assert from "node:assert/strict";
import { test } from "node:test";
import { brickOf, isReachable } from "../../../brick/cluster/cluster-state.ts";
import { domainCount } from "../../../brick/cluster/placement/failure-domain.ts";
import type { RebalanceMode } from "../../../brick/cluster/records/settings.ts";
import { type BrickNumber, MiB } from "../../../brick/sizes.ts";
import { decodeChunkCopy } from "../../../brick/upkeep/repair/copy-messages.ts";
import { messageType } from "../../formats/message-table.ts";
import type { SimCluster, SimClusterOptions } from "../sim-cluster.ts";
import {
  bricksWith,
  extentsOf,
  hasTwoCopies,
  isRepairIdle,
  repairCounters,
  startWithData,
} from "../testing/replication.ts";

/** Three small bricks in the given rebalance mode, filled past the rebalancing threshold. */
async function startFilled(
  mode: RebalanceMode,
  options: SimClusterOptions = {},
): Promise<SimCluster> {
  const cluster = await startWithData({ bricks: 3, gcEveryMs: 500, ...options });
  if (mode !== "idle") await cluster.submit({ type: "setRebalance", mode });
  // The first brick has a copy of everything.
  await cluster.disk.fill(1000);
  const used = () =>
    Object.values(cluster.state.bricks).every((brick) => brick.usedBytes > 24 * MiB);
  await cluster.until(used);
  return cluster;
}

function sharesOf(cluster: SimCluster): Map<BrickNumber, number> {
  const bytes = new Map<BrickNumber, number>();
  for (const { holders, chunkSectors } of extentsOf(cluster)) {
    for (const holder of holders) bytes.set(holder, (bytes.get(holder) ?? 0) + chunkSectors * 512);
  }
  return bytes;
}

/** Runs until no brick is still receiving its share of the data. */
async function grown(cluster: SimCluster): Promise<void> {
  const isOver = () => Object.values(cluster.state.bricks).every((brick) => !brick.rebalancing);
  await cluster.until(isOver, 3_600_000);
}

test("a new brick gets its share of chunks, and each chunk moves only once", async () => {
  const cluster = await startFilled("idle");
  const moved = new Map<string, number>();
  cluster.world.network.filter = (_from, _to, { type, reply, body }) => {
    if (type !== messageType.chunkCopy || reply) return true;
    const { chunks, urgency } = decodeChunkCopy(Buffer.concat(body as Buffer[]))!;
    assert.equal(urgency, "balance");
    for (const name of chunks.map(({ key }) => key.toString("hex"))) {
      moved.set(name, (moved.get(name) ?? 0) + 1);
    }
    return true;
  };
  const added = await cluster.join();
  assert.equal(brickOf(cluster.state, added)!.rebalancing, true);
  await grown(cluster);
  await cluster.run(60_000);
  const { repairBytes, rebalanceBytes } = repairCounters(cluster);
  assert.equal(repairBytes, 0);
  assert.ok(rebalanceBytes > 10 * MiB, `${rebalanceBytes} bytes moved`);
  for (const [name, times] of moved) assert.equal(times, 1, `${name} was moved ${times} times`);
  const shares = sharesOf(cluster);
  const all = [...shares.values()].reduce((sum, share) => sum + share, 0);
  assert.ok(shares.get(added)! > all / 4 - 0.1 * all, `${shares.get(added)} of ${all} bytes`);
  // The old copies of moved chunks are gone.
  const isSwept = () =>
    extentsOf(cluster).every(({ key }) => bricksWith(cluster, key).length === 2);
  await cluster.poll(isSwept, 600_000);
  const before = cluster.copiedBytes;
  for (const brick of [added, 1, 2]) {
    await cluster.takeDown(brick);
    await cluster.bringBack(brick);
  }
  await cluster.run(60_000);
  assert.equal(cluster.copiedBytes, before, "reboots move nothing");
  await cluster.disk.verify({ through: added });
});

test("rebalancing runs under load if set to on, only without load if idle, never if off", async () => {
  for (const mode of ["idle", "off", "on"] as const) {
    const cluster = await startFilled(mode);
    await cluster.join();
    const endMs = cluster.world.clock.nowMs + 20_000;
    while (cluster.world.clock.nowMs < endMs) {
      await cluster.disk.scatter();
      await cluster.run(5000);
    }
    const whileBusy = cluster.copiedBytes;
    if (mode === "on") assert.ok(whileBusy > 0);
    else assert.equal(whileBusy, 0);
    await cluster.run(30_000);
    if (mode === "off") assert.equal(cluster.copiedBytes, 0);
    else assert.ok(cluster.copiedBytes > 0);
  }
});

test("rebalancing keeps the copies of a chunk in different failure domains", async () => {
  const cluster = await startFilled("idle", { domains: ["a", "b", "c", "a"] });
  const added = await cluster.join();
  await grown(cluster);
  for (const { holders } of extentsOf(cluster)) {
    assert.ok(domainCount(cluster.state, holders) >= 2, `all of ${holders} fail together`);
  }
  assert.ok((sharesOf(cluster).get(added) ?? 0) > 0);
});

test("a spare stays empty until a brick is declared lost, then takes its data", async () => {
  const cluster = await startFilled("idle");
  const spare = await cluster.join({ spare: true });
  await cluster.until(() => cluster.volumeAt(spare) !== undefined);
  await cluster.disk.scatter({ through: spare });
  await cluster.run(30_000);
  assert.equal(cluster.copiedBytes, 0);
  assert.equal(sharesOf(cluster).get(spare), undefined);
  assert.ok(cluster.state.shards.every(({ members }) => !members.includes(spare)));
  const lost = 3;
  await cluster.takeDown(lost);
  await cluster.run(60_000);
  assert.equal(cluster.copiedBytes, 0, "it is only away");
  await cluster.submit({ type: "brickFailed", number: lost });
  await cluster.poll(() => isRepairIdle(cluster) && hasTwoCopies(cluster), 600_000);
  assert.ok(isReachable(brickOf(cluster.state, spare)) && !brickOf(cluster.state, spare)!.spare);
  assert.ok(sharesOf(cluster).get(spare)! > 0);
  cluster.crash(1);
  await cluster.disk.verify({ through: spare });
});
