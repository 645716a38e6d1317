import fs from "node:fs";

/** O_DIRECT needs offsets, lengths and memory addresses that are multiples of this. */
export const directAlignBytes = 4096;
/** The size of one lent buffer: 17 pages, the most that an unaligned 64 KiB chunk can span. */
const blockBytes = 17 * directAlignBytes;
/** The blocks in one slab (about 1 MiB). The alignment is found once per slab. */
const slabBlocks = 15;
const slabBytes = slabBlocks * blockBytes + directAlignBytes;
/** malloc aligns memory to this many bytes, so page alignment is searched in such steps. */
const stepBytes = 16;
/** At most this many unused slabs are kept for reuse. */
const idleSlabsMax = 5;

/**
 * Page-aligned memory for direct I/O. JavaScript cannot see a buffer's address, so the alignment is
 * found by trial writes to a file on the same file system.
 */
export class AlignedMemory {
  readonly #probe: number;
  /** The free blocks of each slab. */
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
      // Any failure only disables direct I/O: reads and writes then use the page cache.
    }
    if (probe >= 0) fs.closeSync(probe);
    return null;
  }

  /** The total size of all slabs, in use or free. */
  get memoryBytes(): number {
    return this.#slabs.size * slabBytes;
  }

  /**
   * Lends enough equal-sized aligned blocks to hold `lengthBytes`, or returns null if it cannot.
   * Blocks come from the oldest slabs first, so that newer slabs become idle and can be freed.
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
