import assert from "node:assert/strict";
import { test } from "node:test";
import { SimWorld } from "../../../test/sim/platform/sim-platform.ts";
import { chunkKey } from "../../chunk/key.ts";
import { noOwner, type Owner } from "../../chunk/owner.ts";
import { KiB, MiB } from "../../sizes.ts";
import { ChunkIndex, keyName } from "../index/chunk-index.ts";
import { checkpoint, entryOf, keyOf, segments } from "../index/testing/chunk-index.ts";
import { Store } from "../store.ts";
import { StoreCounters } from "../store-counters.ts";
import { TracePlatform } from "../testing/trace-disk.ts";
import { Marks, type PassPace } from "./marks.ts";
import { Protection } from "./protection.ts";

/** A brick's side of the rules in docs/internals/garbage.md. */

const [ada, bob] = [2 ** 40, 2 ** 41];
const key = keyOf(1);
const epoch = 5;
const pace: PassPace = { stepChunks: 100, rest: async () => {}, mayGoOn: () => true };

/** An index with one old chunk. A brick that has `restarted` has found it at its start. */
async function holding(owner: Owner, { restarted = false, damaged = false } = {}) {
  const { disk } = new TracePlatform();
  const kv = await disk.openKv("index");
  const index = new ChunkIndex(kv, segments, { count: Number(restarted), bytes: 0 });
  const memory = { isFull: false };
  const noteChange = () => {};
  const protection = new Protection({ index, mayChange: () => !memory.isFull, noteChange });
  index.set(keyName(key), { ...entryOf(1), owner, damaged }, null);
  checkpoint(index, kv);
  const file = { disk, memoryBytes: MiB, mayGrow: () => true };
  const marks = new Marks({
    ...file,
    kv,
    index,
    protection,
    counters: new StoreCounters(),
    noteChange,
  });
  return {
    memory,
    protection,
    ownerNow: () => index.find(key)?.owner,
    claim: (by: Owner) => protection.protectMany([{ key, owner: by }]),
    mark: (...owners: Owner[]) =>
      marks.take(
        epoch,
        owners.map((by) => ({ key, owner: by })),
      ),
    check: () => marks.check(epoch, pace),
    sweep: (skippedSince = 0) =>
      marks.sweep({ epoch, before: epoch - 1, skippedSince }, pace, () => false),
    /** Whether the chunk is gone afterwards. */
    release: (by: Owner, ...pinned: string[]) => {
      marks.release(epoch, [{ key, owner: by }], new Set(pinned));
      return index.find(key) === null;
    },
  };
}

test("only its owner's release drops a chunk, and not while an entry in flight names it", async () => {
  const { release } = await holding(ada);
  assert.deepEqual(
    [release(bob), release(noOwner), release(ada, keyName(key))],
    [false, false, false],
  );
  assert.ok(release(ada));
  assert.equal((await holding(noOwner)).release(noOwner), false);
});

test("the first sweep without a shard's marks shares every chunk that the shard may name", async () => {
  const cases = [
    ["marked by its owner", ada],
    ["unmarked", noOwner],
    ["restarted", noOwner],
    ["listed without a claim", noOwner],
  ] as const;
  for (const [how, owner] of cases) {
    const brick = await holding(ada, { restarted: how === "restarted" });
    if (how === "listed without a claim") brick.protection.unclaimedSince = 3;
    if (how !== "unmarked") await brick.mark(ada);
    assert.ok(await brick.check());
    assert.ok(await brick.sweep(3));
    assert.equal(brick.ownerNow(), owner, how);
    assert.equal(brick.release(ada), owner === ada, how);
  }
});

test("later sweeps without a shard's marks neither drop a shared chunk, nor give it an owner", async () => {
  for (const isMarked of [false, true]) {
    const brick = await holding(noOwner);
    brick.protection.sparedSince = 3;
    if (isMarked) await brick.mark(ada);
    assert.ok(await brick.check());
    assert.ok(await brick.sweep(3));
    assert.equal(brick.ownerNow(), noOwner);
  }
});

test("after a restart, releases are ignored until a sweep has ended", async () => {
  const { mark, check, sweep, release } = await holding(ada, { restarted: true });
  assert.equal(release(ada), false);
  await mark(ada);
  assert.ok(await check());
  assert.equal(release(ada), false, "an older reference may still commit, without a mark");
  assert.ok(await sweep());
  assert.ok(release(ada));
});

test("a brick that could not record a claim ignores releases", async () => {
  const { memory, claim, release } = await holding(ada);
  memory.isFull = true;
  assert.deepEqual(await claim(bob), [true]);
  memory.isFull = false;
  assert.equal(release(ada), false);
});

test("marks make up for a claim that a restart forgot, also on a damaged chunk", async () => {
  for (const damaged of [false, true]) {
    const { mark, check, sweep, release } = await holding(ada, { restarted: true, damaged });
    await mark(ada, bob);
    await check();
    assert.ok(await sweep());
    assert.deepEqual([release(ada), release(bob)], [false, false]);
  }
});

test("a sweep gives a shared chunk its only owner, unless it was claimed lately", async () => {
  for (const isClaimed of [false, true]) {
    const { mark, claim, check, sweep, release } = await holding(noOwner);
    await mark(ada, ada);
    if (isClaimed) await claim(bob);
    assert.ok((await check()) && (await sweep()));
    assert.equal(release(ada), !isClaimed);
  }
});

test("the check misses a released chunk only if another owner has marked it", async () => {
  for (const marker of [ada, bob]) {
    const { mark, check, release } = await holding(ada);
    assert.ok(release(ada));
    await mark(marker);
    assert.equal(await check(), marker === ada);
  }
});

test("a second owner makes a chunk shared, however it arrives", async () => {
  const world = new SimWorld(1);
  const identity = { clusterId: "00".repeat(16), brick: 1, uuid: "cd".repeat(16) };
  const options = { capacityBytes: 16 * MiB, segmentBytes: MiB, participants: [], identity };
  const { chunks, mapRecords } = await world.complete(Store.open(world.platform(1), options));
  const origin = { branch: 1, grain: 0, firstSector: 0, sequence: 0 };
  const put = (bytes: Buffer, owner: Owner) =>
    new Promise((done) => chunks.put(chunkKey(bytes), bytes, origin, done, { owner }));
  const inline = (bytes: Buffer, owner: Owner) => {
    const chunk = { key: chunkKey(bytes), offsetBytes: 0, lengthBytes: bytes.length, origin };
    return new Promise((done) => mapRecords.append([bytes], chunk, done, { owner }));
  };
  let fill = 0;
  for (const lengthBytes of [4 * KiB, 64 * KiB]) {
    for (const [first, second] of [
      [put, put],
      [put, inline],
      [inline, put],
      [inline, inline],
    ] as const) {
      for (const isInFlight of [false, true]) {
        for (const owner of [ada, bob]) {
          const bytes = Buffer.alloc(lengthBytes, ++fill);
          const stored = first(bytes, ada);
          if (!isInFlight) await world.complete(stored);
          await world.complete(Promise.all([stored, second(bytes, owner)]));
          assert.equal(
            chunks.ownerOf(chunkKey(bytes)),
            owner === ada ? ada : noOwner,
            `case ${fill}`,
          );
        }
      }
    }
  }
});
