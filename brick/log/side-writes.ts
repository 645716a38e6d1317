import type { Clock, DiskFile } from "../platform/platform.ts";
import type { SegmentFiles } from "./segment-files.ts";

/** A sound disk takes the most slots that are written at a time, 4 MiB, well within this time. */
const cachedMsMax = 100;

/** Bytes for neighbouring slots, which a record of the log names. */
export interface SideWrite {
  readonly segment: number;
  readonly offsetBytes: number;
  readonly parts: readonly Buffer[];
}

/**
 * Makes the writes durable, with one sync for each file. `between` runs once, when the disk has
 * taken all of them, and before the first sync. A flush in it empties the disk's whole cache, so
 * the syncs mostly find nothing to do. Only they make the writes durable, though.
 */
export async function writeBeside(
  files: SegmentFiles,
  writes: readonly SideWrite[],
  between: () => Promise<void> = async () => {},
): Promise<void> {
  const bySegment = Map.groupBy(writes, ({ segment }) => segment);
  const unwritten = new Set(bySegment.keys());
  const written = Promise.withResolvers<void>();
  const maySync = written.promise.then(between);
  const changes = [...bySegment].map(([segment, inSegment]) => {
    // A write or sync that finds no space repeats both.
    const writeAndSync = async (file: DiskFile) => {
      const writing = inSegment.map(({ offsetBytes, parts }) => file.write(offsetBytes, parts));
      // No write may still be reading the buffers when a later attempt has succeeded.
      await Promise.allSettled(writing);
      await Promise.all(writing);
      unwritten.delete(segment);
      if (unwritten.size === 0) written.resolve();
      await maySync;
      await file.sync();
    };
    return files.change(segment, writeAndSync, { passing: true });
  });
  await Promise.all(changes);
}

/**
 * Writes the slots, then the batch, and then syncs the slots, so that one flush serves all. On a
 * disk that is slow for every call, these steps would add up. So if the first is late, the slots
 * and the batch go on side by side.
 */
export async function writeSharingFlush(
  clock: Clock,
  files: SegmentFiles,
  writes: readonly SideWrite[],
  writeBatch: () => Promise<void>,
): Promise<void> {
  const batchMayBegin = Promise.withResolvers<void>();
  const batch = batchMayBegin.promise.then(writeBatch);
  let isLate = false;
  const timer = clock.after(cachedMsMax, () => {
    isLate = true;
    batchMayBegin.resolve();
  });
  const slots = writeBeside(files, writes, async () => {
    if (isLate) return;
    timer.cancel();
    batchMayBegin.resolve();
    await batch;
  });
  await Promise.all([slots, batch]);
}
