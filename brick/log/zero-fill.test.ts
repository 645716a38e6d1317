import assert from "node:assert/strict";
import { test } from "node:test";
import { KiB, MiB } from "../sizes.ts";
import { settle } from "../store/testing/crash-states.ts";
import { interceptFiles } from "../store/testing/slot-recording.ts";
import { TracePlatform } from "../store/testing/trace-disk.ts";
import { SegmentFiles, segmentPath } from "./segment-files.ts";
import { Segments } from "./segments.ts";

test("no late zeros wipe a batch after the log went idle near the end of a segment", async () => {
  const platform = new TracePlatform();
  const heldWrites: (() => void)[] = [];
  let isHolding = false;
  interceptFiles(platform.disk, (call) =>
    call === "write" && isHolding ? new Promise<void>((goOn) => heldWrites.push(goOn)) : null,
  );
  const files = new SegmentFiles(platform.disk);
  const limits = { segmentBytes: 4.5 * MiB, capacityBytes: 64 * MiB, diskFloorBytes: 0 };
  const segments = new Segments(platform, files, limits);
  const batch = Buffer.alloc(64 * KiB, 1);
  let position = 0;
  const commit = async () => {
    while (segments.findSpace(batch.length, "ordinary") === "later") await settle();
    const { number, writtenBytes } = segments.table.current;
    position += 1;
    segments.noteCommit(batch.length, position);
    await files.with(number, (file) => file.write(writtenBytes, [batch]));
    await settle();
  };
  segments.pace.flushMs = 2;
  segments.start(null);
  // The log enters the last MiB during the rest after the segment's last slice.
  while (segments.table.current.writtenBytes < 4 * MiB) await commit();

  // The idle log zeroes the next segment, and the disk completes only the first such write.
  isHolding = true;
  for (let round = 0; round < 3; round += 1) {
    platform.fireTimers();
    await settle();
  }
  isHolding = false;
  heldWrites.shift()!();
  while (segments.table.current.number === 1) await commit();
  for (const goOn of heldWrites) goOn();
  await segments.stop();
  await settle();
  const found = platform.files.get(segmentPath(2))!.subarray(0, batch.length);
  assert.ok(found.equals(batch), "the first batch of the next segment was overwritten");
});
