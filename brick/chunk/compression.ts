import { constants, zstdCompressSync, zstdDecompressSync } from "node:zlib";
import { sectorBytes } from "../sizes.ts";

/**
 * Cold data often shrink to less than half. A rewrite compresses a chunk into a new chunk, which is
 * named by the hash of its own bytes. So stores, marks, repair and erasure codes treat it like any
 * other, and it does not matter that two versions of zstd may give different bytes.
 *
 * Compressed chunk, big-endian: frame length[2], one zstd frame (RFC 8878), then zeros up to a
 * whole sector.
 */

const headerBytes = 2;
/** A frame that asks for a larger window than the longest chunk needs is refused. */
const windowLog = 16;
/** Level 1 shrinks a system's libraries 2.6 times, at 170 MB/s. */
const compressing = {
  [constants.ZSTD_c_compressionLevel]: 1,
  [constants.ZSTD_c_windowLog]: windowLog,
};
const expanding = { [constants.ZSTD_d_windowLogMax]: windowLog };

/** Null unless the result is shorter. It is expanded once, because the original will be deleted. */
export function compressChunk(plain: Buffer): Buffer | null {
  const frame = zstdCompressSync(plain, { params: compressing });
  const lengthBytes = Math.ceil((headerBytes + frame.length) / sectorBytes) * sectorBytes;
  if (lengthBytes >= plain.length) return null;
  const stored = Buffer.alloc(lengthBytes);
  frame.copy(stored, stored.writeUInt16BE(frame.length));
  return expandChunk(stored, plain.length)?.equals(plain) ? stored : null;
}

/** Null unless the chunk expands to exactly `plainBytes`. It stops as soon as there are more. */
export function expandChunk(stored: Buffer, plainBytes: number): Buffer | null {
  try {
    const frame = stored.subarray(headerBytes, headerBytes + stored.readUInt16BE(0));
    const limits = { maxOutputLength: plainBytes, chunkSize: plainBytes + 1, params: expanding };
    const plain = zstdDecompressSync(frame, limits);
    return plain.length === plainBytes ? plain : null;
  } catch {
    return null;
  }
}
