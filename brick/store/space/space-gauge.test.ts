import assert from "node:assert/strict";
import { test } from "node:test";
import { SimWorld } from "../../../test/sim/platform/sim-platform.ts";
import { chunkKey, type PutPurpose } from "../../chunk/key.ts";
import { KiB, MiB } from "../../sizes.ts";
import { Store } from "../store.ts";
import type { PutResult } from "../store-options.ts";
import { waitMsMax } from "./throttle.ts";

const identity = { clusterId: "00".repeat(16), brick: 1, uuid: "ab".repeat(16) };
const origin = { branch: 3, grain: 11, firstSector: 0, sequence: 5 };
const chunkBytes = 15 * KiB;

/** A store that fills but is never full: half of each chunk is dead, and waits for compaction. */
async function storeWithHiddenBytes() {
  const world = new SimWorld(1);
  const sizes = { capacityBytes: 16 * MiB, segmentBytes: 256 * KiB };
  const store = await world.complete(
    Store.open(world.platform(1), { ...sizes, participants: [], identity }),
  );
  const { gauge } = store;
  gauge.garbage = () => ({ deadBytes: 0, hiddenBytes: gauge.storedBytes() / 2, roundMs: 1000 });
  let putCount = 0;
  const put = (purpose: PutPurpose) => {
    const bytes = Buffer.alloc(chunkBytes);
    bytes.writeUInt32BE((putCount += 1));
    return new Promise<PutResult>((resolve) =>
      store.chunks.put(chunkKey(bytes), bytes, origin, resolve, { purpose }),
    );
  };
  /** Puts chunks until one is rejected, which must happen within a chunk of `limitBytes`. */
  const fillTo = async (limitBytes: number, purpose: PutPurpose) => {
    while ((await world.complete(put(purpose))).ok);
    const overBytes = gauge.storedBytes() - limitBytes;
    assert.ok(Math.abs(overBytes) <= chunkBytes, `${overBytes} bytes over the limit`);
  };
  return { world, store, put, fillTo, ...gauge.limits() };
}

test("a store slows hosts down as garbage fills it, and stops them at their limit", async () => {
  const { store, fillTo, hostBytes } = await storeWithHiddenBytes();
  await fillTo(hostBytes, "overwrite");
  assert.ok(store.throttle.waitedMs > 2 * waitMsMax, "only the rejected chunk has waited");
  assert.equal(store.space().full, false);
});

test("rewrites may use one more step of the reserve after hosts have been stopped", async () => {
  const { fillTo, hostBytes, upkeepBytes } = await storeWithHiddenBytes();
  await fillTo(hostBytes, "overwrite");
  await fillTo(upkeepBytes, "upkeep");
});

test("a store without garbage refuses rewrites that have used up their step of the reserve", async () => {
  const { world, store, put, fillTo, upkeepBytes } = await storeWithHiddenBytes();
  await fillTo(upkeepBytes, "upkeep");
  // The throttle lets the last chunk through only after several attempts.
  while (store.gauge.bytesPerSecond(true) > 0) await world.complete(put("upkeep"));
  assert.deepEqual(await world.complete(put("upkeep")), { ok: false, fault: { code: "busy" } });
  store.gauge.garbage = () => ({ deadBytes: 0, hiddenBytes: 0, roundMs: 1000 });
  assert.deepEqual(await world.complete(put("upkeep")), { ok: false, fault: { code: "no_space" } });
});
