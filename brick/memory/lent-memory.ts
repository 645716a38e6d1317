import koffi from "koffi";
import { assert } from "../assert.ts";
import { MiB } from "../sizes.ts";

/**
 * A pool for large receive and read buffers. V8 counts such buffers towards its heap and runs a
 * full collection for every few dozen MiB of them; buffers that are given back explicitly do not
 * count.
 *
 * Giving a buffer back detaches it: every remaining view has length 0, so a late reader never sees
 * another buffer's bytes. A buffer that is not given back is garbage-collected as usual.
 *
 * Some memory is kept for the next `lend`, because the C library would fragment it and then need
 * new memory for the next large buffer. With the small pools, that saves large reads an eighth.
 *
 * A lent buffer ends at a page boundary. Messages have their chunks at the end, so direct I/O can
 * write chunks from where they were received.
 */

/** Shorter buffers are left to V8. With 64 KiB, scattered reads piled up 100 MiB of them. */
export const lentBytesMin = 16 * 1024;

/** Direct I/O needs offsets, lengths and memory addresses that are multiples of this. */
export const pageBytes = 4096;
/** Each size of memory has this much more, for its alignment and for the header of a message. */
const slackBytes = 2 * pageBytes;

const spareBytesMax = 8 * MiB;
/** Spare memory by length, the least recently used length first. */
const spare = new Map<number, ArrayBuffer[]>();
let spareBytes = 0;

/** The results of `lend` and `lentPart`. */
const owningParts = new WeakSet<Buffer>();

/** Takes an uninitialized buffer of `lengthBytes` from the pool, or allocates one. */
export function lend(lengthBytes: number): Buffer {
  const memoryBytes = memoryBytesOf(lengthBytes);
  let memory = spare.get(memoryBytes)?.pop();
  if (memory === undefined) memory = Buffer.allocUnsafeSlow(memoryBytes).buffer;
  else spareBytes -= memoryBytes;
  const from = -(offsetInPage(memory) + lengthBytes) & (pageBytes - 1);
  const bytes = Buffer.from(memory, from, lengthBytes);
  owningParts.add(bytes);
  return bytes;
}

/** An uninitialized buffer for a read. If it `isLent`, it may be given back after use. */
export function allocateForRead(lengthBytes: number): Buffer {
  return lengthBytes < lentBytesMin ? Buffer.allocUnsafe(lengthBytes) : lend(lengthBytes);
}

/** How many bytes after a page boundary the memory begins. */
export function offsetInPage(memory: ArrayBuffer | Buffer): number {
  return Number(koffi.address(memory) % BigInt(pageBytes));
}

/** A part of a lent buffer that takes its place: giving the part back gives back all of it. */
export function lentPart(bytes: Buffer, from: number, to: number): Buffer {
  assert(isWhole(bytes), "only the owner of memory passes it on");
  const part = bytes.subarray(from, to);
  owningParts.add(part);
  return part;
}

/** Whether the buffer owns all of its underlying memory, so that it may be given back. */
export function isWhole(bytes: Buffer): boolean {
  if (bytes.length === 0) return false;
  return owningParts.has(bytes) || bytes.buffer.byteLength === bytes.length;
}

/** Whether to return the buffer to the pool after use: it is large and owns all its memory. */
export function isLent(bytes: Buffer): boolean {
  return bytes.length >= lentBytesMin && isWhole(bytes);
}

/** Returns the buffer to the pool. No system call may still be using it. */
export function giveBack(bytes: Buffer): void {
  assert(isWhole(bytes), "only whole memory is given back");
  const memory = bytes.buffer as ArrayBuffer;
  const memoryBytes = memory.byteLength;
  if (!owningParts.has(bytes) || memoryBytes < lentBytesMin || memoryBytes > spareBytesMax / 3) {
    memory.transfer(0);
    return;
  }
  const alike = spare.get(memoryBytes) ?? [];
  alike.push(memory.transfer());
  spare.delete(memoryBytes);
  spare.set(memoryBytes, alike);
  spareBytes += memoryBytes;
  while (spareBytes > spareBytesMax) dropOldest();
}

export function spareMemoryBytes(): number {
  return spareBytes;
}

/** Frees all spare memory. */
export function dropSpareMemory(): void {
  while (spareBytes > 0) dropOldest();
}

function dropOldest(): void {
  for (const [memoryBytes, alike] of spare) {
    const memory = alike.pop();
    if (memory === undefined) {
      spare.delete(memoryBytes);
      continue;
    }
    memory.transfer(0);
    spareBytes -= memoryBytes;
    return;
  }
}

/** Rounds a length up to one of four sizes for each power of two, so that buffers can be reused. */
function memoryBytesOf(lengthBytes: number): number {
  if (lengthBytes < lentBytesMin) return lengthBytes + pageBytes;
  const stepBytes = 2 ** (Math.floor(Math.log2(lengthBytes)) - 2);
  return Math.ceil((lengthBytes - pageBytes) / stepBytes) * stepBytes + slackBytes;
}

/** A reference-counted group of buffers, all returned to the pool on the last release. */
export class LentMemory {
  readonly #returns: (() => void)[] = [];
  #holders = 1;

  /** Adds a buffer to the group, as the function that returns it to the pool. */
  add(giveBack: () => void): void {
    assert(this.#holders > 0, "the memory has been given back");
    this.#returns.push(giveBack);
  }

  hold(): void {
    assert(this.#holders > 0, "the memory has been given back");
    this.#holders += 1;
  }

  /** Drops a reference. Call it once for each `hold`, and once more for the constructor. */
  release(): void {
    assert(this.#holders > 0, "the memory has been given back");
    this.#holders -= 1;
    if (this.#holders > 0) return;
    for (const giveBack of this.#returns) giveBack();
    this.#returns.length = 0;
  }
}
