import assert from "node:assert/strict";
import { test } from "node:test";
import { fragmentName } from "../../../brick/chunk/fragment.ts";
import { noOwner } from "../../../brick/chunk/owner.ts";
import { proposeHints } from "../../../brick/map/replica/upkeep-changes.ts";
import { partsOf } from "../../../brick/map/table/stored-parts.ts";
import { type BrickNumber, grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import { fittingHints } from "../../../brick/upkeep/walk/fitting-hints.ts";
import { messageType } from "../../formats/message-table.ts";
import { releaseTest } from "../../tiers/run-size.ts";
import { misplacedFragment, readExtents } from "../engine/code-watch.ts";
import type { SimCluster } from "../sim-cluster.ts";
import {
  askToProtect,
  formsOf,
  liveExtents,
  passEpochs,
  protect,
  startForCodes,
  untilSwept,
  untilWhole,
  verifyAll,
} from "../testing/codes.ts";
import { healthAt } from "../testing/status.ts";

/**
 * What keeps the fragments of coded chunks: marks, repair, healing, rebalancing and loss checks.
 */

async function lose(cluster: SimCluster, brick: BrickNumber): Promise<void> {
  cluster.dismiss(brick);
  await cluster.until(() => cluster.isDown(brick));
  await cluster.submit({ type: "brickFailed", number: brick });
}

/** The share of the chunks that have a fragment on the brick. */
function shareOn(cluster: SimCluster, brick: BrickNumber): number {
  const extents = liveExtents(cluster);
  return extents.filter(({ holders }) => holders.includes(brick)).length / extents.length;
}

/** Starts coding, and keeps the first rewrite from committing. Returns its grain. */
async function holdRewrite(cluster: SimCluster): Promise<number> {
  const { primary, members } = cluster.shard();
  const replica = cluster.node(primary).map.log.get(0)!;
  const rewrite = () => [...replica.pending.values()].find(({ kind }) => kind === "rewrite");
  await askToProtect(cluster, { dataFragments: 4 });
  await cluster.until(() => rewrite() !== undefined);
  cluster.lose(members.find((brick) => brick !== primary)!, messageType.mapReplica);
  return rewrite()!.grain;
}

test("garbage collection keeps parity fragments", async () => {
  const cluster = await startForCodes();
  await protect(cluster, { dataFragments: 4 });
  await passEpochs(cluster, 5);
  assert.equal(misplacedFragment(cluster), null);
});

test("garbage collection keeps the fragments of a rewrite in flight", async () => {
  const cluster = await startForCodes();
  await holdRewrite(cluster);
  await passEpochs(cluster, 4);
  const { nodes } = cluster;
  cluster.lose(null);
  await cluster.until(() => formsOf(cluster).includes("4 of 5"));
  assert.equal(misplacedFragment(cluster), null);
  assert.ok([...nodes.values()].every(({ heal }) => heal.counters.healBytes === 0));
});

test("a write after a snapshot waits for the rewrite of its grain", async () => {
  const cluster = await startForCodes();
  await cluster.clone("monday");
  await cluster.disk.write(20 * grainBytes, 4 * KiB);
  const grain = await holdRewrite(cluster);
  const write = cluster.disk.askWrite(1, grain, "newer", grainBytes);
  await cluster.run(20);
  cluster.lose(null);
  assert.equal(await cluster.answerTo(write), "good");
  const past = [...readExtents(cluster)].filter(({ generation }) => generation > 0);
  assert.deepEqual(
    past.map(({ extent }) => extent.dataFragments),
    [4],
  );
});

test("the fragments of a lost brick are rebuilt, also parity and those of snapshots", async () => {
  const cluster = await startForCodes();
  await cluster.clone("monday");
  await cluster.disk.write(0, 8 * grainBytes);
  await protect(cluster, { dataFragments: 2 });
  await untilSwept(cluster);
  const holdsEachKind = (brick: BrickNumber) =>
    [0, 1, 2].every((index) =>
      liveExtents(cluster).some(({ holders }) => holders[index] === brick),
    );
  const victim = cluster.bricks.findLast(holdsEachKind);
  assert.ok(victim !== undefined, "no brick holds both data and parity");
  await lose(cluster, victim);
  await untilWhole(cluster);
  await untilSwept(cluster);
  await verifyAll(cluster);
});

test("with exactly k + m bricks, a lost brick's fragments wait for a new brick", async () => {
  const cluster = await startForCodes();
  await protect(cluster, { dataFragments: 4 });
  await untilSwept(cluster);
  await lose(cluster, 5);
  await cluster.run(10_000);
  assert.notEqual((await healthAt(cluster)).state, "ok");
  assert.equal(misplacedFragment(cluster), null);
  await verifyAll(cluster);
  await cluster.join();
  await untilWhole(cluster);
});

test("a drained brick gives its fragments away", async () => {
  const cluster = await startForCodes({ bricks: 4 });
  await protect(cluster, { dataFragments: 2 });
  await cluster.submit({ type: "drainBrick", number: 3, drain: true });
  await cluster.poll(() => liveExtents(cluster).length > 0 && shareOn(cluster, 3) === 0);
  await untilWhole(cluster);
  await verifyAll(cluster);
});

releaseTest("a new brick gets its share of the fragments", async () => {
  const cluster = await startForCodes({ bricks: 3, capacityBytes: 64 * MiB });
  for (let at = 1; at <= 24; at += 1) await cluster.disk.write(at * MiB, MiB);
  await protect(cluster, { dataFragments: 2 });
  await untilSwept(cluster);
  const added = await cluster.join();
  await cluster.poll(() => liveExtents(cluster).length > 0 && shareOn(cluster, added) > 0.4);
  await untilWhole(cluster);
  await verifyAll(cluster);
});

test("a brick rebuilds a damaged fragment without the map", async () => {
  const cluster = await startForCodes();
  await protect(cluster, { dataFragments: 4 });
  await untilSwept(cluster);
  // The map's walk must not be what finds the fragments missing.
  cluster.world.network.filter = (_from, _to, { type }) => type !== messageType.chunkHeal;
  for (const [at, extent] of liveExtents(cluster).entries()) {
    const { key, holders } = partsOf(extent)[at % 5]!;
    const { store, heal } = cluster.node(holders[0]!);
    store.chunks.drop(key);
    heal.noteDamaged(key);
  }
  await cluster.run(1000);
  assert.equal(misplacedFragment(cluster), null);
});

test("marks find a fragment that is gone, and a loss check finds a chunk with fewer than k", async () => {
  const cluster = await startForCodes();
  await protect(cluster, { dataFragments: 4 });
  await untilSwept(cluster);
  const [first, second] = liveExtents(cluster).map(partsOf);
  const drop = ({ key, holders }: { key: Buffer; holders: readonly BrickNumber[] }) =>
    cluster.node(holders[0]!).store.chunks.drop(key);
  drop(first![4]!);
  await passEpochs(cluster, 2);
  await untilWhole(cluster);
  const isLost = async () =>
    (await healthAt(cluster)).problems.some(({ code }) => code === "data_lost");
  assert.ok(!(await isLost()));
  for (const part of second!.slice(0, 2)) drop(part);
  await passEpochs(cluster, 2);
  await cluster.run(3000);
  assert.ok(await isLost());
  await cluster.disk.write(grainBytes, grainBytes);
  await cluster.run(12_000);
  assert.ok(!(await isLost()));
});

test("a rehint may not crowd a brick or a failure domain, and entries in flight count", async () => {
  const cluster = await startForCodes({ domains: ["a", "a", "b", "c", "d"] });
  await protect(cluster, { dataFragments: 2 });
  const { state } = cluster;
  const { replica, branch, grain, generation, extent } = [...readExtents(cluster)].find(
    ({ extent: { holders } }) => holders[0]! <= 2,
  )!;
  const { key, holders } = extent;
  const free = [3, 4, 5].find((brick) => !holders.includes(brick))!;
  const hint = (index: number, brick: BrickNumber) => {
    return {
      grain,
      generation,
      key: fragmentName(key, 2, index),
      owner: noOwner,
      holders: [brick],
    };
  };
  const fitCount = (...hints: ReturnType<typeof hint>[]) =>
    fittingHints(replica, state, branch, hints).length;
  assert.equal(fitCount(hint(1, holders[2]!)), 0, "the brick has another fragment");
  assert.equal(fitCount(hint(1, 3 - holders[0]!)), 0, "its domain has another fragment");
  assert.equal(fitCount(hint(0, 3 - holders[0]!)), 1);
  assert.equal(fitCount(hint(1, free), hint(2, free)), 1);
  assert.ok(proposeHints(replica, { branch, hints: [hint(1, free)] }, state.gcEpoch));
  assert.equal(fitCount(hint(2, free)), 0, "the brick is about to get another fragment");
});

test("repair moves no fragment onto a brick that has got another one meanwhile", async () => {
  const cluster = await startForCodes({ bricks: 4 });
  await protect(cluster, { dataFragments: 2 });
  const { primary } = cluster.shard();
  const { replica, branch, grain, generation, extent } = [...readExtents(cluster)].find(
    ({ extent: { holders } }) => holders[0] !== primary,
  )!;
  const free = cluster.otherThan(...extent.holders);
  const entry = { branch, grain, generation } as never;
  const moves = [0, 1].map((index) => {
    const { key, holders } = partsOf(extent)[index]!;
    const to = {
      key,
      owner: noOwner,
      chunkBytes: 512,
      sources: holders,
      targets: [free],
      kept: [],
      full: true,
    };
    return { entry, to };
  });
  const page = { replica, mayGoOn: () => true, noteProgress() {} } as never;
  const work = { urgency: "repair", moved: () => {} } as const;
  await cluster.world.complete(cluster.node(primary).repair.mover.move(page, moves, work));
  assert.equal(misplacedFragment(cluster), null);
  const [moved] = [...readExtents(cluster)].filter((found) => found.grain === grain);
  assert.deepEqual(moved!.extent.holders, extent.holders.with(0, free));
});

test("status does not call coded data safe while m + 1 bricks of two domains are down", async () => {
  const domains = ["a", "a", "b", "b", "c", "c", "d", "d", "e"];
  const cluster = await startForCodes({ bricks: 9, copies: 3, domains });
  await protect(cluster, { dataFragments: 4 });
  const { members } = cluster.shard();
  const pair = [
    [1, 2],
    [3, 4],
    [5, 6],
    [7, 8],
  ].find((bricks) => !bricks.some((brick) => members.includes(brick)))!;
  const away = [...pair, cluster.otherThan(...members, ...pair)];
  await cluster.takeDown(...away);
  await cluster.run(3000);
  assert.equal((await healthAt(cluster)).dataIsSafe, false);
});
