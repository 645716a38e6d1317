import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { proposeRewrite } from "../../../brick/map/replica/upkeep-changes.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import { ChunkWriter, type StoreOutcome } from "../../../brick/volume/chunks/chunk-writer.ts";
import { messageType } from "../../formats/message-table.ts";
import { missingOnPin, shortOfCopies } from "../engine/copies.ts";
import { SimCluster, type SimClusterOptions, volumeName } from "../sim-cluster.ts";
import { apiAt } from "../testing/sim-api.ts";

const pieceBytes = 4 * KiB;
const piecesPerGrain = grainBytes / pieceBytes;
const answerMsMax = 60_000;
const rewriteOptions = { compactAfterMs: 500 };

/** A cluster whose volume was written in small pieces, so that its grains are fragmented. */
class AgedScene {
  readonly cluster: SimCluster;
  /** The expected content by offset. Null for unmapped pieces. */
  readonly #pieces = new Map<number, Buffer | null>();
  readonly #prng: Prng;

  constructor(seed: number, options: Partial<SimClusterOptions> = {}) {
    const usual = { bricks: 3, shardCount: 1, volumeBytes: 64 * MiB, copies: 2, rewriteOptions };
    this.cluster = new SimCluster({ ...usual, gcEveryMs: 500, ...options, seed });
    this.#prng = new Prng(seed + 1000);
  }

  async write(grain: number, piece: number, through = 1): Promise<void> {
    const data = this.#prng.fill(Buffer.alloc(pieceBytes));
    const at = grain * grainBytes + piece * pieceBytes;
    const done = this.cluster.volumeAt(through)!.write(at, [data]);
    assert.deepEqual(await this.cluster.world.complete(done, answerMsMax), { ok: true });
    this.#pieces.set(at, data);
  }

  async unmap(grain: number, piece: number): Promise<void> {
    const at = grain * grainBytes + piece * pieceBytes;
    const done = this.cluster.volumeAt(1)!.unmap(at, pieceBytes);
    assert.deepEqual(await this.cluster.world.complete(done, answerMsMax), { ok: true });
    this.#pieces.set(at, null);
  }

  /** Writes the first `count` grains in 4 KiB pieces, so that each piece is its own chunk. */
  async age(count: number): Promise<void> {
    for (let grain = 0; grain < count; grain += 1) {
      for (let piece = 0; piece < piecesPerGrain; piece += 1) await this.write(grain, piece);
    }
  }

