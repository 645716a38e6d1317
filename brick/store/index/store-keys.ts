import { assert } from "../../assert.ts";
import { chunkKeyBytes } from "../../chunk/key.ts";
import { noOwner, type Owner } from "../../chunk/owner.ts";
import { crc32 } from "../../crc32.ts";
import type { RecordChunk } from "../../log/batch-format.ts";
import type { RecordLocation } from "../../log/log.ts";
import type { Segment } from "../../log/segment.ts";
import { pooledZeros } from "../../memory/pooled-zeros.ts";
import { readUint64, writeUint64 } from "../../memory/uint64.ts";
import type { KvChange } from "../../platform/platform.ts";

/**
 * The store's entries in the key-value store, big-endian:
 *
 * Chunk index. Key: 0x01, chunk key[37]. Value, 33 bytes:
 *   version[1] = 1, flags[1] (1: found damaged), GC epoch[3], segment[5],
 *   segment epoch[5], offset in the segment[5], chunk length[5], owner[8]
 *   Each byte of both holds seven bits: RocksDB's binding makes a string much faster than a buffer.
 *
 * Checkpoint. Key: 0x03 0x01. Value, 48 bytes:
 *   version[1] = 1, zero[3], next log position[8], segment[4], offset in it[4],
 *   checksum of the last batch header[4], chunk count[8], chunk bytes[8], slot generation[4],
 *   CRC-32[4]
 *
 * Segment. Key: 0x03 0x02, segment number[4]. Value, 32 bytes and the bitmap:
 *   version[1] = 1, state[1] (1 free, 2 current, 3 closed, 4 slots), zero[2], epoch[4],
 *   last log position[8], live chunk bytes[8], bytes written[4], bitmap of named slots, CRC-32[4]
 *
 * Each of the last checkpoints. Key: 0x03 0x03, number[8], counted from 1. No value.
 *
 * The scrub's position. Key: 0x03 0x04. Value, 16 bytes:
 *   version[1] = 1, zero[3], segment[4], segment epoch[4], offset in the segment[4]
 *
 * `Protection.sparedSince`, unless it is 0. Key: 0x03 0x05. Value: the GC epoch[8]
 */
export const kvPrefix = { chunk: 1, map: 2, store: 3 } as const;

export const chunkKvKeyBytes = 38;
/** All chunk keys lie in [indexStart, indexEnd). */
export const indexStart = Buffer.from([kvPrefix.chunk]);
export const indexEnd = Buffer.from([kvPrefix.chunk + 1]);
const chunkValueBytes = 33;
const flagDamaged = 1;
/** An owner is stored in two halves of four septets each. */
const ownerHalf = 2 ** 28;
export const gcEpochMask = 0xffff;

/** A chunk's location in the log, or its slot. */
export interface ChunkEntry extends RecordLocation {
  /** The bytes were found to be wrong, so the chunk counts as absent. */
  damaged: boolean;
  /** The one owner that has claimed the chunk here, or `noOwner` if it may be shared. */
  owner: Owner;
  /** The low bits of the GC epoch in which the chunk was last protected (upkeep/protection.ts). */
  gcEpoch: number;
}

/** The index entry for the chunk inside the record at `location`. */
export function chunkEntry(chunk: RecordChunk, location: RecordLocation): ChunkEntry {
  const { segment, epoch } = location;
  const offsetBytes = location.offsetBytes + chunk.offsetBytes;
  return entryAt({ segment, epoch, offsetBytes, lengthBytes: chunk.lengthBytes });
}

/** The index entry for a chunk that fills this location. */
export function entryAt({ segment, epoch, offsetBytes, lengthBytes }: RecordLocation): ChunkEntry {
  return { segment, epoch, offsetBytes, lengthBytes, damaged: false, owner: noOwner, gcEpoch: 0 };
}

export function isSameLocation(a: RecordLocation | null, b: RecordLocation): boolean {
  return a?.segment === b.segment && a.epoch === b.epoch && a.offsetBytes === b.offsetBytes;
}

/** The index's key for a chunk. Such keys sort like the chunks' keys. */
export function chunkKvKey(key: Buffer, out = Buffer.allocUnsafe(chunkKvKeyBytes)): Buffer {
  out[0] = kvPrefix.chunk;
  let bits = 0;
  let bitCount = 0;
  let to = 1;
  for (let from = 0; from < chunkKeyBytes; from += 1) {
    bits = (bits << 8) | key[from]!;
    for (bitCount += 8; bitCount >= 7; bitCount -= 7) out[to++] = (bits >> (bitCount - 7)) & 0x7f;
  }
  out[to] = (bits << (7 - bitCount)) & 0x7f;
  return out;
}

