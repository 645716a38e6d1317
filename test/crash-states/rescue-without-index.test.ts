import assert from "node:assert/strict";
import { globSync, mkdtempSync, rmSync, statSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { memoryPartsDefault } from "../../brick/memory/memory-budget.ts";
import { openRealKv } from "../../brick/platform/linux/kv-io.ts";
import { grainBytes, KiB, MiB, sectorBytes } from "../../brick/sizes.ts";
import type { Volume } from "../../brick/volume/volume.ts";
import { walkVolume } from "../../tools/endisk/rescue/rescue-walk.ts";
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

const grainCount = 192;

async function write(volume: Volume, grain: number, bytes: Buffer): Promise<void> {
  while (!(await volume.write(grain * grainBytes, [bytes])).ok) await sleep(20);
}

/** Returns how fresh a rescue calls the volume, and how many grains it gets or reports as lost. */
async function rescue(folder: string) {
  const work = `${folder}-work`;
  const files = new RealStoppedFiles(folder, work);
  const bricks = await StoppedBricks.open({ log: () => {} }, [{ files, identity: null }]);
  const volume = bricks.volume(bricks.state.volumes[volumeName]!);
  const found = { freshness: bricks.freshnessOf(volume).code, rescued: 0, lost: 0 };
  await walkVolume(volume, async (grain) => {
    if (grain.grain >= grainCount) return [];
    const { content } = (await volume.read(grain))[0]!;
    if (typeof content === "string") found.lost += 1;
    else if (content.equals(contentOf(grain.grain))) found.rescued += 1;
    return [];
  });
  await bricks.close();
  await files.close();
  rmSync(work, { recursive: true });
  return found;
}

function contentOf(grain: number): Buffer {
  return Buffer.alloc(grainBytes, `grain ${grain} `);
}

const folder = mkdtempSync(path.join(tmpdir(), "endisk-rescue-"));
after(() => rmSync(folder, { recursive: true }));

/** The folder of a stopped brick that has recycled its log while these grains were written. */
async function usedBrick(name: string, grains: readonly Buffer[]): Promise<string> {
  const used = path.join(folder, name);
  const node = await openGolden(used, options);
  await makeVolume(node);
  await makeVolume(node, "busy", "ce".repeat(16));
  const volume = await goldenVolume(node);
  const busy = await goldenVolume(node, "busy");
  // The records of all grains span more log than the brick has, so some are surely overwritten.
  for (
    let count = 0;
    count < 3 * grains.length || node.store.superblock.recycled < 20;
    count += 1
  ) {
    const grain = count / 2;
    if (grain in grains) await write(volume, grain, grains[grain]!);
    // A whole grain would go to a slot, and leave the log alone.
    await write(busy, count % 8, Buffer.alloc(grainBytes - sectorBytes, count));
    if (count % 16 === 0) await node.store.checkpoint();
  }
  await node.close();
  // A start moves the index's write-ahead log into a table.
  await (await openRealKv(path.join(used, "index"), memoryPartsDefault)).close();
  return used;
}

test("a rescue is reported as incomplete if the index is lost and the log was recycled", async () => {
  // One write only: a later one that stays in the log would show that others are gone.
  const used = await usedBrick("lost", [Buffer.alloc(grainBytes - sectorBytes, 1)]);
  assert.equal((await rescue(used)).freshness, "newest");
  rmSync(path.join(used, "index"), { recursive: true });
  assert.equal((await rescue(used)).freshness, "incomplete");
});

test("what a truncated index has lost is never rescued as zeros", async () => {
  const grains = Array.from({ length: grainCount }, (_, grain) => contentOf(grain));
  const used = await usedBrick("truncated", grains);
  assert.deepEqual(await rescue(used), { freshness: "newest", rescued: grainCount, lost: 0 });
  const tables = globSync(path.join(used, "index", "*.sst"));
  assert.equal(tables.length, 1);
  const { size } = statSync(tables[0]!);
  let cutsInMap = 0;
  for (let tenths = 9; tenths >= 1; tenths -= 1) {
    truncateSync(tables[0]!, Math.floor((size * tenths) / 10));
    const { rescued, lost } = await rescue(used);
    if (rescued > 0 && lost > 0) cutsInMap += 1;
    assert.equal(rescued + lost, grainCount, `with ${tenths} tenths of the file`);
  }
  assert(cutsInMap > 0);
});
