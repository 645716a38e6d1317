import assert from "node:assert/strict";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { grainBytes, KiB, MiB } from "../../brick/sizes.ts";
import type { Volume } from "../../brick/volume/volume.ts";
import { StoppedBricks } from "../../tools/endisk/rescue/stopped-bricks.ts";
import { RealStoppedFiles } from "../../tools/endisk/rescue/stopped-files-io.ts";
import { goldenVolume, makeVolume, openGolden, volumeName } from "../formats/golden-brick.ts";

/** Each of the two volumes uses one shard, and log segments are recycled constantly. */
const options = {
  capacityBytes: 32 * MiB,
  segmentBytes: 256 * KiB,
  bootstrap: { shardCount: 4, shardSpan: 1 },
  timing: { gcEveryMs: 100, gcUrgentEveryMs: 100 },
  gcOptions: { garbageShare: 0, idleMs: 0 },
};

async function write(volume: Volume, grain: number, content: number): Promise<void> {
  // A whole grain would go to a slot, and leave the log alone.
  const bytes = Buffer.alloc(grainBytes - 512, content);
  while (!(await volume.write(grain * grainBytes, [bytes])).ok) await sleep(20);
}

async function freshness(folder: string): Promise<string> {
  const work = `${folder}-work`;
  const files = new RealStoppedFiles(folder, work);
  const bricks = await StoppedBricks.open({ log: () => {} }, [{ files, identity: null }]);
  const { code } = bricks!.freshnessOf(bricks!.volume(bricks!.state.volumes[volumeName]!));
  await bricks!.close();
  await files.close();
  rmSync(work, { recursive: true });
  return code;
}

test("a rescue is reported as incomplete if the index is lost and the log was recycled", async () => {
  const folder = mkdtempSync(path.join(tmpdir(), "endisk-rescue-"));
  const [used, copy] = [path.join(folder, "used"), path.join(folder, "copy")];
  try {
    const node = await openGolden(used, options);
    await makeVolume(node);
    await makeVolume(node, "busy", "ce".repeat(16));
    await write(await goldenVolume(node), 0, 1);
    const busy = await goldenVolume(node, "busy");
    for (let count = 0; node.store.superblock.recycled < 20; count += 1) {
      await write(busy, count % 8, count);
      if (count % 16 === 0) await node.store.checkpoint();
    }
    await node.close();
    cpSync(used, copy, { recursive: true });
    assert.equal(await freshness(copy), "newest");
    rmSync(path.join(copy, "index"), { recursive: true });
    assert.equal(await freshness(copy), "incomplete");
  } finally {
    rmSync(folder, { recursive: true });
  }
});
