import assert from "node:assert/strict";
import { test } from "node:test";
import { ownBranch } from "../../../brick/cluster/branch-numbers.ts";
import { flattenFromCount } from "../../../brick/cluster/flattening.ts";
import { grainState } from "../../../brick/cluster/snapshot-source.ts";
import type { Replica } from "../../../brick/map/replica/replica-state.ts";
import { hasChunk } from "../../../brick/map/table/grain.ts";
import { partsOf } from "../../../brick/map/table/stored-parts.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import { Gc } from "../../../brick/upkeep/gc/gc.ts";
import { UnreadRecords } from "../../../brick/upkeep/gc/unread-records.ts";
import { projectBytes } from "../../../control/node/project-space.ts";
import { originsMax } from "../../../control/state/snapshots/clone-commands.ts";
import { askedCount, releaseTest, sized } from "../../tiers/run-size.ts";
import { pause } from "../engine/scene.ts";
import { seedDefault } from "../engine/sim-bricks.ts";
import { volumeName } from "../sim-cluster.ts";
import { CloneChain, type Taken } from "../testing/clone-chain.ts";
import { apiAt } from "../testing/sim-api.ts";

/** `ENDISK_TEST_SIZE=200` makes more clones. The seed chooses encryption, and a code or a pin. */
const cloneCount = askedCount ?? sized({ gate: 30, release: 50 });
const gcEveryMs = 500;

function recordsOf({ cluster }: CloneChain) {
  return [...cluster.nodes.values()].flatMap(({ map }) =>
    map.led().flatMap(({ table, shard, metadata }) => {
      return table.scan("base", shard, metadata.incarnation, null, 100_000).entries;
    }),
  );
}

function isFlat({ state }: CloneChain): boolean {
  const isShort = Object.values(state.volumes).every((v) => v.origins.length < flattenFromCount);
  return isShort && state.flattenings === undefined;
}

/** What the bricks keep that the tip does not need, or null. Nothing else may exist. */
function leftOver(chain: CloneChain): string | null {
  if (!isFlat(chain)) return "a long list of origins";
  const tip = chain.state.volumes[chain.tip]!;
  const used = new Set([tip, ...tip.origins].map(({ branch }) => branch));
  const records = recordsOf(chain).filter(({ value }) => value.extents.length > 0);
  const stray = records.find(({ branch }) => !used.has(ownBranch(branch)));
  if (stray !== undefined) return `records of branch ${ownBranch(stray.branch)}`;
  const parts = records.flatMap(({ value }) => value.extents.filter(hasChunk)).flatMap(partsOf);
  const named = new Set(
    parts.flatMap(({ key, holders }) => holders.map((brick) => `${brick} ${key.toString("hex")}`)),
  );
  let stored = 0;
  for (const { store } of chain.cluster.nodes.values()) stored += store.space().chunkCount;
  return stored === named.size ? null : `${stored} chunks, of which the map names ${named.size}`;
}

async function collectGarbage(chain: CloneChain): Promise<void> {
  for (let waits = 0; waits < 240 && leftOver(chain) !== null; waits += 1) {
    await chain.cluster.run(gcEveryMs);
  }
  assert.equal(leftOver(chain), null);
}

async function destroyAncestors(chain: CloneChain): Promise<void> {
  for (const name of chain.volumes.keys()) {
    if (name !== chain.tip) await chain.run(chain.destroy(name));
  }
}

/** Clones the tip again and again. Each clone writes a grain of its own, in turn. */
async function lengthen(chain: CloneChain, count: number): Promise<Taken[]> {
  const taken: Taken[] = [];
  for (let at = 0; at < count; at += 1) {
    const grain = chain.grains[at % chain.grains.length]!;
    await chain.put(chain.tip, grain, chain.prng.fill(Buffer.alloc(grainBytes)));
    taken.push(await chain.snapshot());
    // Every other origin is in its branch's past records.
    if (at % 2 === 0) await chain.put(chain.tip, grain, null);
    await chain.clone(taken.at(-1)!);
  }
  return taken;
}

/** Cuts the power of a brick, or of all, mostly while a flattening is in progress. */
async function keepCrashing(chain: CloneChain, isOver: () => boolean): Promise<number> {
  const { cluster } = chain;
  const prng = chain.prng.fork();
  let count = 0;
  while (!isOver()) {
    await pause(chain, prng.between(1, 100));
    // The first flattening is always hit.
    const chance = chain.state.flattenings ? (count === 0 ? 1 : 0.08) : 0.002;
    if (!cluster.isWhole() || !prng.chance(chance)) continue;
    if (chain.state.flattenings) count += 1;
    const bricks = prng.chance(0.15) ? cluster.bricks : [prng.pick(cluster.bricks)];
    cluster.crash(...bricks);
    await pause(chain, prng.between(100, 4000));
    for (const brick of bricks) cluster.start(brick);
    await pause(chain, 2000);
  }
  return count;
}

