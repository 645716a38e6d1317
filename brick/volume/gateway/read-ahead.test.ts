import assert from "node:assert/strict";
import { test } from "node:test";
import { bytesOf, makeBench, makeCluster } from "../../../test/testing/volume/gateway-bench.ts";
import { noOwner } from "../../chunk/owner.ts";
import type { Extent } from "../../map/table/grain.ts";
import { giveBack, LentMemory } from "../../memory/lent-memory.ts";
import { memoryBytesMin, memoryParts } from "../../memory/memory-budget.ts";
import { StageTimes } from "../../metrics/stage-times.ts";
import { GiB, grainBytes, KiB, MiB, sectorsPerGrain } from "../../sizes.ts";
import type { FetchOutcome } from "../chunks/fetch-outcome.ts";
import { volumeOptionsDefault } from "../options.ts";
import { VolumeStats } from "../stats.ts";
import { aheadBytesMax, ReadAhead, type ReadSide } from "./read-ahead.ts";
import { aheadStaleMs, ReadAheadBudget } from "./read-ahead-budget.ts";

interface Asked {
  readonly key: Buffer;
  readonly done: (outcome: FetchOutcome) => void;
}

/** A brick with fully written volumes, one chunk per grain. The test completes the fetches. */
class Scene {
  nowMs = 5000;
  readonly space: ReadAheadBudget;
  readonly stats = new VolumeStats(new StageTimes({ nowMs: () => 0 }));
  readonly asked: Asked[] = [];
  /** The number of pooled buffers not yet returned. */
  lentCount = 0;

  constructor(writableBytes = Number.POSITIVE_INFINITY) {
    this.space = new ReadAheadBudget(writableBytes);
  }

  volume(number: number): ReadAhead {
    const side: ReadSide = {
      map: { has: () => true, lookup: (grain) => [extentOf(number, grain)] },
      chunks: { has: () => false },
      reader: {
        isSearching: () => false,
        fetch: ({ key }, done) => void this.asked.push({ key, done }),
      },
      readAheadBudget: this.space,
      stats: this.stats,
      healMissing: () => {},
      nowMs: () => this.nowMs,
    };
    return new ReadAhead(side);
  }

  /** Completes all fetches in flight, each with its own pooled buffer. */
  arrive(): void {
    for (const { done } of this.asked.splice(0)) {
      const bytes = Buffer.allocUnsafeSlow(grainBytes);
      const memory = new LentMemory();
      this.lentCount += 1;
      memory.add(() => {
        giveBack(bytes);
        this.lentCount -= 1;
      });
      done({ ok: true, bytes, memory });
      memory.release();
    }
  }

  get counted(): { ahead: number; used: number; dropped: number; held: number } {
    const { aheadBytes, aheadUsedBytes, aheadDroppedBytes } = this.stats;
    const grains = (bytes: number) => bytes / grainBytes;
    return {
      ahead: grains(aheadBytes),
      used: grains(aheadUsedBytes),
      dropped: grains(aheadDroppedBytes),
      held: grains(this.space.bytes),
    };
  }
}

function keyOf(volume: number, grain: number): Buffer {
  const key = Buffer.alloc(32);
  key.writeUInt32LE(volume, 0);
  key.writeUInt32LE(grain, 4);
  return key;
}

function extentOf(volume: number, grain: number): Extent {
  const all = { firstSector: 0, sectorCount: sectorsPerGrain, chunkSector: 0 };
  return {
    ...all,
    chunkSectors: sectorsPerGrain,
    key: keyOf(volume, grain),
    owner: noOwner,
    holders: [1, 2],
  };
}

function follow(ahead: ReadAhead, firstGrain: number, grains: number): void {
  const [offsetBytes, lengthBytes] = [firstGrain * grainBytes, grains * grainBytes];
  ahead.follow({ offsetBytes, lengthBytes }, GiB);
}

test("every prefetched byte is counted as used, dropped or held", () => {
  const scene = new Scene();
  const ahead = scene.volume(1);
  follow(ahead, 0, 2);
  assert.deepEqual(scene.counted, { ahead: 2, used: 0, dropped: 0, held: 2 });
  scene.arrive();
  ahead.takeChunk(keyOf(1, 2))!.memory!.release();
  assert.deepEqual(scene.counted, { ahead: 2, used: 1, dropped: 0, held: 1 });
  assert.ok(ahead.takeChunk(keyOf(1, 2)) === null, "each is taken once");
  // A chunk that is still in flight returns null, but counts as used.
  follow(ahead, 2, 2);
  assert.ok(ahead.takeChunk(keyOf(1, 4)) === null);
  assert.deepEqual(scene.counted, { ahead: 6, used: 2, dropped: 0, held: 4 });
  scene.arrive();
  assert.equal(scene.lentCount, 4, "what was taken on its way is not kept when it comes");
  // A failed prefetch is dropped, and the next sequential read requests it again.
  follow(ahead, 4, 2);
  for (const { done } of scene.asked.splice(0)) done({ ok: false, fault: "away" });
  assert.deepEqual(scene.counted, { ahead: 8, used: 2, dropped: 2, held: 4 });
  follow(ahead, 4, 2);
  assert.equal(scene.asked.length, 2);
});

