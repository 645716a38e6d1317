import { constants, zstdCompressSync, zstdDecompressSync } from "node:zlib";
import { assert } from "../assert.ts";
import { KiB, MiB } from "../sizes.ts";

/**
 * A pack file holds many blocks or many hash tree pages, each as one zstd frame. A seek table in
 * zstd's seekable format follows (zstd:
 * contrib/seekable_format/zstd_seekable_compression_format.md). So `zstd -d` decompresses a pack
 * into its blocks, in order. Field sizes in bytes:
 *
 *     seek table, little-endian: magic[4] = 0x184D2A5E, length of what follows[4],
 *     for each frame: compressed bytes[4], plain bytes[4],
 *     frame count[4], flags[1] = 0, magic[4] = 0x8F92EAB1
 */
const skippableMagic = 0x184d2a5e;
const seekableMagic = 0x8f92eab1;
const tableHeadBytes = 8;
const tableEntryBytes = 8;
const tableFootBytes = 9;

/** A pack is closed when it reaches either of these limits. */
export const packBytesMax = 16 * MiB;
export const packSlotsMax = 1024;
/** Reading this many bytes from the end of a pack always includes its whole seek table. */
export const tableBytesMax = 16 * KiB;

/** Level 3 compresses 215 MB/s per core to a third of the size. Level 1 is barely faster. */
const compression = {
  params: {
    [constants.ZSTD_c_compressionLevel]: 3,
    [constants.ZSTD_c_checksumFlag]: 1,
  },
};

export function compressed(bytes: Buffer): Buffer {
  return zstdCompressSync(bytes, compression);
}

/** Returns null if the frame is damaged or does not decompress to `plainBytes`. */
export function decompressed(frame: Buffer, plainBytes: number): Buffer | null {
  try {
    const bytes = zstdDecompressSync(frame, { maxOutputLength: plainBytes });
    return bytes.length === plainBytes ? bytes : null;
  } catch {
    return null;
  }
}

/** The position of a frame in its pack. */
export interface Frame {
  readonly fromBytes: number;
  readonly lengthBytes: number;
  readonly plainBytes: number;
}

/** Builds a pack: the frames, followed by their seek table. */
export function packOf(frames: readonly { bytes: Buffer; plainBytes: number }[]): Buffer[] {
  assert(frames.length > 0 && frames.length <= packSlotsMax);
  const table = Buffer.alloc(tableHeadBytes + frames.length * tableEntryBytes + tableFootBytes);
  let at = table.writeUInt32LE(skippableMagic, 0);
  at = table.writeUInt32LE(table.length - tableHeadBytes, at);
  for (const { bytes, plainBytes } of frames) {
    at = table.writeUInt32LE(bytes.length, at);
    at = table.writeUInt32LE(plainBytes, at);
  }
  at = table.writeUInt32LE(frames.length, at);
  at = table.writeUInt8(0, at);
  assert(table.writeUInt32LE(seekableMagic, at) === table.length);
  return [...frames.map(({ bytes }) => bytes), table];
}

/** Parses the seek table from a pack's last bytes. Returns null if it is damaged. */
export function readSeekTable(end: Buffer, packBytes: number): Frame[] | null {
  if (end.length < tableHeadBytes + tableFootBytes) return null;
  const foot = end.length - tableFootBytes;
  const count = end.readUInt32LE(foot);
  if (end.readUInt32LE(foot + 5) !== seekableMagic || end[foot + 4] !== 0) return null;
  const entriesAt = foot - count * tableEntryBytes;
  const head = entriesAt - tableHeadBytes;
  if (count > packSlotsMax || head < 0 || end.readUInt32LE(head) !== skippableMagic) return null;
  const frames: Frame[] = [];
  let fromBytes = 0;
  for (let at = entriesAt; at < foot; at += tableEntryBytes) {
    const lengthBytes = end.readUInt32LE(at);
    frames.push({ fromBytes, lengthBytes, plainBytes: end.readUInt32LE(at + 4) });
    fromBytes += lengthBytes;
  }
  return fromBytes === packBytes - (end.length - head) ? frames : null;
}