/** Reverses `chunkKvKey` for the index's key that ends at `endAt`. */
export function readChunkKey(bytes: Buffer, endAt: number, out = Buffer.alloc(chunkKeyBytes)) {
  let bits = 0;
  let bitCount = 0;
  let to = 0;
  for (let from = endAt - chunkKvKeyBytes + 1; from < endAt; from += 1) {
    bits = (bits << 7) | bytes[from]!;
    bitCount += 7;
    if (bitCount < 8) continue;
    bitCount -= 8;
    out[to++] = bits >> bitCount;
  }
  return out;
}

export function encodeChunkEntry(entry: ChunkEntry): Buffer {
  const out = pooledZeros(chunkValueBytes);
  out[0] = 1;
  out[1] = entry.damaged ? flagDamaged : 0;
  let at = writeSeptets(out, entry.gcEpoch, 2, 3);
  at = writeSeptets(out, entry.segment, at, 5);
  at = writeSeptets(out, entry.epoch, at, 5);
  at = writeSeptets(out, entry.offsetBytes, at, 5);
  at = writeSeptets(out, entry.lengthBytes, at, 5);
  at = writeSeptets(out, Math.floor(entry.owner / ownerHalf), at, 4);
  at = writeSeptets(out, entry.owner % ownerHalf, at, 4);
  assert(at === chunkValueBytes);
  return out;
}

/** Writes a number of up to 32 bits as `count` bytes of seven bits each. Returns their end. */
function writeSeptets(out: Buffer, number: number, at: number, count: number): number {
  assert(number >= 0 && number < 2 ** 32);
  let rest = number;
  for (let to = at + count - 1; to >= at; to -= 1, rest >>>= 7) out[to] = rest & 0x7f;
  assert(rest === 0);
  return at + count;
}

function readSeptets(bytes: Buffer, at: number, count: number): number {
  let number = 0;
  for (let from = at; from < at + count; from += 1) number = (number << 7) | bytes[from]!;
  return number >>> 0;
}

/** Decodes the value in [at, endAt). */
export function decodeChunkEntry(bytes: Buffer, at = 0, endAt = bytes.length): ChunkEntry | null {
  if (endAt - at !== chunkValueBytes || bytes[at] !== 1) return null;
  return {
    damaged: (bytes[at + 1]! & flagDamaged) !== 0,
    owner: readSeptets(bytes, at + 25, 4) * ownerHalf + readSeptets(bytes, at + 29, 4),
    gcEpoch: readSeptets(bytes, at + 2, 3),
    segment: readSeptets(bytes, at + 5, 5),
    epoch: readSeptets(bytes, at + 10, 5),
    offsetBytes: readSeptets(bytes, at + 15, 5),
    lengthBytes: readSeptets(bytes, at + 20, 5),
  };
}

export const checkpointKvKey = Buffer.from([kvPrefix.store, 1]);
const checkpointBytes = 48;
export const sparedKvKey = Buffer.from([kvPrefix.store, 5]);

/**
 * The log position that a checkpoint covers, and the count and total size of chunks at that time.
 */
export interface Checkpoint {
  position: number;
  segment: number;
  offsetBytes: number;
  previousChecksum: number;
  chunkCount: number;
  chunkBytes: number;
  /** See `Superblock.slotGeneration`. */
  slotGeneration: number;
}

/** The checkpoint of an empty store, before anything has been written to the log. */
export const checkpointNone: Checkpoint = {
  position: 1,
  segment: 0,
  offsetBytes: 0,
  previousChecksum: 0,
  chunkCount: 0,
  chunkBytes: 0,
  slotGeneration: 0,
};

export function encodeCheckpoint(checkpoint: Checkpoint): Buffer {
  const out = pooledZeros(checkpointBytes);
  out[0] = 1;
  let at = writeUint64(out, checkpoint.position, 4);
  at = out.writeUInt32BE(checkpoint.segment, at);
  at = out.writeUInt32BE(checkpoint.offsetBytes, at);
  at = out.writeUInt32BE(checkpoint.previousChecksum, at);
  at = writeUint64(out, checkpoint.chunkCount, at);
  at = writeUint64(out, checkpoint.chunkBytes, at);
  at = out.writeUInt32BE(checkpoint.slotGeneration, at);
  at = out.writeUInt32BE(crc32(out.subarray(0, at)), at);
  assert(at === checkpointBytes);
  return out;
}

export function decodeCheckpoint(value: Buffer): Checkpoint | null {
  if (value.length !== checkpointBytes || value[0] !== 1) return null;
  if (value.readUInt32BE(44) !== crc32(value.subarray(0, 44))) return null;
  return {
    position: readUint64(value, 4),
    segment: value.readUInt32BE(12),
    offsetBytes: value.readUInt32BE(16),
    previousChecksum: value.readUInt32BE(20),
    chunkCount: readUint64(value, 24),
    chunkBytes: readUint64(value, 32),
    slotGeneration: value.readUInt32BE(40),
  };
}