  /** Reads whole grains and compares them with what was written. */
  async check(through: number): Promise<void> {
    const grains = new Set([...this.#pieces.keys()].map((at) => Math.floor(at / grainBytes)));
    for (const grain of grains) {
      const read = this.cluster.volumeAt(through)!.read(grain * grainBytes, grainBytes);
      const result = await this.cluster.world.complete(read, answerMsMax);
      assert.ok(result.ok, `grain ${grain}: ${JSON.stringify(result)}`);
      const bytes = Buffer.concat(result.buffers);
      for (let piece = 0; piece < piecesPerGrain; piece += 1) {
        const at = grain * grainBytes + piece * pieceBytes;
        const wanted = this.#pieces.get(at) ?? Buffer.alloc(pieceBytes);
        const found = bytes.subarray(piece * pieceBytes, (piece + 1) * pieceBytes);
        assert.ok(found.equals(wanted), `piece ${piece} of grain ${grain}`);
      }
    }
  }

  get leader() {
    const { primary } = this.cluster.anyNode()!.control.state().shards[0]!;
    return this.cluster.nodes.get(primary)!;
  }

  get replica() {
    return [...this.leader.map.replicas()].find(({ shard }) => shard === 0)!;
  }

  /** The grain's record, as the shard's primary has it. */
  record(grain: number) {
    const { table } = this.leader.map;
    const { entries } = table.scan("base", 0, this.replica.metadata.incarnation, null, 1000);
    const found = entries.find((entry) => entry.grain === grain)!;
    return { ...found, extents: found.value.extents };
  }

  chunksOf(grain: number): number {
    return new Set(this.record(grain).extents.map(({ key }) => key.toString("hex"))).size;
  }

  sum(counter: "grains" | "refused" | "failed" | "bytes"): number {
    const nodes = [...this.cluster.nodes.values()];
    return nodes.reduce((sum, { compactor }) => sum + compactor.counters[counter], 0);
  }

  async compacted(...grains: number[]): Promise<void> {
    const isOne = () => grains.every((grain) => this.chunksOf(grain) === 1);
    await this.cluster.world.runUntil(isOne, answerMsMax);
  }

  /** Waits until garbage collection has removed the chunk from every brick. */
  async swept(key: Buffer): Promise<void> {
    const isGone = () =>
      [...this.cluster.nodes.values()].every(({ store }) => !store.chunks.has(key));
    await this.cluster.world.runUntil(isGone, 600_000);
  }
}

for (const encrypt of [false, true]) {
  const what = encrypt ? "an encrypted grain" : "a grain";
  test(`${what} of many chunks is merged into one chunk with the same content`, async () => {
    const scene = new AgedScene(1, { encrypt });
    await scene.cluster.create();
    await scene.age(3);
    assert.equal(scene.chunksOf(1), piecesPerGrain);
    assert.equal(scene.sum("grains"), 0, "initiators are at work");
    await scene.compacted(0, 1, 2);
    assert.equal(scene.record(1).extents.length, 1);
    assert.equal(scene.sum("grains"), 3);
    assert.equal(scene.sum("bytes"), 3 * grainBytes);
    assert.equal(shortOfCopies(scene.cluster), null);
    assert.equal(scene.cluster.copiedBytes, 0);
    for (const brick of scene.cluster.bricks) await scene.check(brick);
    await scene.cluster.world.runFor(10_000);
    assert.equal(scene.sum("grains"), 3, "what is one chunk is left alone");
    scene.cluster.crash(scene.leader.number);
    await scene.cluster.world.runFor(20_000);
    await scene.check([...scene.cluster.nodes.keys()][0]!);
  });
}

test("a volume that is written once a second is compacted between the writes", async () => {
  const scene = new AgedScene(9, { rewriteOptions: { compactAfterMs: 1100 } });
  await scene.cluster.create();
  await scene.age(3);
  for (let second = 0; second < 10; second += 1) {
    await scene.write(5, 0);
    await scene.cluster.world.runFor(1000);
  }
  assert.deepEqual(
    [0, 1, 2].map((grain) => scene.chunksOf(grain)),
    [1, 1, 1],
  );
  await scene.check(1);
});

test("grains are not compacted while the brick with the pinned copy is down", async () => {
  const scene = new AgedScene(8, {
    bricks: 4,
    timing: { transferAfterMs: 2_000, stableAfterMs: 2_000 },
  });
  const { cluster } = scene;
  await cluster.create();
  const pin = 4;
  await cluster.submit({ type: "pinVolume", name: volumeName, brick: pin });
  await cluster.world.runUntil(() => missingOnPin(cluster) === null, answerMsMax);
  await scene.age(1);
  cluster.crash(pin);
  const isWhole = () => {
    const { members, candidates, chain } = cluster.anyNode()!.control.state().shards[0]!;
    return !members.includes(pin) && members.length === 2 && candidates.length + chain.length === 0;
  };
  await cluster.world.runUntil(isWhole, answerMsMax);
  const failed = scene.sum("failed");
  await cluster.world.runFor(10_000);
  assert.equal(scene.chunksOf(0), piecesPerGrain);
  assert.equal(scene.sum("failed"), failed, "nothing is stored in vain");
  cluster.start(pin);
  await scene.compacted(0);
  assert.equal(missingOnPin(cluster), null);
  await scene.check(1);
});

test("unmapped sectors of a compacted grain stay unmapped", async () => {
  const scene = new AgedScene(2);
  await scene.cluster.create();
  await scene.age(1);
  await scene.unmap(0, 5);
  await scene.unmap(0, 9);
  const runsNow = async () => {
    const asked = scene.cluster.volumeAt(1)!.allocation(0, grainBytes, 100);
    const answer = await scene.cluster.world.complete(asked, answerMsMax);
    assert.ok(answer.ok);
    return answer.runs;
  };
  const before = await runsNow();
  assert.equal(before.length, 5);
  await scene.compacted(0);
  assert.equal(scene.record(0).extents.length, 3);
  assert.deepEqual(await runsNow(), before);
  await scene.check(1);
});

test("a gateway rereads the address map if its cached records point to collected chunks", async () => {
  // Disable the chunk cache, so that the gateway notices when a chunk is gone.
  const scene = new AgedScene(3, { memory: { chunkCacheBytes: 0 } });
  const { world } = scene.cluster;
  await scene.cluster.create();
  const holder = 1;
  world.network.filter = (_from, _to, { type }) => type !== messageType.mapForget;
  await scene.age(2);
  await scene.check(holder);
  const old = [0, 1].flatMap((grain) => scene.record(grain).extents);
  const gateway = scene.cluster.nodes.get(holder)!;
  await scene.compacted(0, 1);
  for (const { key } of old) await scene.swept(key);
  const { faults, lookups } = gateway.volumes.stats;
  for (const brick of scene.cluster.bricks) await scene.check(brick);
  assert.ok(gateway.volumes.stats.lookups > lookups, "its cache was never out of date");
  assert.equal(gateway.volumes.stats.faults, faults);
});

test("a grain is compacted under a snapshot, and nothing is stored twice", async () => {
  const scene = new AgedScene(8);
  const { cluster } = scene;
  await cluster.create();
  await scene.age(2);
  const old = scene.record(0).extents;
  const api = apiAt(cluster.anyNode()!);
  const taken = api("POST /v1/snapshots", {
    id: "7".repeat(32),
    name: "before",
    volumes: [volumeName],
  });
  assert.ok((await cluster.world.complete(taken, answerMsMax)).ok);
  // Now the snapshot and the live volume share 15 of the 16 chunks of grain 0.
  await scene.write(0, 7);
  await scene.compacted(0, 1);
  await scene.swept(old[0]!.key);
  await scene.check(1);
  await cluster.world.runFor(61_000);
  const stored = [...cluster.nodes.values()].map(({ store }) => store.space().chunkBytes);
  assert.equal(
    stored.reduce((sum, bytes) => sum + bytes),
    2 * (2 * grainBytes + pieceBytes),
  );
  const listed = await cluster.world.complete(api("GET /v1/snapshots"), answerMsMax);
  assert.ok(listed.ok);
  assert.deepEqual(
    listed.value.items.map(({ onlyBytes }) => onlyBytes),
    [pieceBytes],
  );
  const deleted = api("POST /v1/snapshots/{name}/delete", { name: "before" });
  assert.ok((await cluster.world.complete(deleted, answerMsMax)).ok);
  await cluster.world.runFor(5000);
  await scene.write(0, 8);
  await scene.check(1);
});

test("a write to a grain that is being compacted is kept", async () => {
  // No garbage collection runs during the test, so the merged chunk cannot expire.
  const scene = new AgedScene(4, { gcEveryMs: 600_000 });
  const { world } = scene.cluster;
  await scene.cluster.create();
  await scene.age(1);
  // Drop the replies to the new chunk's recipes until the grain has been written again.
  let isHeld = false;
  world.network.filter = (_from, _to, { type, reply }) => {
    if (type !== messageType.chunkMake || !reply) return true;
    isHeld = true;
    return false;
  };
  await world.runUntil(() => isHeld, answerMsMax);
  // The overwritten chunk stays, so that a repeated recipe still finds it.
  world.network.filter = (_from, _to, { type }) => type !== messageType.chunkRelease;
  await scene.write(0, 7);
  await world.runUntil(() => scene.sum("grains") > 0, answerMsMax);
  assert.equal(scene.chunksOf(0), 2);
  await scene.check(1);
});

test("a compacted chunk is mapped only once all its copies are stored", async () => {
  const scene = new AgedScene(5, { bricks: 2 });
  const { world } = scene.cluster;
  await scene.cluster.create();
  await scene.age(1);
  world.network.filter = (_from, _to, { type }) => type !== messageType.chunkMake;
  await world.runUntil(() => scene.sum("failed") > 0, answerMsMax);
  assert.equal(scene.chunksOf(0), piecesPerGrain);
  assert.equal(scene.sum("grains"), 0);
  world.network.filter = null;
  await scene.compacted(0);
  assert.equal(shortOfCopies(scene.cluster), null);
});

test("a compacted chunk that took two GC epochs to store is stored again", async () => {
  const scene = new AgedScene(7, { bricks: 2, gcEveryMs: 200 });
  const { world } = scene.cluster;
  await scene.cluster.create();
  await scene.age(1);
  let isHeld = false;
  world.network.filter = (from, to, { type, reply }) => {
    if (type !== messageType.chunkMake || !reply || from === to) return true;
    isHeld = true;
    return false;
  };
  await world.runUntil(() => isHeld, answerMsMax);
  const epoch = () => scene.leader.control.state().gcEpoch;
  const last = epoch() + 3;
  // Destroying a volume triggers another GC epoch.
  for (let round = 1; epoch() < last; round += 1) {
    const name = `short-lived-${round}`;
    await scene.cluster.addVolume(name, String(round).padStart(32, "0"));
    await scene.cluster.destroyVolume(name);
    await world.runFor(200);
  }
  assert.equal(scene.sum("failed"), 0, "it was given up before");
  world.network.filter = null;
  await world.runUntil(() => scene.sum("refused") > 0, answerMsMax);
  assert.equal(scene.sum("grains"), 0);
  await scene.compacted(0);
  assert.equal(shortOfCopies(scene.cluster), null);
});

test("compaction never maps a chunk that was stored two GC epochs ago", async () => {
  const never = { compactAfterMs: Number.POSITIVE_INFINITY };
  const scene = new AgedScene(6, { rewriteOptions: never });
  await scene.cluster.create();
  await scene.age(1);
  await scene.cluster.world.runUntil(() => scene.leader.control.state().gcEpoch > 3, 600_000);
  const { branch, generation, grain, bytes: record } = scene.record(0);
  const rewrite = { branch, grain, records: [{ generation, record }] };
  const propose = (gcEpoch: number) => proposeRewrite(scene.replica, rewrite, gcEpoch, () => {});
  const { gcEpoch } = scene.leader.control.state();
  assert.equal(propose(gcEpoch - 2), "stale");
  assert.equal(propose(gcEpoch - 1), "proposed");
  assert.equal(propose(gcEpoch), "changed", "one is under way");
});

/** Holds up a rewrite between its store and its commit, during `change`. It must then give up. */
async function outdateRewrite(
  t: TestContext,
  change: (cluster: SimCluster, holder: number, other: number) => Promise<unknown>,
): Promise<void> {
  // Short GC epochs would end the rewrite for another reason.
  const scene = new AgedScene(1, { bricks: 4, gcEveryMs: 60_000 });
  const { cluster } = scene;
  await cluster.create();
  await scene.age(1);
  const held: { outcome: StoreOutcome; done: (outcome: StoreOutcome) => void }[] = [];
  const { store } = ChunkWriter.prototype;
  const holding: typeof store = function (this: ChunkWriter, chunk, wanted, done) {
    return store.call(this, chunk, wanted, (outcome) => held.push({ outcome, done }));
  };
  const { mock } = t.mock.method(ChunkWriter.prototype, "store", holding);
  await cluster.until(() => held.length > 0);
  mock.restore();
  const { outcome, done } = held[0]!;
  assert.ok(outcome.ok);
  const holder = outcome.holders.find((brick) => brick !== scene.leader.number)!;
  await change(cluster, holder, cluster.otherThan(...outcome.holders));
  await cluster.run(500);
  done(outcome);
  await cluster.until(() => scene.sum("grains") + scene.sum("refused") + scene.sum("failed") > 0);
  assert.deepEqual([scene.sum("grains"), scene.sum("refused")], [0, 1]);
  await scene.compacted(0);
  await scene.check(1);
}

test("a rewrite gives up if a brick with its new chunk has been drained meanwhile", (t) =>
  outdateRewrite(t, async (cluster, number) => {
    await cluster.api("POST /v1/bricks/{number}/drain", { number });
    await cluster.until(() => cluster.state.bricks[number]!.moving);
    await cluster.until(() => !cluster.state.bricks[number]!.moving);
  }));

test("a rewrite gives up if the volume has got more copies meanwhile", (t) =>
  outdateRewrite(t, (cluster) =>
    cluster.api("POST /v1/volumes/{name}/set", { name: volumeName, copies: 3 }),
  ));

test("a rewrite gives up if the volume has been pinned meanwhile", (t) =>
  outdateRewrite(t, (cluster, _, brick) =>
    cluster.api("POST /v1/volumes/{name}/pin", { name: volumeName, brick }),
  ));