/** Makes clones and rollbacks of one another. A few ancestors stay for long, and change. */
async function wander(chain: CloneChain): Promise<void> {
  const { prng, volumes } = chain;
  let kept: Taken[] = [];
  let merged: number | undefined;
  for (let step = 0; step < cloneCount; step += 1) {
    for (let left = prng.between(1, 4); left > 0; left -= 1) await chain.change();
    const taken = await chain.snapshot();
    kept.push(taken);
    if (prng.chance(0.3)) await chain.change(prng.pick([...volumes.keys()]));
    if (prng.chance(0.1)) await chain.rollBack(taken);
    else if (prng.chance(0.15)) await chain.clonePresent();
    else await chain.clone(prng.chance(0.03) ? prng.pick(kept) : taken);
    const others = [...volumes.keys()].filter((name) => name !== chain.tip);
    if (others.length > 2)
      await chain.destroy(prng.chance(0.9) ? others.at(-1)! : prng.pick(others));
    kept = kept.filter(({ volume }) => volumes.has(volume));
    if (prng.chance(0.1)) await pause(chain, prng.between(0, 2000));
    const mergedNow = chain.state.volumes[chain.tip]?.origins.at(-2)?.branch;
    if (mergedNow !== merged) await chain.verify();
    merged = mergedNow;
    if (prng.chance(0.2))
      await chain.verify(prng.chance(0.7) ? chain.tip : prng.pick([...volumes.keys()]));
    if (prng.chance(0.1) && kept.length > 0) await chain.verifySnapshot(prng.pick(kept));
  }
  for (const name of volumes.keys()) await chain.verify(name);
  for (const taken of kept) await chain.verifySnapshot(taken);
}

async function runChain(seed: number): Promise<void> {
  const [encrypt, isCoded, isPinned] = [seed % 2 === 0, seed % 3 === 0, seed % 5 === 0];
  const rewriteOptions = { coldAfterMs: 1000 };
  const options = { seed, gcEveryMs, encrypt, rewriteOptions, bricks: isCoded ? 4 : 3 };
  const chain = await CloneChain.begin(options, 32);
  const { cluster } = chain;
  const name = volumeName;
  if (isCoded) await cluster.submit({ type: "protectVolume", name, dataFragments: 2 });
  else if (isPinned) await cluster.submit({ type: "pinVolume", name, brick: 3 });
  let isOver = false;
  const crashes = keepCrashing(chain, () => isOver);
  await chain.run(wander(chain).finally(() => (isOver = true)));
  assert.ok((await chain.run(crashes)) > 0, "no crash has met a flattening");
  await cluster.settled();
  await destroyAncestors(chain);
  const ids = chain.state.snapshots.map(({ id }) => id);
  if (ids.length > 0) await cluster.submit({ type: "deleteSnapshots", ids, why: "asked" });
  await collectGarbage(chain);
  // After a restart, nothing is read from a cache.
  await cluster.reboot(...cluster.bricks);
  await chain.run(chain.verify());
}

test("clones of clones keep their data through crashes, and free their ancestors", async (t) => {
  await t.test(`seed ${seedDefault}`, () => runChain(seedDefault));
});

test("a chain that outruns flattening waits at the limit, and then goes on", async (t) => {
  const chain = await CloneChain.begin({});
  const held = t.mock.method(Gc.prototype, "isMarking", () => true);
  const taken = await chain.run(lengthen(chain, originsMax));
  const status = await chain.run(apiAt(chain.cluster.node(1))("GET /v1/jobs", {}));
  assert.deepEqual(status.ok && status.value.items.map(({ kind, what }) => [kind, what]), [
    ["flatten", `flattening the chain of clones of volume ${chain.tip}: 0 of 2 shards done`],
  ]);
  const deepest = await chain.run(chain.snapshot());
  const cloning = chain.clone(deepest);
  const { volume: name, id: snapshot } = deepest;
  const snapshotCount = chain.state.snapshots.length;
  const rollback = chain.cluster.refusal("POST /v1/volumes/{name}/rollback", { name, snapshot });
  assert.match(await rollback, /^unavailable: .*being flattened/);
  assert.equal(chain.state.snapshots.length, snapshotCount);
  await chain.cluster.until(() => chain.waitCount > 0);
  held.mock.restore();
  await chain.run(cloning);
  await chain.cluster.until(() => isFlat(chain));
  const { branchNext } = chain.state;
  chain.waitCount = 0;
  for (let count = 0; count < 3; count += 1) await chain.run(chain.clone(deepest));
  await chain.cluster.run(2000);
  assert.deepEqual([chain.waitCount, chain.state.branchNext], [0, branchNext + 3]);
  await chain.run(chain.verify());
  for (const at of [5, 12, 13, 40]) await chain.run(chain.verifySnapshot(taken[at]!));
  assert.equal(chain.cluster.copiedBytes, 0);
});

