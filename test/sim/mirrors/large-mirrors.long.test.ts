import assert from "node:assert/strict";
import { test } from "node:test";
import { mirrorBufferBytesMin } from "../../../brick/memory/memory-budget.ts";
import { KiB, MiB, TiB } from "../../../brick/sizes.ts";
import { MirrorScene, name, type Settings, small } from "./testing/mirror-scene.ts";
import type { TwoSitesOptions } from "./testing/two-sites.ts";

/** Mirrors of many volumes, and of large ones. */

/** A mirror of new volumes, in sync. It is `remote-sync` unless the settings say otherwise. */
async function beginWith(sizesBytes: number[], settings: Settings, options: TwoSitesOptions = {}) {
  const scene = await MirrorScene.prepare({ ...small, ...options });
  const { bern } = scene;
  const volumes = sizesBytes.map((_, at) => `v${at}`);
  for (const [at, sizeBytes] of sizesBytes.entries())
    await bern.createVolume(volumes[at]!, { sizeBytes });
  const wanted = { name, to: "oslo", volumes, id: bern.newId(), mode: "remote-sync" } as const;
  await bern.order((api) => api("POST /v1/mirrors", { ...wanted, ...settings }));
  await scene.untilInSync();
  return { scene, volumes };
}

test("a mirror of 64 busy volumes stays protected through a resync over a long link", async () => {
  const { scene, volumes } = await beginWith(new Array(64).fill(MiB), {});
  const { bern } = scene;
  for (const volume of volumes) await bern.write(volume, 0, Buffer.alloc(4 * KiB, 1));
  const { revision } = scene.record(bern)!;
  scene.dials.delayMs = 75;
  scene.resetConnections();
  await bern.write("v0", 0, Buffer.alloc(4 * KiB, 2));
  assert.equal(scene.record(bern)!.revision, revision, "the timeout has ended the protection");
});

test("comparing all of a thin volume takes no round trip for each 8 GiB", async () => {
  const { scene } = await beginWith([TiB], {});
  scene.dials.delayMs = 100;
  await scene.set({ compareAll: true });
  await scene.until(() => scene.report(scene.bern)!.resync !== null);
  await scene.until(() => scene.report(scene.bern)!.resync === null, 5000);
});

test("a resync of many volumes stays within the send buffer", async () => {
  const memory = { mirrorBufferBytes: mirrorBufferBytesMin };
  const settings = { mode: "async", everySeconds: 5, bytesPerSecondMax: MiB } as const;
  const { scene, volumes } = await beginWith(new Array(8).fill(MiB), settings, { memory });
  const { bern, sites } = scene;
  for (const volume of volumes) await bern.write(volume, 0, sites.prng.fill(Buffer.alloc(MiB)));
  const endBytes = scene.sentBytes(bern) + volumes.length * MiB;
  await scene.until(() => {
    const { queuedBytes } = scene.report(bern)!;
    assert.ok(queuedBytes <= mirrorBufferBytesMin, `${queuedBytes} bytes are queued`);
    return scene.sentBytes(bern) >= endBytes;
  });
});

test("a mirror that moves to another brick logs one event, not one for each volume", async () => {
  const { bern } = await MirrorScene.begin("async");
  const brick = (bern.cluster.volumeHolder("data")! % 3) + 1;
  assert.ok((await bern.run(({ volumes }) => volumes.open("data")!.moveTo(brick)))?.ok);
  const moves = bern.node.control.events().records.filter(({ kind }) => kind === "volume_moved");
  assert.deepEqual(
    moves.map(({ subject }) => subject),
    [`mirror ${name}`],
  );
});

test("the snapshot of a slow resync does not fill up the primary", async () => {
  const scene = await MirrorScene.prepare({ ...small, capacityBytes: 64 * MiB });
  const { bern, sites } = scene;
  const writeAll = async (pauseMs: number) => {
    for (let at = 0; at < 40; at += 1) {
      const data = [sites.prng.fill(Buffer.alloc(MiB))];
      const done = await bern.run(({ volumes }) => volumes.open("data")!.write(at * MiB, data));
      assert.deepEqual(done, { ok: true }, `at ${at} MiB`);
      await sites.run(pauseMs);
    }
  };
  await writeAll(0);
  await scene.create("async", { bytesPerSecondMax: 256 * KiB });
  await writeAll(1000);
  await scene.set({ bytesPerSecondMax: 100 * MiB });
  await scene.untilInSync();
});
