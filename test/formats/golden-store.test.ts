import assert from "node:assert/strict";
import { cpSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { chooseRocks } from "../../brick/platform/linux/rocks-binding-io.ts";
import { goldenVolume, openGolden, pieces } from "./golden-brick.ts";

/** The present code must open data folders of earlier releases and read them completely. */

const golden = fileURLToPath(new URL("golden", import.meta.url));
const names = readdirSync(golden)
  .filter((name) => name.startsWith("store-"))
  .sort();

test("at least one reference data folder is checked in", () => {
  assert.ok(names.includes("store-1"));
});

for (const name of names) {
  test(`the reference data folder ${name} opens, and all its data can be read`, async (t) => {
    const folder = mkdtempSync(path.join(tmpdir(), "end-golden-"));
    try {
      cpSync(path.join(golden, name), folder, { recursive: true });
      const node = await openGolden(folder);
      assert.equal(node.store.superblock.boot, 3);
      assert.deepEqual([node.store.damage, node.store.damagedAtOpen], [[], []]);
      const volume = await goldenVolume(node);
      for (const { offsetBytes, bytes } of pieces) {
        const read = await volume.read(offsetBytes, bytes.length);
        assert.ok(read.ok, `at ${offsetBytes}`);
        assert.ok(Buffer.concat(read.buffers).equals(bytes), `other bytes at ${offsetBytes}`);
      }
      // Finish any scrub pass that is under way, so that the next pass covers everything.
      await node.heal.close();
      await node.store.upkeep.scrubStep(Number.MAX_SAFE_INTEGER);
      const step = await node.store.upkeep.scrubStep(Number.MAX_SAFE_INTEGER);
      assert.deepEqual([step.damagedKeys, step.damagedRanges], [[], []]);
      assert.ok(step.chunksVerified >= pieces.length);
      await node.close();
      // test/operators/system-rocksdb.test.ts runs this file with the other binding.
      t.diagnostic(`read with the ${chooseRocks().origin} binding of RocksDB`);
    } finally {
      rmSync(folder, { recursive: true });
    }
  });
}