test("a backup reads on through a flattening, and finds no more changes because of it", async (t) => {
  const chain = await CloneChain.begin({ gcEveryMs });
  const { cluster } = chain;
  // One question about changes stays in one shard.
  const grains = chain.grains.slice(0, chain.grains.length / 2);
  const held = t.mock.method(Gc.prototype, "isMarking", () => true);
  await chain.run(lengthen(chain, flattenFromCount));
  await destroyAncestors(chain);
  const older = await chain.run(chain.snapshot());
  await cluster.run(500);
  const node = cluster.node(1);
  const reader = chain.open(node, older)!;
  held.mock.restore();
  await collectGarbage(chain);
  chain.compare("the snapshot", await chain.run(reader.read(chain.grains)), older.contents);
  const look = async (of: typeof reader) => [
    ...(await chain.run(of.look(grains[0]!, grains.length))),
  ];
  assert.deepEqual(
    await look(reader),
    grains.map(() => grainState.changed),
  );
  await chain.run(chain.put(chain.tip, grains[3]!, Buffer.alloc(grainBytes, 7)));
  const newer = await chain.run(chain.snapshot());
  await cluster.run(500);
  const states = grains.map((_, at) => (at === 3 ? grainState.changed : grainState.same));
  assert.deepEqual(await look(chain.open(node, newer, older.id)!), states);
});

releaseTest(
  "a half-merged branch follows a drain and a raise of copies, and is counted once",
  async (t) => {
    const chain = await CloneChain.begin({ bricks: 4, gcEveryMs });
    const { cluster } = chain;
    const held = t.mock.method(Gc.prototype, "isMarking", ({ shard }: Replica) => shard === 1);
    await chain.run(lengthen(chain, flattenFromCount));
    await destroyAncestors(chain);
    await cluster.until(() => chain.state.flattenings?.[0]?.shardsLeft.length === 1);
    const name = chain.tip;
    await cluster.submit({ type: "protectVolume", name, copies: 3 });
    await chain.run(chain.call((api) => api("POST /v1/bricks/{number}/drain", { number: 1 })));
    await cluster.until(() => {
      const { bricks, volumes } = chain.state;
      return !bricks[1]!.moving && volumes[name]!.copiesMade === undefined;
    }, 120_000);
    const holders = recordsOf(chain).flatMap(({ value }) => value.extents.map((it) => it.holders));
    assert.deepEqual(
      new Set(holders.map((bricks) => bricks.toSorted().join())),
      new Set(["2,3,4"]),
    );
    held.mock.restore();
    await collectGarbage(chain);
    await chain.run(chain.verify());
    // Space is counted once a minute.
    await cluster.run(61_000);
    const dataBytes = chain.grains.length * grainBytes;
    const shown = await chain.run(apiAt(cluster.node(2))("GET /v1/volumes/{name}", { name }));
    assert.equal(shown.ok && shown.value.usedBytes, dataBytes);
    const owned = {
      ...chain.state,
      volumes: { [name]: { ...chain.state.volumes[name]!, project: "p" } },
    };
    const charged = [...cluster.nodes.values()].map(
      ({ map, gc }) => projectBytes(owned, map.mappedBytes(), gc.pastSpace().branches)[0]![1],
    );
    assert.equal(
      charged.reduce((sum, bytes) => sum + bytes),
      3 * dataBytes,
    );
  },
);

test("nothing is merged in a shard during its pass of marks", async (t) => {
  const chain = await CloneChain.begin({ gcEveryMs, shardCount: 1 });
  const { cluster } = chain;
  await chain.run(lengthen(chain, flattenFromCount - 1));
  const { promise: released, resolve: release } = Promise.withResolvers<boolean>();
  const held = t.mock.method(UnreadRecords.prototype, "isRead", () => released);
  await chain.run(chain.destroy(volumeName));
  await cluster.until(() => held.mock.callCount() > 0);
  await chain.run(lengthen(chain, 1));
  await cluster.run(3000);
  const merged = chain.state.flattenings?.[0]?.branch;
  assert.ok(merged && recordsOf(chain).every(({ branch }) => ownBranch(branch) !== merged));
  held.mock.restore();
  release(true);
  await cluster.until(() => isFlat(chain));
  await chain.run(chain.verify());
});