test("read-ahead is bounded per volume, and evicts the oldest chunks first", () => {
  const scene = new Scene(volumeOptionsDefault.readAheadBytes);
  const volumes = Array.from({ length: 8 }, (_, number) => scene.volume(number));
  for (let at = 0; at < 3; at += 1) {
    for (const ahead of volumes) follow(ahead, 1000 * at, 32);
    scene.arrive();
  }
  assert.equal(scene.space.bytes, volumes.length * aheadBytesMax);
  assert.equal(scene.lentCount, scene.counted.held);
  const { ahead, dropped, held } = scene.counted;
  assert.ok(dropped > 0);
  assert.equal(ahead, dropped + held);
  for (const [number, volume] of volumes.entries()) {
    assert.ok(volume.takeChunk(keyOf(number, 32)) === null, "the first to come was kept");
    assert.notEqual(volume.takeChunk(keyOf(number, 2032)), null);
  }
});

test("64 volumes share the smallest read-ahead budget without evicting each other", () => {
  const { readAheadBytes } = memoryParts(memoryBytesMin);
  // The budget must fit at least two streams of 128 KiB reads, each two reads ahead.
  assert.ok(readAheadBytes >= 512 * KiB && readAheadBytes < aheadBytesMax);
  const scene = new Scene(readAheadBytes);
  const volumes = Array.from({ length: 64 }, (_, number) => scene.volume(number));
  let usedBefore = 0;
  for (let at = 0; at < 20; at += 1) {
    for (const [number, ahead] of volumes.entries()) {
      // Simulate the read, then its read-ahead.
      for (const grain of [2 * at, 2 * at + 1])
        ahead.takeChunk(keyOf(number, grain))?.memory?.release();
      follow(ahead, 2 * at, 2);
      assert.ok(scene.space.bytes <= readAheadBytes);
    }
    scene.arrive();
    assert.ok(scene.lentCount * grainBytes <= readAheadBytes);
    scene.nowMs += 10;
    const { used } = scene.counted;
    if (at > 0) assert.ok(used > usedBefore, "reading ahead has stopped");
    usedBefore = used;
  }
  assert.equal(scene.counted.dropped, 0);
});

test("a full read-ahead budget admits no new chunks until the old ones are stale", () => {
  const scene = new Scene(4 * grainBytes);
  const [first, second] = [scene.volume(1), scene.volume(2)];
  follow(first, 0, 4);
  scene.arrive();
  scene.nowMs += aheadStaleMs - 1;
  follow(second, 0, 2);
  assert.deepEqual(scene.counted, { ahead: 4, used: 0, dropped: 0, held: 4 });
  scene.nowMs += 1;
  follow(second, 2, 1);
  assert.deepEqual(scene.counted, { ahead: 6, used: 0, dropped: 2, held: 4 });
  assert.equal(scene.lentCount, 2, "what made space was given back");
  scene.arrive();
  assert.ok(first.takeChunk(keyOf(1, 4)) === null);
  assert.ok(first.takeChunk(keyOf(1, 5)) === null);
  assert.notEqual(first.takeChunk(keyOf(1, 6)), null);
  assert.notEqual(second.takeChunk(keyOf(2, 3)), null);
});

test("ending read-ahead frees all its memory once, except chunks that reads hold", () => {
  const scene = new Scene();
  const [ahead, other] = [scene.volume(1), scene.volume(2)];
  follow(other, 0, 1);
  follow(ahead, 0, 3);
  scene.arrive();
  const taken = ahead.takeChunk(keyOf(1, 3))!;
  follow(ahead, 4, 1);
  assert.equal(scene.asked.length, 1);
  ahead.end();
  assert.deepEqual(scene.counted, { ahead: 5, used: 1, dropped: 3, held: 1 });
  assert.equal(scene.lentCount, 2, "one is with a read, one with another volume");
  assert.equal(taken.bytes.length, grainBytes);
  // Fetches in flight are discarded when they complete, and no new ones start.
  scene.arrive();
  assert.equal(scene.lentCount, 2);
  follow(ahead, 100, 2);
  assert.equal(scene.asked.length, 0);
  ahead.end();
  taken.memory!.release();
  assert.equal(scene.lentCount, 1);
  assert.notEqual(other.takeChunk(keyOf(2, 1)), null);
});

test("a gateway counts its read-ahead bytes, and frees them all when it ends", async () => {
  const bench = makeBench(makeCluster(31), { chunkCacheBytes: 0 });
  const { cluster, gateway, stats } = bench;
  const data = cluster.prng.fill(Buffer.alloc(1 * MiB));
  assert.deepEqual(await cluster.time.until(gateway.write(0, [data])), { ok: true });
  const stepBytes = 128 * KiB;
  for (let at = 0; at < 512 * KiB; at += stepBytes) {
    const result = await cluster.time.until(gateway.read(at, stepBytes));
    assert.ok(bytesOf(result).equals(data.subarray(at, at + stepBytes)));
  }
  await cluster.time.run(50);
  assert.ok(stats.aheadUsedBytes >= stepBytes, `${stats.aheadUsedBytes}`);
  const heldBytes = gateway.attached.readAheadBudget.bytes;
  assert.equal(heldBytes, 2 * stepBytes);
  assert.equal(stats.aheadBytes, stats.aheadUsedBytes + heldBytes);
  gateway.end("unavailable");
  assert.equal(gateway.attached.readAheadBudget.bytes, 0);
  assert.equal(stats.aheadDroppedBytes, heldBytes);
});
