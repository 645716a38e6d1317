import { assert } from "../assert.ts";
import { totalBytes } from "../memory/parts.ts";
import type { Clock, DiskFile } from "../platform/platform.ts";
import type { SegmentFiles } from "./segment-files.ts";

/** A sound disk takes the most slots that are written at a time, 8 MiB, within this time. */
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
 * The slots that share one commit's flush. They are written, then the batch is, and then they are
 * synced. Further slots may join until the batch begins.
 */
export class SharedFlush {
  /** The bytes whose writes have begun. */
  begunBytes = 0;
  readonly #clock: Clock;
  readonly #files: SegmentFiles;
  readonly #waiting: SideWrite[] = [];
  readonly #written: Promise<void>[] = [];
  readonly #maySync = Promise.withResolvers<void>();
  /** The syncs of the writes that began last. They follow those of all earlier writes. */
  #synced = this.#maySync.promise;
  readonly #durable = Promise.withResolvers<void>();

  constructor(clock: Clock, files: SegmentFiles) {
    this.#clock = clock;
    this.#files = files;
  }

  /** Resolves once all writes are durable, also those that are added later. */
  add(writes: readonly SideWrite[]): Promise<void> {
    this.#waiting.push(...writes);
    return this.#durable.promise;
  }

  /** Begins the writes that were added since the last call. */
  beginWrites(): void {
    const writes = this.#waiting.splice(0);
    if (writes.length === 0) return;
    const written = Promise.withResolvers<void>();
    const earlier = this.#synced;
    this.#written.push(written.promise);
    this.#synced = writeBeside(this.#files, writes, () => {
      written.resolve();
      return earlier;
    });
    this.#synced.catch(this.#durable.reject);
    this.begunBytes += totalBytes(writes.flatMap(({ parts }) => parts));
  }

  /**
   * Writes the batch once the disk has taken the slots, and then lets them be synced. On a disk
   * that is slow for every call, these steps would add up. So if the first is late, the slots and
   * the batch go on side by side.
   */
  async end(writeBatch: () => Promise<void> = async () => {}): Promise<void> {
    assert(this.#waiting.length === 0, "all slots have begun before their batch");
    this.#durable.resolve(this.#synced);
    const mayBegin = Promise.withResolvers<void>();
    const timer = this.#clock.after(cachedMsMax, () => {
      this.#maySync.resolve();
      mayBegin.resolve();
    });
    await Promise.race([mayBegin.promise, Promise.all(this.#written)]);
    timer.cancel();
    await writeBatch();
    this.#maySync.resolve();
  }
}
