import assert from "node:assert/strict";
import { test } from "node:test";
import { bytesOf, makeBench, makeCluster } from "../../../test/testing/volume/gateway-bench.ts";
import { fillWith } from "../../../test/testing/volume/sector-model.ts";
import { LentMemory } from "../../memory/lent-memory.ts";
import { grainBytes, sectorBytes } from "../../sizes.ts";
import { VolumeTask } from "../volume.ts";

/** Tests partial chunk reads, whose boundaries need not line up with the encryption units. */

const sealed = { keyDomain: 3, keyCheck: "0".repeat(32) };
const noCache = { chunkCacheBytes: 0, mapCacheGrainsMax: 50, mapCacheCellsMax: 600 };

test("any part of an encrypted chunk reads correctly, even after partial overwrites", async () => {
  for (const startSector of [0, 1, 3, 8, 13]) {
    const bench = makeBench(makeCluster(3, sealed), noCache);
    const { cluster, gateway } = bench;
    const first = (1000 * grainBytes) / sectorBytes + startSector;
    const model = fillWith(9, 96);
    const write = (sector: number, bytes: Buffer) =>
      cluster.time.until(gateway.write((first + sector) * sectorBytes, [Buffer.from(bytes)]));
    assert.deepEqual(await write(0, model), { ok: true });
    for (const cut of [21, 44]) {
      const piece = fillWith(50 + cut, 1);
      piece.copy(model, cut * sectorBytes);
      assert.deepEqual(await write(cut, piece), { ok: true });
    }
    for (const count of [1, 3, 8, 9]) {
      for (let sector = 0; sector + count <= 96; sector += 5) {
        const at = (first + sector) * sectorBytes;
        const read = await cluster.time.until(gateway.read(at, count * sectorBytes));
        const wanted = model.subarray(sector * sectorBytes, (sector + count) * sectorBytes);
        assert.ok(bytesOf(read).equals(wanted), `${count} at ${sector} from ${startSector}`);
      }
    }
  }
});

test("a large encrypted read keeps its pooled memory until it is released", async () => {
  const { cluster, gateway } = makeBench(makeCluster(3, sealed), noCache);
  const model = fillWith(9, 512);
  const task = new VolumeTask();
  task.memory = new LentMemory();
  assert.deepEqual(await cluster.time.until(gateway.write(0, [model], { task })), { ok: true });
  // Both ends lie within units, so more is decrypted than the pooled buffer holds.
  const read = await cluster.time.until(gateway.read(sectorBytes, 3 * grainBytes));
  assert.ok(read.ok);
  assert.ok(
    Buffer.concat(read.buffers).equals(model.subarray(sectorBytes, sectorBytes + 3 * grainBytes)),
  );
  read.release?.();
  assert.equal(read.buffers[0]!.length, 0);
});
