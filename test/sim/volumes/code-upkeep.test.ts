import assert from "node:assert/strict";
import { test } from "node:test";
import { fragmentName } from "../../../brick/chunk/fragment.ts";
import { proposeHints } from "../../../brick/map/replica/upkeep-changes.ts";
import { partsOf } from "../../../brick/map/table/stored-parts.ts";
import { type BrickNumber, grainBytes, MiB } from "../../../brick/sizes.ts";
import { fittingHints } from "../../../brick/upkeep/walk/fitting-hints.ts";
import { messageType } from "../../formats/message-table.ts";
import { misplacedFragment, readExtents } from "../engine/code-watch.ts";
import { CodeScene } from "../testing/code-scene.ts";
import { apiAt } from "../testing/sim-api.ts";

/**
 * What keeps the fragments of coded chunks: marks, repair, healing, rebalancing and loss checks.
 */

async function lose({ scene, cluster }: CodeScene, brick: BrickNumber): Promise<void> {
  cluster.dismiss(brick);
  await scene.until(() => scene.isDown(brick));
  await cluster.submit({ type: "brickFailed", number: brick });
}

/** The share of the chunks that have a fragment on the brick. */
function shareOn({ extents }: CodeScene, brick: BrickNumber): number {
  return extents.filter(({ holders }) => holders.includes(brick)).length / extents.length;
}

async function healthOf({ cluster }: CodeScene) {
  const reply = await cluster.world.complete(apiAt(cluster.anyNode()!)("GET /v1/status"));
  assert.ok(reply.ok);
  return reply.value.health;
}

/** Starts coding, and keeps the first rewrite from committing. Returns its grain. */
async function holdRewrite(codes: CodeScene): Promise<number> {
  const { scene } = codes;
  const { primary, members } = scene.shard();
  const replica = scene.node(primary).map.log.get(0)!;
  const rewrite = () => [...replica.pending.values()].find(({ kind }) => kind === "rewrite");
  await codes.ask({ dataFragments: 4 });
  await scene.until(() => rewrite() !== undefined);
  scene.lose(members.find((brick) => brick !== primary)!, messageType.mapReplica);
  return rewrite()!.grain;
}

test("garbage collection keeps parity fragments", async () => {
  const codes = await CodeScene.begin();
  await codes.protect({ dataFragments: 4 });
  await codes.passEpochs(5);
  assert.equal(misplacedFragment(codes.cluster), null);
});

test("garbage collection keeps the fragments of a rewrite in flight", async () => {
  const codes = await CodeScene.begin();
  await holdRewrite(codes);
  await codes.passEpochs(4);
  const { nodes } = codes.cluster;
  codes.scene.lose(null);
  await codes.scene.until(() => codes.forms.includes("4 of 5"));
  assert.equal(misplacedFragment(codes.cluster), null);
  assert.ok([...nodes.values()].every(({ heal }) => heal.counters.healBytes === 0));
});

test("a write after a snapshot waits for the rewrite of its grain", async () => {
  const codes = await CodeScene.begin();
  await codes.snapshot("monday");
  await codes.write(20 * grainBytes);
  const grain = await holdRewrite(codes);
  const write = codes.scene.ask(1, grain, "newer", grainBytes);
  await codes.scene.run(20);
  codes.scene.lose(null);
  assert.equal(await codes.scene.answerTo(write), "good");
  const past = [...readExtents(codes.cluster)].filter(({ generation }) => generation > 0);
  assert.deepEqual(
    past.map(({ extent }) => extent.dataFragments),
    [4],
  );
});

test("the fragments of a lost brick are rebuilt, also parity and those of snapshots", async () => {
  const codes = await CodeScene.begin();
  await codes.snapshot("monday");
  await codes.write(0, 8 * grainBytes);
  await codes.protect({ dataFragments: 2 });
  await codes.swept();
  await lose(codes, 2);
  await codes.whole();
  await codes.swept();
  await codes.check();
});

test("with exactly k + m bricks, a lost brick's fragments wait for a new brick", async () => {
  const codes = await CodeScene.begin();
  await codes.protect({ dataFragments: 4 });
  await codes.swept();
  await lose(codes, 5);
  await codes.scene.run(10_000);
  assert.notEqual((await healthOf(codes)).state, "ok");
  assert.equal(misplacedFragment(codes.cluster), null);
  await codes.check();
  await codes.cluster.join();
  await codes.whole();
});

test("a drained brick gives its fragments away", async () => {
  const codes = await CodeScene.begin({ bricks: 4 });
  await codes.protect({ dataFragments: 2 });
  await codes.cluster.submit({ type: "drainBrick", number: 3, drain: true });
  await codes.until(() => codes.extents.length > 0 && shareOn(codes, 3) === 0);
  await codes.whole();
  await codes.check();
});

