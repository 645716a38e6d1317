import fs from "node:fs";

/** O_DIRECT needs offsets, lengths and memory addresses that are multiples of this. */
export const directAlignBytes = 4096;
/** A chunk of 64 KiB touches at most this many pages, wherever it begins. */
const blockBytes = 17 * directAlignBytes;
/** The blocks in one slab (about 1 MiB). The alignment is found once per slab. */
const slabBlocks = 15;
const slabBytes = slabBlocks * blockBytes + directAlignBytes;
/** The C library aligns memory to this. */
const stepBytes = 16;
/** The most completely unused slabs that are kept for reuse. */
const idleSlabsMax = 5;

/**
 * Page-aligned memory for direct I/O. JavaScript cannot see a buffer's address, so the alignment is
 * found by trial writes to a file on the same file system.
 */
export class AlignedMemory {
  readonly #probe: number;
  /** The blocks of each slab that are not lent. */
  readonly #slabs = new Map<ArrayBufferLike, Buffer[]>();

  private constructor(probe: number) {
    this.#probe = probe;
  }

  /** Returns null if direct I/O is unavailable. Creates and removes a file at `probePath`. */
  static open(probePath: string): AlignedMemory | null {
    const { O_RDWR, O_CREAT, O_DIRECT } = fs.constants;
    if (O_DIRECT === undefined) return null;
    let probe = -1;
    try {
      probe = fs.openSync(probePath, O_RDWR | O_CREAT | O_DIRECT, 0o600);
      fs.unlinkSync(probePath);
      const memory = new AlignedMemory(probe);
      if (memory.#addSlab()) return memory;
    } catch {
      // Whatever the reason, reads and writes can use the page cache.
    }
    if (probe >= 0) fs.closeSync(probe);
    return null;
  }

  /** All memory held, lent or not. */
  get memoryBytes(): number {
    return this.#slabs.size * slabBytes;
  }

  /**
   * Enough blocks of equal length for `lengthBytes`, or null if there is no memory. Blocks come
   * from the oldest slabs first, so that newer slabs become idle and can be freed.
   */
  lend(lengthBytes: number): Buffer[] | null {
    const count = Math.ceil(lengthBytes / blockBytes);
    const blocks: Buffer[] = [];
    while (!this.#addIdleBlocks(blocks, count)) {
      if (this.#addSlab()) continue;
      this.giveBack(blocks);
      return null;
    }
    return blocks;
  }

  giveBack(blocks: readonly Buffer[]): void {
    for (const block of blocks) this.#slabs.get(block.buffer)!.push(block);
    let idleSlabs = 0;
    for (const [memory, idle] of this.#slabs) {
      if (idle.length < slabBlocks) continue;
      idleSlabs += 1;
      if (idleSlabs <= idleSlabsMax) continue;
      this.#slabs.delete(memory);
      (memory as ArrayBuffer).transfer(0);
    }
  }

  /** Adds idle blocks until there are `count`; returns whether that was possible. */
  #addIdleBlocks(blocks: Buffer[], count: number): boolean {
    for (const idle of this.#slabs.values()) {
      while (blocks.length < count && idle.length > 0) blocks.push(idle.pop()!);
    }
    return blocks.length === count;
  }

  /** Adds a slab; returns false if direct I/O fails or no alignment fits. */
  #addSlab(): boolean {
    const slab = Buffer.allocUnsafeSlow(slabBytes);
    for (let at = 0; at < directAlignBytes; at += stepBytes) {
      try {
        fs.writeSync(this.#probe, slab, at, directAlignBytes, 0);
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== "EINVAL") return false;
        continue;
      }
      const idle = Array.from({ length: slabBlocks }, (_, block) => {
        const from = at + block * blockBytes;
        return slab.subarray(from, from + blockBytes);
      });
      this.#slabs.set(slab.buffer, idle);
      return true;
    }
    return false;
  }
}
