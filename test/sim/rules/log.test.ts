import assert from "node:assert/strict";
import { test } from "node:test";
import { chunkKey } from "../../../brick/chunk/key.ts";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { Store } from "../../../brick/store/store.ts";
import type { PutResult } from "../../../brick/store/store-options.ts";
import { seedDefault } from "../engine/sim-bricks.ts";
import { SimWorld } from "../platform/sim-platform.ts";

/** The durability guarantees of a brick's own log. */

const identity = { clusterId: "00".repeat(16), brick: 1, uuid: "11".repeat(16) };
const origin = { branch: 1, grain: 0, firstSector: 0, sequence: 0 };

/** Boots the machine, and opens its store. */
function openStore(world: SimWorld): Promise<Store> {
  const sizes = { capacityBytes: 64 * MiB, segmentBytes: 1 * MiB };
  return world.complete(Store.open(world.platform(1), { ...sizes, participants: [], identity }));
}

/** The store of one brick, which has had the time to prepare its log space. */
async function begin() {
  const world = new SimWorld(seedDefault);
  const store = await openStore(world);
  await world.runFor(1000);
  return { world, store, machine: world.machine(1) };
}

/** Stores a chunk; the result is null until the store answers. */
function startPut(store: Store, bytes: Buffer): { result: PutResult | null } {
  const put: { result: PutResult | null } = { result: null };
  store.chunks.put(chunkKey(bytes), bytes, origin, (result) => {
    put.result = result;
  });
  return put;
}

test("a restart after a kill flushes the old process's writes before it acknowledges any", async () => {
  const { world, store, machine } = await begin();
  const bytes = Buffer.alloc(60 * KiB, "written and not flushed");
  machine.disk.dials.slowness = 100;
  const first = startPut(store, bytes);
  await world.runFor(12);
  machine.kill();
  machine.disk.dials.slowness = 1;
  const again = startPut(await openStore(world), bytes);
  await world.runUntil(() => again.result !== null);
  assert.deepEqual([first.result, again.result], [null, { ok: true, deduplicated: true }]);
  machine.crash();
  assert.ok((await openStore(world)).chunks.has(chunkKey(bytes)));
});

test("every start has a new boot number, after a kill or a power cut", async () => {
  const { world, store, machine } = await begin();
  const boots = [store.superblock.boot];
  for (const end of ["crash", "kill", "crash", "crash"] as const) {
    machine[end]();
    boots.push((await openStore(world)).superblock.boot);
  }
  assert.deepEqual(boots, [1, 2, 3, 4, 5]);
});

test("a failed flush stops the brick, and the waiting write is not answered", async () => {
  // Only the flush of the record or the slot fails, not those of segments prepared for later.
  for (const failing of ["log/segment-00000001", "log/slots-"]) {
    const { world, store, machine } = await begin();
    const put = startPut(store, Buffer.alloc(64 * KiB, "never durable"));
    machine.disk.fault = (call, path) =>
      call === "sync" && path.startsWith(failing) ? "EIO" : null;
    await world.runFor(1000);
    assert.deepEqual([put.result, machine.running], [null, false]);
  }
});