test("a new brick gets its share of the fragments", async () => {
  const codes = await CodeScene.begin({ bricks: 3, capacityBytes: 64 * MiB });
  for (let at = 1; at <= 24; at += 1) await codes.write(at * MiB, MiB);
  await codes.protect({ dataFragments: 2 });
  await codes.swept();
  const added = await codes.cluster.join();
  await codes.until(() => codes.extents.length > 0 && shareOn(codes, added) > 0.4);
  await codes.whole();
  await codes.check();
});

test("a brick rebuilds a damaged fragment without the map", async () => {
  const codes = await CodeScene.begin();
  await codes.protect({ dataFragments: 4 });
  await codes.swept();
  // The map's walk must not be what finds the fragments missing.
  codes.cluster.world.network.filter = (_from, _to, { type }) => type !== messageType.chunkHeal;
  for (const [at, extent] of codes.extents.entries()) {
    const { key, holders } = partsOf(extent)[at % 5]!;
    const { store, heal } = codes.scene.node(holders[0]!);
    store.chunks.drop(key);
    heal.noteDamaged(key);
  }
  await codes.scene.run(1000);
  assert.equal(misplacedFragment(codes.cluster), null);
});

test("marks find a fragment that is gone, and a loss check finds a chunk with fewer than k", async () => {
  const codes = await CodeScene.begin();
  await codes.protect({ dataFragments: 4 });
  await codes.swept();
  const [first, second] = codes.extents.map(partsOf);
  const drop = ({ key, holders }: { key: Buffer; holders: readonly BrickNumber[] }) =>
    codes.scene.node(holders[0]!).store.chunks.drop(key);
  drop(first![4]!);
  await codes.passEpochs(2);
  await codes.whole();
  const isLost = async () =>
    (await healthOf(codes)).problems.some(({ code }) => code === "data_lost");
  assert.ok(!(await isLost()));
  for (const part of second!.slice(0, 2)) drop(part);
  await codes.passEpochs(2);
  await codes.scene.run(3000);
  assert.ok(await isLost());
  await codes.write(grainBytes, grainBytes);
  await codes.scene.run(12_000);
  assert.ok(!(await isLost()));
});

test("a rehint may not crowd a brick or a failure domain, and entries in flight count", async () => {
  const codes = await CodeScene.begin({ domains: ["a", "a", "b", "c", "d"] });
  await codes.protect({ dataFragments: 2 });
  const { state } = codes.scene;
  const { replica, branch, grain, generation, extent } = [...readExtents(codes.cluster)].find(
    ({ extent: { holders } }) => holders[0]! <= 2,
  )!;
  const { key, holders } = extent;
  const free = [3, 4, 5].find((brick) => !holders.includes(brick))!;
  const hint = (index: number, brick: BrickNumber) => {
    return { grain, generation, key: fragmentName(key, 2, index), holders: [brick] };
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
  const codes = await CodeScene.begin({ bricks: 4 });
  await codes.protect({ dataFragments: 2 });
  const { scene, cluster } = codes;
  const { primary } = scene.shard();
  const { replica, branch, grain, generation, extent } = [...readExtents(cluster)].find(
    ({ extent: { holders } }) => holders[0] !== primary,
  )!;
  const free = scene.otherThan(...extent.holders);
  const entry = { branch, grain, generation } as never;
  const moves = [0, 1].map((index) => {
    const { key, holders } = partsOf(extent)[index]!;
    const to = { key, chunkBytes: 512, sources: holders, targets: [free], kept: [], full: true };
    return { entry, to };
  });
  const page = { replica, mayGoOn: () => true } as never;
  const work = { urgency: "repair", moved: () => {} } as const;
  await cluster.world.complete(scene.node(primary).repair.mover.move(page, moves, work));
  assert.equal(misplacedFragment(cluster), null);
  const [moved] = [...readExtents(cluster)].filter((found) => found.grain === grain);
  assert.deepEqual(moved!.extent.holders, extent.holders.with(0, free));
});

test("status does not call coded data safe while m + 1 bricks of two domains are down", async () => {
  const domains = ["a", "a", "b", "b", "c", "c", "d", "d", "e"];
  const codes = await CodeScene.begin({ bricks: 9, copies: 3, domains });
  await codes.protect({ dataFragments: 4 });
  const { scene } = codes;
  const { members } = scene.shard();
  const pair = [
    [1, 2],
    [3, 4],
    [5, 6],
    [7, 8],
  ].find((bricks) => !bricks.some((brick) => members.includes(brick)))!;
  const away = [...pair, scene.otherThan(...members, ...pair)];
  scene.crash(...away);
  await scene.until(() => away.every((brick) => scene.isDown(brick)));
  await scene.run(3000);
  assert.equal((await healthOf(codes)).dataIsSafe, false);
});
