import assert from "node:assert/strict";
import { test } from "node:test";
import { SimWorld } from "../../../test/sim/platform/sim-platform.ts";
import { chunkKey } from "../../chunk/key.ts";
import { slotBytes } from "../../log/slot-table.ts";
import { Worker } from "../../platform/workers.ts";
import { KiB, MiB } from "../../sizes.ts";
import { Store } from "../../store/store.ts";
import type { PutResult } from "../../store/store-options.ts";
import { Cleaning } from "./cleaning.ts";
import { gcOptionsDefault as options } from "./gc-options.ts";

const identity = { clusterId: "00".repeat(16), brick: 1, uuid: "ab".repeat(16) };

/** A store with its cleaner, and a volume whose overwritten chunks are dropped at once. */
class Brick {
  readonly world = new SimWorld(1);
  readonly keys = new Map<number, Buffer>();
  store!: Store;
  #putCount = 0;

  async start(capacityBytes: number, segmentBytes: number): Promise<this> {
    if (this.#putCount > 0) this.world.machine(1).crash();
    const platform = this.world.platform(1);
    const sizes = { capacityBytes, segmentBytes, participants: [], identity };
    const store = await this.world.complete(Store.open(platform, sizes));
    const cleaning = new Cleaning({
      clock: platform.clock,
      store,
      options,
      isSweeping: () => false,
    });
    new Worker(platform, "cleaner", (worker) => cleaning.step(worker)).start(0);
    this.store = store;
    return this;
  }

  async write(grains: readonly number[], lengthBytes = slotBytes): Promise<void> {
    const writing = grains.map(async (grain) => {
      const bytes = Buffer.alloc(lengthBytes);
      bytes.writeUInt32BE((this.#putCount += 1));
      const key = chunkKey(bytes);
      const origin = { branch: 1, grain, firstSector: 0, sequence: 0 };
      const result = await new Promise<PutResult>((done) =>
        this.store.chunks.put(key, bytes, origin, done),
      );
      assert.deepEqual(result, { ok: true, deduplicated: false });
      this.drop(grain);
      this.keys.set(grain, key);
    });
    await this.world.complete(Promise.all(writing));
  }

  /** Writes new chunks for as long as the store reports space for them. */
  async fill(lengthBytes: number): Promise<void> {
    const { gauge } = this.store;
    while (gauge.storedBytes() + 2 * lengthBytes < gauge.fittingBytes())
      await this.write([this.#putCount], lengthBytes);
  }

  drop(grain: number): void {
    const key = this.keys.get(grain);
    if (key !== undefined) this.store.chunks.drop(key);
    this.keys.delete(grain);
  }

  async dropShare(share: number): Promise<void> {
    for (const grain of this.keys.keys()) if (this.world.prng.chance(share)) this.drop(grain);
    this.store.checkpoint();
    await this.world.complete(this.store.checkpointed());
  }

  async assertIdleAndWhole(): Promise<void> {
    await this.world.runFor(20_000);
    const counters = { ...this.store.counters };
    await this.world.runFor(20_000);
    assert.deepEqual({ ...this.store.counters }, counters);
    for (const key of this.keys.values())
      assert.ok((await this.world.complete(this.store.chunks.read(key))).ok);
  }
}

const grainsOf = (mebibyte: number) => Array.from({ length: 16 }, (_, at) => 16 * mebibyte + at);

test("what fits is never refused when the size of chunks changes, also after a restart", async () => {
  for (const segmentCount of [10, 40]) {
    const brick = new Brick();
    for (const lengthBytes of [slotBytes, 24 * KiB, slotBytes, 24 * KiB]) {
      await brick.start(segmentCount * 512 * KiB, 512 * KiB);
      await brick.fill(lengthBytes);
      await brick.dropShare(0.4);
    }
    await brick.fill(slotBytes);
    await brick.assertIdleAndWhole();
    const files = brick.world
      .machine(1)
      .disk.paths()
      .filter((path) => path.startsWith("log/"));
    assert.ok(files.length <= segmentCount + 1, `${files.length} files`);
  }
});

test("a brick whose capacity was lowered gathers its slots, and takes what fits", async () => {
  const brick = await new Brick().start(24 * MiB, 512 * KiB);
  await brick.fill(slotBytes);
  await brick.dropShare(0.7);
  await brick.start(12 * MiB, 512 * KiB);
  assert.equal(brick.store.space().full, false);
  await brick.world.runUntil(() => brick.store.gauge.unwrittenBytes() > 0, 10_000);
  await brick.fill(24 * KiB);
  await brick.assertIdleAndWhole();
});

test("overwrites of whole grains at 80 % full need next to no copying", async () => {
  const brick = await new Brick().start(64 * MiB, 512 * KiB);
  const { counters } = brick.store;
  for (let at = 0; at < 51; at += 1) await brick.write(grainsOf(at));
  for (let left = 100; left > 0; left -= 1)
    await brick.write(grainsOf(0).map(() => brick.world.prng.between(0, 51 * 16 - 1)));
  assert.ok(counters.logBytesWritten < 1.05 * 151 * MiB, `${counters.logBytesWritten} bytes`);
});

test("a volume that is overwritten in MiB blocks keeps one disk write and read for each", async () => {
  const brick = await new Brick().start(64 * MiB, 2 * MiB);
  const calls = { open: 0, read: 0, write: 0, sync: 0 };
  for (let at = 0; at < 40; at += 1) await brick.write(grainsOf(at));
  brick.world.machine(1).disk.fault = (call, path, { from, to }) => {
    if (path.startsWith("log/slots-") && to - from >= slotBytes) calls[call] += 1;
    return null;
  };
  for (let left = 80; left > 0; left -= 1) {
    await brick.write([1000 + (left % 3)]);
    await brick.write(grainsOf(brick.world.prng.between(0, 39)));
  }
  for (let at = 0; at < 40; at += 1) {
    const keys = grainsOf(at).map((grain) => brick.keys.get(grain)!);
    await brick.world.complete(brick.store.chunks.readMany(keys));
  }
  assert.deepEqual([calls.write, calls.read], [160, 40]);
});

test("the cleaner copies nothing while chunks arrive and the log has space, and cleans at rest", async () => {
  const brick = await new Brick().start(64 * MiB, 512 * KiB);
  const { counters, gauge } = brick.store;
  await brick.write(grainsOf(100));
  for (let at = 0; at < 200; at += 1) {
    await brick.write([at % 10 === 0 ? at : 1], 24 * KiB);
    await brick.world.runFor(50);
  }
  for (const grain of grainsOf(100)) brick.drop(grain);
  assert.equal(counters.cleanerCopiedBytes, 0);
  await brick.assertIdleAndWhole();
  assert.ok(gauge.space().reclaimableBytes <= 512 * KiB);
});
