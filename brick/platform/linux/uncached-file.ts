import { giveBack, lend, lentPart, offsetInPage, pageBytes } from "../../memory/lent-memory.ts";
import { PartsCursor, totalBytes } from "../../memory/parts.ts";
import { MiB } from "../../sizes.ts";
import { DiskError, type DiskFile } from "../platform.ts";

/** Unaligned data are copied into pieces of this size, whose memory the pool can reuse. */
const pieceBytesMax = MiB;

/** A file opened with O_DIRECT: reads and writes whole pages in aligned memory. */
interface DirectFile extends DiskFile {
  readInto(offsetBytes: number, into: Buffer): Promise<number>;
}

/**
 * Bypasses the page cache (O_DIRECT), for data that is written and rarely read again. On some
 * virtual machines a new page in the cache costs ten times as much as writing it. Writes of partial
 * pages go through the cache, as does any call for which the file system refuses direct I/O.
 */
export class UncachedFile implements DiskFile {
  readonly #cached: DiskFile;
  readonly #direct: DirectFile;

  constructor(cached: DiskFile, direct: DirectFile) {
    this.#cached = cached;
    this.#direct = direct;
  }

  async read(offsetBytes: number, lengthBytes: number): Promise<Buffer> {
    if (lengthBytes === 0) return Buffer.alloc(0);
    const skippedBytes = offsetBytes % pageBytes;
    const pages = lend(Math.ceil((skippedBytes + lengthBytes) / pageBytes) * pageBytes);
    try {
      const count = await this.#direct.readInto(offsetBytes - skippedBytes, pages);
      return lentPart(pages, skippedBytes, Math.min(count, skippedBytes + lengthBytes));
    } catch (error) {
      if (!isRefused(error)) throw error;
      return this.#cached.read(offsetBytes, lengthBytes);
    }
  }

  async write(offsetBytes: number, buffers: readonly Buffer[]): Promise<void> {
    const lengthBytes = totalBytes(buffers);
    const isAligned = offsetBytes % pageBytes === 0 && lengthBytes % pageBytes === 0;
    if (!isAligned) return this.#cached.write(offsetBytes, buffers);
    const copy = buffers.every(isWholePages) ? null : alignedCopy(buffers, lengthBytes);
    try {
      await this.#direct.write(offsetBytes, copy ?? buffers);
    } catch (error) {
      if (!isRefused(error)) throw error;
      await this.#cached.write(offsetBytes, buffers);
    } finally {
      for (const piece of copy ?? []) giveBack(piece);
    }
  }

  sync(): Promise<void> {
    return this.#cached.sync();
  }

  sizeBytes(): Promise<number> {
    return this.#cached.sizeBytes();
  }

  allocate(offsetBytes: number, lengthBytes: number): Promise<boolean> {
    return this.#cached.allocate!(offsetBytes, lengthBytes);
  }

  truncate(sizeBytes: number): Promise<void> {
    return this.#cached.truncate(sizeBytes);
  }

  async close(): Promise<void> {
    await this.#direct.close();
    await this.#cached.close();
  }
}

/** Whether the file system rejected direct I/O for a call, in which case it had no effect. */
function isRefused(error: unknown): boolean {
  return error instanceof DiskError && error.code === "EINVAL";
}

function isWholePages(bytes: Buffer): boolean {
  return bytes.length % pageBytes === 0 && offsetInPage(bytes) === 0;
}

function alignedCopy(buffers: readonly Buffer[], lengthBytes: number): Buffer[] {
  const cursor = new PartsCursor(buffers);
  const pieces: Buffer[] = [];
  for (let copied = 0; copied < lengthBytes; copied += pieceBytesMax) {
    const piece = lend(Math.min(pieceBytesMax, lengthBytes - copied));
    let at = 0;
    for (const part of cursor.take(piece.length)!) at += part.copy(piece, at);
    pieces.push(piece);
  }
  return pieces;
}
