import { DiskError, type DiskFile } from "../host/host.ts";
import { PartsCursor } from "../memory/parts.ts";
import { allocateForRead } from "../memory/read-buffers.ts";
import { type AlignedMemory, directAlignBytes } from "./aligned-memory-io.ts";

/** A file opened with O_DIRECT: reads and writes whole pages in aligned memory. */
interface DirectFile extends DiskFile {
  readInto(offsetBytes: number, buffers: readonly Buffer[]): Promise<number>;
}

/**
 * Bypasses the page cache (O_DIRECT), for data that is written and rarely read again. On some
 * virtual machines a new page in the cache costs ten times as much as writing it. Partial pages go
 * through the cache, as does any call for which the file system refuses direct I/O.
 */
export class UncachedFile implements DiskFile {
  readonly #cached: DiskFile;
  readonly #direct: DirectFile;
  readonly #memory: AlignedMemory;

  constructor(cached: DiskFile, direct: DirectFile, memory: AlignedMemory) {
    this.#cached = cached;
    this.#direct = direct;
    this.#memory = memory;
  }

  async read(offsetBytes: number, lengthBytes: number): Promise<Buffer> {
    const from = offsetBytes - (offsetBytes % directAlignBytes);
    const to = Math.ceil((offsetBytes + lengthBytes) / directAlignBytes) * directAlignBytes;
    const blocks = lengthBytes === 0 ? null : this.#memory.lend(to - from);
    if (blocks === null) return this.#cached.read(offsetBytes, lengthBytes);
    try {
      let filled = 0;
      // Loop, because a read can stop short before an unreadable page. The next read then fails.
      for (let count = -1; filled < to - from && count !== 0; filled += count) {
        const left = slicesOf(blocks, filled, to - from - filled);
        count = await this.#direct.readInto(from + filled, left);
      }
      const skipped = offsetBytes - from;
      const foundBytes = Math.max(0, Math.min(filled - skipped, lengthBytes));
      // Copied, because the aligned blocks are about to be reused.
      const bytes = allocateForRead(foundBytes);
      copyInto([bytes], slicesOf(blocks, skipped, foundBytes));
      return bytes;
    } catch (error) {
      if (!isRefused(error)) throw error;
      return this.#cached.read(offsetBytes, lengthBytes);
    } finally {
      this.#memory.giveBack(blocks);
    }
  }

  async write(offsetBytes: number, buffers: readonly Buffer[]): Promise<void> {
    let lengthBytes = 0;
    for (const buffer of buffers) lengthBytes += buffer.length;
    const isWhole = offsetBytes % directAlignBytes === 0 && lengthBytes % directAlignBytes === 0;
    const blocks = isWhole && lengthBytes > 0 ? this.#memory.lend(lengthBytes) : null;
    if (blocks === null) return this.#cached.write(offsetBytes, buffers);
    const pages = slicesOf(blocks, 0, lengthBytes);
    copyInto(pages, buffers);
    try {
      await this.#direct.write(offsetBytes, pages);
    } catch (error) {
      if (!isRefused(error)) throw error;
      await this.#cached.write(offsetBytes, buffers);
    } finally {
      this.#memory.giveBack(blocks);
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

function slicesOf(blocks: readonly Buffer[], fromBytes: number, lengthBytes: number): Buffer[] {
  const cursor = new PartsCursor(blocks);
  cursor.take(fromBytes);
  return cursor.take(lengthBytes)!;
}

/** Copies the buffers into the pages, which have the same total length. */
function copyInto(pages: readonly Buffer[], buffers: readonly Buffer[]): void {
  const cursor = new PartsCursor(buffers);
  for (const page of pages) {
    let at = 0;
    for (const part of cursor.take(page.length)!) at += part.copy(page, at);
  }
}
