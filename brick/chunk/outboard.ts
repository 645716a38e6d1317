import { assert } from "../assert.ts";
import { PartsCursor } from "../memory/parts.ts";
import { chainingValueBytes, flagRoot, leafBytes, makeBlake3Tree } from "./blake3-wasm.ts";
import { chunkBytesMax, chunkKeyBytes } from "./key.ts";

/**
 * BLAKE3 is a tree of hashes, so a part of a chunk can be checked without the rest. The
 * **outboard** of a chunk consists of the hashes (chaining values) of its 4 KiB slices. Together
 * they hash to the chunk's key, and each of them proves its slice. So a read of 4 KiB moves 4 KiB,
 * and is checked as strictly as a read of the whole chunk.
 */

export const hashSliceBytes = 4096;
const slicesMax = chunkBytesMax / hashSliceBytes;
const leavesPerSlice = hashSliceBytes / leafBytes;
/** Chunks smaller than this are always read whole, because a partial read would save little. */
export const slicedBytesMin = 4 * hashSliceBytes;

/** Offsets of the work areas in WebAssembly memory: input slice, leaf hashes, outboard, result. */
const at = {
  slice: 0,
  leaves: hashSliceBytes,
  outboard: hashSliceBytes + 1024,
  result: hashSliceBytes + 2048,
};
const tree = makeBlake3Tree(1);

/** Whether a chunk of this length has per-slice hashes (an outboard) and allows partial reads. */
export function isSliced(chunkBytes: number): boolean {
  return (
    chunkBytes >= slicedBytesMin && chunkBytes <= chunkBytesMax && chunkBytes % hashSliceBytes === 0
  );
}

export function outboardBytes(chunkBytes: number): number {
  return (chunkBytes / hashSliceBytes) * chainingValueBytes;
}

/** Computes the hashes of a chunk's 4 KiB slices. The chunk's length must satisfy `isSliced`. */
export function outboardOf(chunk: Buffer | readonly Buffer[]): Buffer {
  const parts = Buffer.isBuffer(chunk) ? [chunk] : chunk;
  const lengthBytes = parts.reduce((sum, part) => sum + part.length, 0);
  assert(isSliced(lengthBytes));
  const cursor = new PartsCursor(parts);
  for (let slice = 0; slice * hashSliceBytes < lengthBytes; slice += 1) {
    hashSlice(cursor.take(hashSliceBytes)!, slice, at.outboard + slice * chainingValueBytes);
  }
  return Buffer.from(tree.memory.subarray(at.outboard, at.outboard + outboardBytes(lengthBytes)));
}

/** The key of the chunk that has these slice hashes: the same as `chunkKey` of its bytes. */
export function keyOfOutboard(outboard: Buffer): Buffer {
  hashRoot(outboard);
  return Buffer.from(tree.memory.subarray(at.outboard, at.outboard + chunkKeyBytes));
}

/** Whether the slice hashes in `outboard` combine to the chunk key `key`. */
export function isOutboardOf(outboard: Buffer, key: Buffer): boolean {
  const count = outboard.length / chainingValueBytes;
  if (!Number.isInteger(count) || count < 2 || count > slicesMax) return false;
  hashRoot(outboard);
  return tree.memory.compare(key, 0, chunkKeyBytes, at.outboard, at.outboard + chunkKeyBytes) === 0;
}

/** Checks `bytes`, a chunk's slices from index `first` on, against their hashes in `outboard`. */
export function areSlicesOf(outboard: Buffer, first: number, bytes: Buffer): boolean {
  const count = bytes.length / hashSliceBytes;
  const slices = outboard.length / chainingValueBytes;
  if (!Number.isInteger(count) || count < 1 || first < 0 || first + count > slices) return false;
  const { result } = at;
  for (let index = 0; index < count; index += 1) {
    const slice = bytes.subarray(index * hashSliceBytes, (index + 1) * hashSliceBytes);
    hashSlice([slice], first + index, result);
    const from = (first + index) * chainingValueBytes;
    const to = result + chainingValueBytes;
    if (tree.memory.compare(outboard, from, from + chainingValueBytes, result, to) !== 0)
      return false;
  }
  return true;
}

/** Writes the chaining value of slice number `slice` to `to` in the module's memory. */
function hashSlice(parts: readonly Buffer[], slice: number, to: number): void {
  let filled = at.slice;
  for (const part of parts) {
    tree.memory.set(part, filled);
    filled += part.length;
  }
  tree.leaves4(at.slice, slice * leavesPerSlice, at.leaves);
  tree.parent(at.leaves, at.leaves, 0);
  tree.parent(at.leaves + 2 * chainingValueBytes, at.leaves + chainingValueBytes, 0);
  tree.parent(at.leaves, to, 0);
}

/** Combines all slice hashes into the chunk's key, at `at.outboard` in the module's memory. */
function hashRoot(outboard: Buffer): void {
  tree.memory.set(outboard, at.outboard);
  hashRange(0, outboard.length / chainingValueBytes, flagRoot);
}

/**
 * Combines `count` slice hashes, starting at `first`, into their subtree's hash, which overwrites
 * the first. In BLAKE3, the left subtree's size is the largest power of two below `count`.
 */
function hashRange(first: number, count: number, flags: number): void {
  if (count === 1) return;
  const left = 1 << (31 - Math.clz32(count - 1));
  hashRange(first, left, 0);
  hashRange(first + left, count - left, 0);
  const to = at.outboard + first * chainingValueBytes;
  const right = at.outboard + (first + left) * chainingValueBytes;
  tree.memory.copyWithin(to + chainingValueBytes, right, right + chainingValueBytes);
  tree.parent(to, to, flags);
}
