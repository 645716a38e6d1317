import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../sizes.ts";
import { TracePlatform } from "../testing/trace-disk.ts";
import { StartupReserve } from "./startup-reserve.ts";

test("the disk space reserved for the next startup is refilled in steps", async () => {
  const platform = new TracePlatform();
  const reserve = await StartupReserve.open(platform);
  const unflushedBytes = 40 * MiB;
  // A start on a full file system uses all of the reserve.
  while (reserve.sizeBytes < 48 * MiB) await reserve.refill(1024 * MiB, unflushedBytes, 64 * MiB);
  platform.freeBytes = 0;
  const index = await platform.disk.open("index/000001.log", { create: true });
  await index.write(0, [Buffer.alloc(40 * MiB)]);
  await index.close();
  await reserve.waitForSpace();
  assert.equal(reserve.sizeBytes, 0);
  const taken: number[] = [];
  for (let goesOn = true; goesOn;) {
    const before = reserve.sizeBytes;
    goesOn = await reserve.refill(1024 * MiB - before, unflushedBytes, 64 * MiB);
    taken.push((reserve.sizeBytes - before) / MiB);
  }
  assert.deepEqual(taken, [8, 8, 8, 8, 8, 8]);
});
