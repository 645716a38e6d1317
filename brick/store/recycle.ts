import { assert } from "../assert.ts";
import { batchAlignBytes } from "../log/batch-format.ts";
import { startNewEpoch } from "../log/segment.ts";
import type { SegmentFiles } from "../log/segment-files.ts";
import type { Segments } from "../log/segments.ts";
import { GiB } from "../sizes.ts";
import { encodeSegmentRow, segmentKvKey } from "./index/store-keys.ts";
import type { IndexSpace } from "./space/index-space.ts";
import { recycledIn } from "./store-open.ts";
import type { Superblock, SuperblockCopies } from "./superblock.ts";

/**
 * Free segments keep this much of their space for reuse, and further ones are truncated. Every
 * start searches them for batches, which must not take hours after a large volume was deleted.
 */
const keptFreeBytesMax = 2 * GiB;

interface RecycleDeps {
  readonly segments: Segments;
  readonly files: SegmentFiles;
  readonly indexSpace: IndexSpace;
  readonly superblock: Superblock;
  readonly copies: SuperblockCopies;
}

/** Frees some segments without live data, and returns their count. Only one call at a time. */
export async function recycleSegments(
  { segments, files, indexSpace, superblock, copies }: RecycleDeps,
  coveredPosition: number,
): Promise<number> {
  // A crash after step 1 frees these without truncating them, so their number is limited.
  const countMax = Math.ceil(keptFreeBytesMax / segments.table.segmentBytes);
  const found = segments.table.recyclable(coveredPosition).slice(0, countMax);
  if (found.length === 0) return 0;
  // 1. Persist each segment's new epoch (reuse count), which invalidates all pointers into it.
  const rows = found.map((segment) => {
    assert(segment.state === "closed", "the log does not write to a segment that is recycled");
    assert(segment.lastPosition < coveredPosition, "no replay needs a segment that is recycled");
    const anew = { ...segment };
    startNewEpoch(anew);
    const value = encodeSegmentRow({ ...anew, state: "free" });
    return { key: segmentKvKey(segment.number), value };
  });
  if (!indexSpace.write(rows)) return 0;
  for (const segment of found) startNewEpoch(segment);
  // 2. Record the recycling outside the index as well, so that an outdated index is recognised.
  superblock.recycled = recycledIn(segments.table.byNumber.values());
  await copies.write(superblock);
  // 3. Zero the first page. Otherwise an unwritten first batch would look like a torn one.
  for (const segment of found) {
    assert(segment.state === "closed", "a segment in use must not be overwritten");
    assert(segment.liveBytes === 0, "live chunks must not be overwritten");
    const isEmpty = await files.createIfLost(segment.number);
    await files.change(segment.number, async (file) => {
      if (!isEmpty) await file.write(0, [Buffer.alloc(batchAlignBytes)]);
      await file.sync();
      // A segment closed on a full disk, or at a torn tail, has a shorter file. Only the existing
      // part counts as preallocated, because a commit must never run into a full disk.
      const sizeBytes = Math.min(await file.sizeBytes(), segments.table.segmentBytes);
      segment.preparedBytes = sizeBytes - (sizeBytes % batchAlignBytes);
    });
    // 4. A file of slots gets its name back, or a replay would not look for batches in it.
    await files.withSpace(() => files.setKind(segment.number, false));
    // 5. Give surplus space back to the file system.
    const keptBytes = segments.isRefusing ? segments.table.segmentBytes : keptFreeBytesMax;
    if (segments.table.preparedFreeBytes >= keptBytes) {
      await files.change(segment.number, async (file) => {
        await file.truncate(0);
        await file.sync();
      });
      segment.preparedBytes = 0;
    }
    // 6. Only now may the log write to the segment again.
    segments.release(segment);
  }
  return found.length;
}
