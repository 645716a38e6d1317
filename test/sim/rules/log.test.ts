import assert from "node:assert/strict";
import { test } from "node:test";
import { chunkKey } from "../../../brick/chunk/key.ts";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { Store } from "../../../brick/store/store.ts";
import type { PutResult } from "../../../brick/store/store-options.ts";
import { SimWorld } from "../platform/sim-platform.ts";

/** The durability guarantees of a brick's own log. */

const identity = { clusterId: "00".repeat(16), brick: 1, uuid: "11".repeat(16) };
const origin = { branch: 1, grain: 0, firstSector: 0, sequence: 0 };

/** The store of one brick, on a machine that the test can crash. */
class LogScene {
  readonly world = new SimWorld(1);
  store!: Store;

  static async begin(): Promise<LogScene> {
    const scene = new LogScene();
    await scene.start();
    // Gives the brick time to prepare its log space.
    await scene.world.runFor(1000);
    return scene;
  }

  async start(): Promise<void> {
    const sizes = { capacityBytes: 64 * MiB, segmentBytes: 1 * MiB };
    const opened = Store.open(this.world.platform(1), { ...sizes, participants: [], identity });
    this.store = await this.world.complete(opened);
  }

  /** Stores a chunk; the result is null until the store answers. */
  put(bytes: Buffer): { result: PutResult | null } {
    const put: { result: PutResult | null } = { result: null };
    this.store.chunks.put(chunkKey(bytes), bytes, origin, (result) => {
      put.result = result;
    });
    return put;
  }

  get machine() {
    return this.world.machine(1);
  }
}

test("a restart after a kill flushes the old process's writes before it acknowledges any", async () => {
  const scene = await LogScene.begin();
  const bytes = Buffer.alloc(64 * KiB, "written and not flushed");
  scene.machine.disk.dials.slowness = 100;
  const first = scene.put(bytes);
  await scene.world.runFor(12);
  scene.machine.kill();
  scene.machine.disk.dials.slowness = 1;
  await scene.start();
  const again = scene.put(bytes);
  await scene.world.runUntil(() => again.result !== null);
  assert.deepEqual([first.result, again.result], [null, { ok: true, deduplicated: true }]);
  scene.machine.crash();
  await scene.start();
  assert.ok(scene.store.chunks.has(chunkKey(bytes)));
});

test("every start has a new boot number, after a kill or a power cut", async () => {
  const scene = await LogScene.begin();
  const boots = [scene.store.superblock.boot];
  for (const end of ["crash", "kill", "crash", "crash"] as const) {
    scene.machine[end]();
    await scene.start();
    boots.push(scene.store.superblock.boot);
  }
  assert.deepEqual(boots, [1, 2, 3, 4, 5]);
});

test("a failed flush stops the brick, and the waiting write is not answered", async () => {
  const scene = await LogScene.begin();
  const put = scene.put(Buffer.alloc(64 * KiB, "never durable"));
  // Only the flush of the current segment fails, not those of segments prepared for later.
  scene.machine.disk.fault = (call, path) =>
    call === "sync" && path === "log/segment-00000001" ? "EIO" : null;
  await scene.world.runFor(1000);
  assert.deepEqual([put.result, scene.machine.running], [null, false]);
});
