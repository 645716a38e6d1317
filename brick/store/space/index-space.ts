import { assert } from "../../assert.ts";
import {
  type EncodedBatch,
  indexDiskOf,
  isNoSpace,
  type Kv,
  type KvChange,
  type Platform,
} from "../../platform/platform.ts";
import type { Shortage } from "../../platform/shortages.ts";
import { indexStartFiles } from "./startup-reserve.ts";

/** How often a full file system is checked again. */
const retryMs = 1000;
/** A temporary file that tests whether the file system accepts writes. */
const probePath = "index.probe";

/** How much free file system space the index needs for each kind of operation. */
export interface IndexFloors {
  /** Needed to write a batch. */
  readonly batchBytes: number;
  /** Needed to reopen the index, which flushes everything that it holds in memory. */
  readonly reopenBytes: number;
}

/** The free space that a batch needs, as a share of the space needed for reopening. */
const batchShare = 1 / 8;

export function indexFloors(reopenBytes: number): IndexFloors {
  return { batchBytes: reopenBytes * batchShare, reopenBytes };
}

/**
 * Writes to the index while the file system has space. The index can be rebuilt from the log, so
 * without space a batch is postponed and stays in memory. After ENOSPC in a write or a background
 * job, RocksDB refuses all writes; it is reopened once there is space. Reads always work.
 */
export class IndexSpace {
  readonly #platform: Platform;
  readonly #kv: Kv;
  readonly #floors: IndexFloors;
  /** Called when postponed batches can be written. */
  readonly #onWritable: () => void;
  /** What has run out, while batches are postponed. */
  shortage: Shortage | null = null;
  #isWriting = false;
  #isStopped = false;

  constructor(platform: Platform, kv: Kv, floors: IndexFloors, onWritable: () => void) {
    this.#platform = platform;
    this.#kv = kv;
    this.#floors = floors;
    this.#onWritable = onWritable;
  }

  /** True while batches are postponed for lack of space. */
  get isOutOfSpace(): boolean {
    return this.shortage !== null;
  }

  /** Writes and syncs the batch. Returns false on ENOSPC; the batch may or may not be stored. */
  write(batch: readonly KvChange[]): boolean {
    if (this.isOutOfSpace) return false;
    try {
      this.#kv.write(batch, { sync: true });
    } catch (error) {
      if (!isNoSpace(error)) throw error;
      this.#postponeWrites(error.message, error.code);
      return false;
    }
    return true;
  }

  /** Like `write`, without blocking the thread. No other write may begin before `done`. */
  writeLater(batch: EncodedBatch, done: (isWritten: boolean) => void): void {
    assert(!this.isOutOfSpace);
    assert(!this.#isWriting, "only one batch is written at a time");
    this.#isWriting = true;
    this.#kv.writeLater(batch, (failure) => {
      this.#isWriting = false;
      if (isNoSpace(failure) && !this.isOutOfSpace)
        this.#postponeWrites(failure.message, failure.code);
      done(failure === null);
    });
  }

  noteFreeSpace(freeBytes: number): void {
    if (this.isOutOfSpace) return;
    if (freeBytes < this.#floors.batchBytes) {
      this.#postponeWrites(`${freeBytes} bytes are left of the file system`);
    } else if (this.#kv.hasFailed())
      this.#postponeWrites("it could not write out what it had in memory");
  }

  stop(): void {
    this.#isStopped = true;
  }

  #postponeWrites(why: string, shortage: Shortage = "ENOSPC"): void {
    this.shortage = shortage;
    this.#platform.log(`index: the file system has no space, checkpoints wait (${why})`, "warn");
    this.#retryLater();
  }

  #retryLater(): void {
    this.#platform.clock.after(retryMs, () => {
      if (!this.#isStopped) this.#retry().catch((error: unknown) => this.#platform.crash(error));
    });
  }

  /** Tests whether a file as large as the space kept for one index batch can be written. */
  async #canWriteProbe(): Promise<boolean> {
    const disk = indexDiskOf(this.#platform.disk);
    try {
      const bytes = this.#floors.batchBytes + this.#kv.unflushedBytes();
      await disk.checkLimits?.({ bytes, files: indexStartFiles });
      const file = await disk.open(probePath, { create: true });
      try {
        await file.write(0, [Buffer.alloc(this.#floors.batchBytes)]);
        await file.sync();
      } finally {
        await file.close();
        await disk.remove(probePath);
      }
    } catch (error) {
      if (!isNoSpace(error)) throw error;
      this.shortage = error.code;
      return false;
    }
    return true;
  }

  async #retry(): Promise<void> {
    const freeBytes = await indexDiskOf(this.#platform.disk).freeBytes();
    if (this.#isStopped) return;
    const failed = this.#kv.hasFailed();
    const { batchBytes, reopenBytes } = this.#floors;
    if (this.#isWriting || freeBytes < (failed ? reopenBytes : 2 * batchBytes)) {
      this.#retryLater();
      return;
    }
    if (failed) {
      // A failed reopen would restart the brick, and free space does not show a quota: test first.
      if (!(await this.#canWriteProbe())) {
        this.#retryLater();
        return;
      }
      if (this.#isStopped) return;
      await this.#kv.reopen();
      if (this.#isStopped) return;
    }
    this.shortage = null;
    this.#platform.log(`index: there is space again${failed ? ", it was reopened" : ""}`, "info");
    this.#onWritable();
  }
}
