import { giveBack, isWhole } from "../memory/lent-memory.ts";
import { DiskError, type DiskFile } from "../platform/platform.ts";
import { batchAlignBytes } from "./batch-format.ts";

/** How much of the segment file is read at a time. */
const windowBytes = 1024 * 1024;
const nothing = Buffer.alloc(0);
/** Filler for an unreadable page, chosen so that it looks like neither zeros nor a valid header. */
const unreadable = Buffer.alloc(batchAlignBytes, 0xff);

/**
 * Reads a segment file in 1 MiB blocks, and substitutes garbage for unreadable pages. If `reuses`
 * is set, each block reuses the previous block's memory, which empties buffers returned earlier.
 */
export class SegmentReader {
  readonly sizeBytes: number;
  readonly #file: Pick<DiskFile, "read">;
  readonly #reuses: boolean;
  /** The offsets of the pages that could not be read. */
  readonly #unreadable = new Set<number>();
  #window: Buffer = nothing;
  #windowFrom = 0;

  constructor(file: Pick<DiskFile, "read">, sizeBytes: number, { reuses = false } = {}) {
    this.#file = file;
    this.sizeBytes = sizeBytes;
    this.#reuses = reuses;
  }

  /** The bytes in [offsetBytes, offsetBytes + lengthBytes), as far as the file goes. */
  async read(offsetBytes: number, lengthBytes: number): Promise<Buffer> {
    const end = Math.min(offsetBytes + lengthBytes, this.sizeBytes);
    if (end <= offsetBytes) return Buffer.alloc(0);
    const windowEnd = this.#windowFrom + this.#window.length;
    if (offsetBytes < this.#windowFrom || end > windowEnd) {
      const wanted = Math.min(Math.max(windowBytes, lengthBytes), this.sizeBytes - offsetBytes);
      if (this.#reuses) this.end();
      this.#window = await this.readWhole(offsetBytes, wanted);
      this.#windowFrom = offsetBytes;
    }
    const from = offsetBytes - this.#windowFrom;
    return this.#window.subarray(from, from + end - offsetBytes);
  }

  /** Whether `read` has substituted garbage for a part of this range. */
  hasUnreadable(offsetBytes: number, lengthBytes: number): boolean {
    const overlaps = (at: number) =>
      at < offsetBytes + lengthBytes && offsetBytes < at + batchAlignBytes;
    return [...this.#unreadable].some(overlaps);
  }

  /** Releases the memory of everything returned so far. */
  end(): void {
    if (isWhole(this.#window)) giveBack(this.#window);
    this.#window = nothing;
  }

  /** Reads into memory that the caller owns. */
  async readWhole(offsetBytes: number, lengthBytes: number): Promise<Buffer> {
    try {
      return await this.#file.read(offsetBytes, lengthBytes);
    } catch (error) {
      if (!isReadFailure(error)) throw error;
    }
    const pages: Buffer[] = [];
    for (let at = 0; at < lengthBytes; at += batchAlignBytes) {
      const length = Math.min(batchAlignBytes, lengthBytes - at);
      try {
        pages.push(await this.#file.read(offsetBytes + at, length));
      } catch (error) {
        if (!isReadFailure(error)) throw error;
        this.#unreadable.add(offsetBytes + at);
        pages.push(unreadable.subarray(0, length));
      }
    }
    return Buffer.concat(pages);
  }
}

function isReadFailure(error: unknown): boolean {
  return error instanceof DiskError && error.code === "EIO";
}
