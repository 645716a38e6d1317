import { createXXHash64 } from "hash-wasm";
import { blake3InDomain, hashBytes } from "../blake3.ts";
import { PartsCursor, totalBytes } from "../memory/parts.ts";
import { KiB } from "../sizes.ts";
import { areSlicesOf, hashSliceBytes, isOutboardOf } from "./outboard.ts";

/**
 * A key proves no less than a slice of 16 KiB, but most small reads want 4 KiB. So from feature
 * level 2 on, a holder keeps **block checks** as a chunk's outboard, in place of the slices'
 * hashes. It makes them from the bytes that it has just hashed to the key:
 *
 *     XXH64 of each block of 4 KiB, of which the last may be short[8 each]  seal[12]
 *
 * The seal is a hash of the key and the checks. It binds each check to one block of one chunk, so
 * damaged checks, and those of the slot's former chunk, are refused. Readers take either kind of
 * outboard, and tell them by their length, which only for hashes is a multiple of 32.
 */

export const blockBytes = 4 * KiB;
const checkBytes = 8;
const sealBytes = 12;

/** Shared, because hashing is synchronous. It takes 10 us for 64 KiB, half of what XXH3 takes. */
const hasher = await createXXHash64();
const sealHash = blake3InDomain("END block checks 1");

/** A part of a chunk: `count` blocks from `first` on, or else so many slices. */
export interface ChunkSpan {
  readonly first: number;
  readonly count: number;
  readonly inBlocks: boolean;
}

export function unitBytesOf({ inBlocks }: Pick<ChunkSpan, "inBlocks">): number {
  return inBlocks ? blockBytes : hashSliceBytes;
}

export function blockChecksBytes(chunkBytes: number): number {
  return Math.ceil(chunkBytes / blockBytes) * checkBytes + sealBytes;
}

export function isBlockChecks(outboard: Buffer): boolean {
  return outboard.length % hashBytes !== 0;
}

/** The block checks of a chunk. The caller has just seen that `bytes` have this key. */
export function blockChecksOf(key: Buffer, bytes: Buffer | readonly Buffer[]): Buffer {
  const chunkBytes = totalBytes(bytes);
  const cursor = new PartsCursor(Buffer.isBuffer(bytes) ? [bytes] : bytes);
  const out = Buffer.allocUnsafe(blockChecksBytes(chunkBytes));
  let at = 0;
  for (let leftBytes = chunkBytes; leftBytes > 0; leftBytes -= blockBytes, at += checkBytes) {
    out.set(checkOf(cursor.take(Math.min(blockBytes, leftBytes))!), at);
  }
  sealOf(key, out.subarray(0, at)).copy(out, at);
  return out;
}

/** Whether an outboard of either kind is undamaged, and belongs to the chunk with this key. */
export function belongsTo(outboard: Buffer, key: Buffer): boolean {
  if (!isBlockChecks(outboard)) return isOutboardOf(outboard, key);
  return sealOf(key, outboard.subarray(0, -sealBytes)).equals(outboard.subarray(-sealBytes));
}

/** The least part of the chunk that holds the span, and that this outboard can verify. */
export function provableRange(outboard: Buffer, span: ChunkSpan, chunkBytes: number) {
  const unitBytes = unitBytesOf({ inBlocks: isBlockChecks(outboard) });
  const scale = unitBytesOf(span) / unitBytes;
  const fromBytes = Math.floor(span.first * scale) * unitBytes;
  const endBytes = Math.min(chunkBytes, Math.ceil((span.first + span.count) * scale) * unitBytes);
  return { fromBytes, lengthBytes: endBytes - fromBytes };
}

/**
 * The span's bytes, if `bytes` are its `provableRange` and agree with the outboard, or else null.
 * The caller must know that the outboard `belongsTo` the chunk.
 */
export function provenSpan(outboard: Buffer, span: ChunkSpan, chunkBytes: number, bytes: Buffer) {
  const { fromBytes, lengthBytes } = provableRange(outboard, span, chunkBytes);
  if (bytes.length !== lengthBytes || lengthBytes <= 0) return null;
  const isProven = isBlockChecks(outboard)
    ? areBlocksOf(outboard, fromBytes / blockBytes, bytes)
    : areSlicesOf(outboard, fromBytes / hashSliceBytes, bytes);
  if (!isProven) return null;
  const skippedBytes = span.first * unitBytesOf(span) - fromBytes;
  return bytes.subarray(skippedBytes, skippedBytes + span.count * unitBytesOf(span));
}

function areBlocksOf(checks: Buffer, first: number, bytes: Buffer): boolean {
  for (let from = 0, at = first * checkBytes; from < bytes.length; from += blockBytes) {
    const end = at + checkBytes;
    if (end > checks.length - sealBytes) return false;
    const check = checkOf([bytes.subarray(from, from + blockBytes)]);
    if (checks.compare(check, 0, checkBytes, at, end) !== 0) return false;
    at = end;
  }
  return true;
}

function checkOf(block: readonly Buffer[]): Uint8Array {
  hasher.init();
  for (const part of block) hasher.update(part);
  return hasher.digest("binary");
}

function sealOf(key: Buffer, checks: Buffer): Buffer {
  return sealHash(Buffer.concat([key, checks])).subarray(0, sealBytes);
}