const numberKvPrefix = 3;
const numberKvKeyBytes = 10;
export const checkpointNumbersStart = Buffer.from([kvPrefix.store, numberKvPrefix]);
export const checkpointNumbersEnd = Buffer.from([kvPrefix.store, numberKvPrefix + 1]);
/**
 * How many recent checkpoint numbers the index keeps, to detect lost checkpoints. It is far more
 * than the key-value store buffers in memory before it flushes a table.
 */
export const checkpointNumbersKept = 1024;

/** The index changes that record a new checkpoint's number and remove the oldest one. */
export function checkpointNumberChanges(number: number): KvChange[] {
  const added = { key: checkpointNumberKey(number), value: Buffer.alloc(0) };
  if (number <= checkpointNumbersKept) return [added];
  return [added, { key: checkpointNumberKey(number - checkpointNumbersKept), value: null }];
}

function checkpointNumberKey(number: number): Buffer {
  const key = Buffer.alloc(numberKvKeyBytes);
  checkpointNumbersStart.copy(key);
  writeUint64(key, number, 2);
  return key;
}

export function checkpointNumberOf(key: Buffer): number {
  return key.length === numberKvKeyBytes ? readUint64(key, 2) : 0;
}

const segmentKvPrefix = 2;
const segmentRowBytes = 32;
export const segmentRowsStart = Buffer.from([kvPrefix.store, segmentKvPrefix]);
export const segmentRowsEnd = Buffer.from([kvPrefix.store, segmentKvPrefix + 1]);
const states = ["free", "current", "closed", "slots"] as const;

export interface SegmentRow {
  number: number;
  state: (typeof states)[number];
  epoch: number;
  lastPosition: number;
  liveBytes: number;
  writtenBytes: number;
  namedSlots: Buffer | null;
}

export function segmentKvKey(segment: number): Buffer {
  const key = Buffer.from([kvPrefix.store, segmentKvPrefix, 0, 0, 0, 0]);
  key.writeUInt32BE(segment, 2);
  return key;
}

export function encodeSegmentRow(segment: Segment): Buffer {
  const out = pooledZeros(segmentRowBytes + (segment.namedSlots?.length ?? 0));
  out[0] = 1;
  const state = segment.state === "ready" ? "free" : segment.state;
  out[1] = states.indexOf(state) + 1;
  let at = out.writeUInt32BE(segment.epoch, 4);
  at = writeUint64(out, segment.lastPosition, at);
  at = writeUint64(out, segment.liveBytes, at);
  at = out.writeUInt32BE(segment.writtenBytes, at);
  at += segment.namedSlots?.copy(out, at) ?? 0;
  at = out.writeUInt32BE(crc32(out.subarray(0, at)), at);
  assert(at === out.length);
  return out;
}

export function decodeSegmentRow(key: Buffer, value: Buffer): SegmentRow | null {
  if (key.length !== 6 || value.length < segmentRowBytes || value[0] !== 1) return null;
  if (value.readUInt32BE(value.length - 4) !== crc32(value.subarray(0, -4))) return null;
  const state = states[value[1]! - 1];
  if (state === undefined) return null;
  return {
    number: key.readUInt32BE(2),
    state,
    epoch: value.readUInt32BE(4),
    lastPosition: readUint64(value, 8),
    liveBytes: readUint64(value, 16),
    writtenBytes: value.readUInt32BE(24),
    // The bitmap is kept, so it gets memory of its own and no part of a pool.
    namedSlots:
      state === "slots" ? Buffer.from(Uint8Array.from(value.subarray(28, -4)).buffer) : null,
  };
}

export const scrubKvKey = Buffer.from([kvPrefix.store, 4]);
const scrubPositionBytes = 16;

/** The location in the log at which the scrub resumes. */
export type ScrubPosition = Pick<RecordLocation, "segment" | "epoch" | "offsetBytes">;

export function encodeScrubPosition({ segment, epoch, offsetBytes }: ScrubPosition): Buffer {
  const out = pooledZeros(scrubPositionBytes);
  out[0] = 1;
  let at = out.writeUInt32BE(segment, 4);
  at = out.writeUInt32BE(epoch, at);
  at = out.writeUInt32BE(offsetBytes, at);
  assert(at === scrubPositionBytes);
  return out;
}

/** If the stored position is missing or malformed, the scrub starts at the start of the log. */
export function decodeScrubPosition(value: Buffer | undefined): ScrubPosition {
  if (value?.length !== scrubPositionBytes || value[0] !== 1) {
    return { segment: 0, epoch: 0, offsetBytes: 0 };
  }
  return {
    segment: value.readUInt32BE(4),
    epoch: value.readUInt32BE(8),
    offsetBytes: value.readUInt32BE(12),
  };
}
