import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync, statSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { chunkKey } from "../chunk/key.ts";
import { openRealPlatform } from "../platform/linux/platform-io.ts";
import { Prng } from "../platform/prng.ts";
import { MiB } from "../sizes.ts";
import { Store } from "./store.ts";

const identity = { clusterId: "00".repeat(16), brick: 1, uuid: "cd".repeat(16) };
const origin = { branch: 1, grain: 2, firstSector: 0, sequence: 3 };

function openAt(dataFolder: string): Promise<Store> {
  const network = { send: () => {}, onMessage: () => {}, setPeers: () => {} };
  const sizes = { capacityBytes: 64 * MiB, segmentBytes: 1 * MiB };
  return openRealPlatform({ dataFolder, network, log: () => {} }).then((platform) =>
    Store.open(platform, { ...sizes, participants: [], identity }),
  );
}

test("on a real disk, chunks in several segments survive a checkpoint and two restarts", async () => {
  const folder = mkdtempSync(path.join(tmpdir(), "end-store-"));
  try {
    const prng = new Prng(5);
    const chunks = Array.from({ length: 200 }, () =>
      prng.fill(Buffer.alloc(512 * prng.between(1, 60))),
    );
    let store = await openAt(folder);
    await Promise.all(
      chunks.map(async (bytes, at) => {
        const result = await new Promise((resolve) =>
          store.chunks.put(chunkKey(bytes), bytes, origin, resolve),
        );
        assert.deepEqual(result, { ok: true, deduplicated: false });
        if (at === 100) store.checkpoint();
      }),
    );
    for (let restart = 1; restart <= 2; restart += 1) {
      await store.close();
      store = await openAt(folder);
      assert.equal(store.tornTail, false);
      assert.equal(store.superblock.boot, 1 + restart);
      assert.equal(store.space().chunkCount, chunks.length);
      for (const bytes of chunks) {
        assert.deepEqual(await store.chunks.read(chunkKey(bytes)), { ok: true, bytes });
      }
    }
    const step = await store.upkeep.scrubStep(Number.MAX_SAFE_INTEGER);
    assert.equal(step.chunksVerified, chunks.length);
    assert.deepEqual(step.damagedKeys, []);
    await store.close();
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test("on a real disk, an open store notices files of slots that are deleted or cut short", async (t) => {
  const folder = mkdtempSync(path.join(tmpdir(), "end-store-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const chunks = Array.from({ length: 32 }, (_, at) => Buffer.alloc(MiB / 16, at));
  const putAll = async (store: Store) => {
    for (const bytes of chunks)
      await new Promise((resolve) => store.chunks.put(chunkKey(bytes), bytes, origin, resolve));
  };
  const store = await openAt(folder);
  await putAll(store);
  const [deleted, cut] = readdirSync(path.join(folder, "log"))
    .filter((name) => name.startsWith("slots-"))
    .map((name) => path.join(folder, "log", name)) as [string, string];
  rmSync(deleted);
  truncateSync(cut, 1000);
  const damaged: Buffer[] = [];
  store.chunks.onDamaged = (key) => damaged.push(key);
  await store.lostFiles.step();
  assert.ok(damaged.length > 0 && !damaged.some((key) => store.chunks.has(key)));
  assert.deepEqual([statSync(deleted).size, statSync(cut).size], [MiB, MiB]);
  await putAll(store);
  await store.close();
  const again = await openAt(folder);
  for (const bytes of chunks)
    assert.deepEqual(await again.chunks.read(chunkKey(bytes)), { ok: true, bytes });
  await again.close();
});
