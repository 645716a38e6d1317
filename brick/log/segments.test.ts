import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../sizes.ts";
import { TraceHost } from "../store/testing/trace-disk.ts";
import { newSegment } from "./segment.ts";
import { SegmentFiles } from "./segment-files.ts";
import { Segments } from "./segments.ts";

const segmentBytes = 4 * MiB;

function started(
  capacityBytes: number,
  { allocates } = { allocates: false },
): { host: TraceHost; segments: Segments } {
  const host = new TraceHost();
  host.allocates = allocates;
  const limits = { segmentBytes, capacityBytes, diskFloorBytes: 0 };
  const segments = new Segments(host, new SegmentFiles(host.disk), limits);
  segments.start(null);
  return { host, segments };
}

/** Number of segments that were filled with zeros. */
function zeroed(host: TraceHost): number {
  let bytes = 0;
  for (const event of host.trace) if (event.type === "write") bytes += event.bytes.length;
  return bytes / segmentBytes;
}

/** Runs all due timers and lets their work end. */
async function later(host: TraceHost): Promise<void> {
  host.fireTimers();
  await settled();
}

async function settled(): Promise<void> {
  for (let turn = 0; turn < 50; turn += 1) await new Promise((resolve) => setImmediate(resolve));
}

test("space reserved with fallocate is not zero-filled when commits are large", async () => {
  const { host, segments } = started(64 * segmentBytes, { allocates: true });
  await settled();
  for (let position = 1; position <= 12; position += 1) {
    while (segments.findSpace(segmentBytes, "ordinary") === "later") await later(host);
    segments.noteCommit(segmentBytes, position);
    await settled();
  }
  assert.ok(zeroed(host) <= 1);
  await segments.stop();
});

test("the log preallocates as much as it has written, up to an eighth of its capacity", async () => {
  const { host, segments } = started(64 * segmentBytes);
  await settled();
  for (let position = 1; position <= 12; position += 1) {
    while (segments.findSpace(segmentBytes, "ordinary") === "later") await later(host);
    segments.noteCommit(segmentBytes, position);
    await later(host);
    const ahead = zeroed(host) - position;
    assert.ok(ahead <= Math.min(8, position), `${ahead} segments ahead of ${position}`);
  }
  for (let round = 0; round < 80; round += 1) await later(host);
  assert.equal(zeroed(host), 12 + 8);
  await segments.stop();
});

test("after a full disk the log continues in its current segment", async () => {
  const host = new TraceHost();
  const limits = { segmentBytes, capacityBytes: 64 * segmentBytes, diskFloorBytes: 1 * MiB };
  const segments = new Segments(host, new SegmentFiles(host.disk), limits);
  // This segment was written before, so it needs no space from the file system.
  segments.table.add({ ...newSegment(2), preparedBytes: segmentBytes });
  segments.table.add({ ...newSegment(1), preparedBytes: 2 * MiB });
  host.freeBytes = 0;
  segments.start(segments.table.byNumber.get(1)!);
  await settled();
  segments.noteCommit(1.5 * MiB, 1);
  await later(host);
  assert.equal(segments.isDiskFull, true);
  host.freeBytes = 100 * MiB;
  for (let position = 2; position < 7; position += 1) {
    await later(host);
    // Small batches continue without a pause.
    segments.noteCommit(4096, position);
  }
  assert.equal(segments.findSpace(1 * MiB, "ordinary"), "now");
  assert.equal(segments.table.current.number, 1);
  await segments.stop();
});
