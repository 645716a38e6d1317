import { randomBytes } from "node:crypto";
import { noOwner } from "../../../brick/chunk/owner.ts";
import { recordBytesInBatch } from "../../../brick/log/batch-format.ts";
import { newSegment } from "../../../brick/log/segment.ts";
import { logFolder, segmentOfName, segmentPath } from "../../../brick/log/segment-files.ts";
import { segmentBytesDefault } from "../../../brick/log/segments.ts";
import { openRealDisk } from "../../../brick/platform/linux/platform-io.ts";
import type { KvChange } from "../../../brick/platform/platform.ts";
import { KiB } from "../../../brick/sizes.ts";
import {
  checkpointKvKey,
  chunkKvKey,
  encodeCheckpoint,
  encodeChunkEntry,
  encodeSegmentRow,
  segmentKvKey,
} from "../../../brick/store/index/store-keys.ts";
import { readCheckpoint } from "../../../brick/store/store-open.ts";

/** Distance between chunks of 64 KiB in a segment, with header and padding. */
const chunkStrideBytes = 64 * KiB + 512;
const chunkBytes = 64 * KiB;
const firstOffsetBytes = 4 * KiB;
const changesPerBatch = 16_384;

/**
 * Adds `bytes` of fake chunks to a closed store. The index is real, but the segments are sparse
 * files. That is enough to time a start-up, which does not read full segments.
 */
export async function fillStore(storeFolder: string, bytes: number): Promise<number> {
  const disk = await openRealDisk(storeFolder);
  const kv = await disk.openKv("index");
  const { checkpoint, rows } = readCheckpoint(kv);
  const perSegment = Math.floor((segmentBytesDefault - firstOffsetBytes) / chunkStrideBytes);
  const chunkCount = Math.ceil(bytes / chunkBytes);
  const files = (await disk.list(logFolder)).map((name) => segmentOfName(name) ?? 0);
  let segment = Math.max(0, ...rows.keys(), ...files);
  let changes: KvChange[] = [];
  const write = () => {
    kv.write(changes, { sync: false });
    changes = [];
  };
  for (let made = 0; made < chunkCount;) {
    segment += 1;
    const inThis = Math.min(perSegment, chunkCount - made);
    for (let at = 0; at < inThis; at += 1) {
      const offsetBytes = firstOffsetBytes + at * chunkStrideBytes;
      const place = { segment, epoch: 1, offsetBytes, lengthBytes: chunkBytes };
      const value = encodeChunkEntry({ ...place, damaged: false, owner: noOwner, gcEpoch: 0 });
      changes.push({ key: chunkKvKey(randomBytes(32)), value });
    }
    made += inThis;
    const liveBytes = inThis * recordBytesInBatch(chunkBytes);
    const of = { lastPosition: 1, liveBytes, writtenBytes: segmentBytesDefault };
    const row = encodeSegmentRow({ ...newSegment(segment), ...of, state: "closed" });
    changes.push({ key: segmentKvKey(segment), value: row });
    const file = await disk.open(segmentPath(segment), { create: true });
    await file.truncate(segmentBytesDefault);
    await file.close();
    if (changes.length > changesPerBatch) write();
  }
  const totals = {
    chunkCount: checkpoint.chunkCount + chunkCount,
    chunkBytes: checkpoint.chunkBytes + chunkCount * chunkBytes,
  };
  const value = encodeCheckpoint({ ...checkpoint, ...totals });
  changes.push({ key: checkpointKvKey, value });
  kv.write(changes, { sync: true });
  await kv.close();
  await disk.syncFolder(logFolder);
  return chunkCount;
}
