import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../sizes.ts";
import { TracePlatform } from "../store/testing/trace-disk.ts";
import { newSegment } from "./segment.ts";
import { SegmentFiles } from "./segment-files.ts";
import { Segments } from "./segments.ts";

const segmentBytes = 4 * MiB;

function started(
  capacityBytes: number,
  { allocates } = { allocates: false },
): { platform: TracePlatform; segments: Segments } {
  const platform = new TracePlatform();
  platform.allocates = allocates;
  const limits = { segmentBytes, capacityBytes, diskFloorBytes: 0 };
  const segments = new Segments(platform, new SegmentFiles(platform.disk), limits);
  segments.start(null);
  return { platform, segments };
}

/** Number of segments that were filled with zeros. */
function zeroed(platform: TracePlatform): number {
  let bytes = 0;
  for (const event of platform.events) if (event.type === "write") bytes += event.bytes.length;
  return bytes / segmentBytes;
}

/** Runs all due timers and lets their work end. */
async function later(platform: TracePlatform): Promise<void> {
  platform.fireTimers();
  await settled();
}

async function settled(): Promise<void> {
  for (let turn = 0; turn < 50; turn += 1) await new Promise((resolve) => setImmediate(resolve));
}

test("space reserved with fallocate is not zero-filled when commits are large", async () => {
  const { platform, segments } = started(64 * segmentBytes, { allocates: true });
  await settled();
  for (let position = 1; position <= 12; position += 1) {
    while (segments.findSpace(segmentBytes, "ordinary") === "later") await later(platform);
    segments.noteCommit(segmentBytes, position);
    await settled();
  }
  assert.ok(zeroed(platform) <= 1);
  await segments.stop();
});

test("the log preallocates as much as it has written, up to an eighth of its capacity", async () => {
  const { platform, segments } = started(64 * segmentBytes);
  await settled();
  for (let position = 1; position <= 12; position += 1) {
    while (segments.findSpace(segmentBytes, "ordinary") === "later") await later(platform);
    segments.noteCommit(segmentBytes, position);
    await later(platform);
    const ahead = zeroed(platform) - position;
    assert.ok(ahead <= Math.min(8, position), `${ahead} segments ahead of ${position}`);
  }
  for (let round = 0; round < 80; round += 1) await later(platform);
  assert.equal(zeroed(platform), 12 + 8);
  await segments.stop();
});

test("after a full disk the log continues in its current segment", async () => {
  const platform = new TracePlatform();
  const limits = { segmentBytes, capacityBytes: 64 * segmentBytes, diskFloorBytes: 1 * MiB };
  const segments = new Segments(platform, new SegmentFiles(platform.disk), limits);
  // This segment was written before, so it needs no space from the file system.
  segments.table.add({ ...newSegment(2), preparedBytes: segmentBytes });
  segments.table.add({ ...newSegment(1), preparedBytes: 2 * MiB });
  platform.freeBytes = 0;
  segments.start(segments.table.byNumber.get(1)!);
  await settled();
  segments.noteCommit(1.5 * MiB, 1);
  await later(platform);
  assert.equal(segments.isDiskFull, true);
  platform.freeBytes = 100 * MiB;
  for (let position = 2; position < 7; position += 1) {
    await later(platform);
    // Small batches continue without a pause.
    segments.noteCommit(4096, position);
  }
  assert.equal(segments.findSpace(1 * MiB, "ordinary"), "now");
  assert.equal(segments.table.current.number, 1);
  await segments.stop();
});
