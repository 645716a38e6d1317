import { assert } from "../assert.ts";
import { crc32 } from "../crc32.ts";
import {
  alignUp,
  type BatchHeader,
  batchAlignBytes,
  batchHeaderBytes,
  decodeRecordHeader,
  encodeBatchHeader,
  encodeRecordHeader,
  type RecordChunk,
  type RecordHeader,
  recordAlignBytes,
  recordBytesInBatch,
  recordHeaderBytes,
} from "./batch-format.ts";

/** Limit for a batch of several records; a single record may exceed it. */
export const batchBytesMax = 4 * 1024 * 1024;
export const batchRecordsMax = 1024;
/** Record bodies up to this size are copied, which is cheaper than an extra write vector entry. */
const copyBytesMax = 1024;

const zeros = Buffer.alloc(batchAlignBytes);

/** A record to be written. */
export interface BatchRecord {
  readonly type: number;
  readonly parts: readonly Buffer[];
  readonly bodyBytes: number;
  readonly chunk: RecordChunk | null;
}

/** A batch's location in the log, and its link to the previous batch. */
export type BatchLocation = Omit<BatchHeader, "recordCount" | "lengthBytes" | "recordsChecksum">;

export interface EncodedBatch {
  /** The batch's header, records and padding. Their total length is a multiple of 4 KiB. */
  buffers: Buffer[];
  paddedBytes: number;
  checksum: number;
  /** Offset of each record's body in the segment. */
  bodyOffsets: number[];
}

/** Encodes a batch. Long bodies are not copied. */
export function encodeBatch(
  location: BatchLocation,
  records: readonly BatchRecord[],
  salt: number,
): EncodedBatch {
  assert(records.length > 0 && records.length <= batchRecordsMax);
  const slab = Buffer.allocUnsafe(slabBytes(records));
  const buffers: Buffer[] = [];
  const bodyOffsets: number[] = [];
  let slabFrom = 0;
  let slabAt = batchHeaderBytes;
  let lengthBytes = batchHeaderBytes;
  let recordsChecksum = salt;
  for (let index = 0; index < records.length; index += 1) {
    const record = records[index]!;
    const header = slab.subarray(slabAt, slabAt + recordHeaderBytes);
    let bodyChecksum = salt;
    for (const part of record.parts) bodyChecksum = crc32(part, bodyChecksum);
    const { type, bodyBytes, chunk } = record;
    const { position, boot } = location;
    encodeRecordHeader(
      { type, position, boot, index, bodyBytes, bodyChecksum, chunk },
      header,
      salt,
    );
    recordsChecksum = crc32(header, recordsChecksum);
    slabAt += recordHeaderBytes;
    bodyOffsets.push(location.offsetBytes + lengthBytes + recordHeaderBytes);
    if (bodyBytes < copyBytesMax) {
      for (const part of record.parts) slabAt += part.copy(slab, slabAt);
    } else {
      buffers.push(slab.subarray(slabFrom, slabAt), ...record.parts);
      slabFrom = slabAt;
    }
    const padded = recordBytesInBatch(bodyBytes);
    const padEnd = slabAt + padded - recordHeaderBytes - bodyBytes;
    slab.fill(0, slabAt, padEnd);
    slabAt = padEnd;
    lengthBytes += padded;
  }
  assert(slabAt === slab.length);
  if (slabFrom < slabAt) buffers.push(slab.subarray(slabFrom, slabAt));
  const paddedBytes = alignUp(lengthBytes, batchAlignBytes);
  if (paddedBytes > lengthBytes) buffers.push(zeros.subarray(0, paddedBytes - lengthBytes));
  const header = { ...location, recordCount: records.length, lengthBytes, recordsChecksum };
  const checksum = encodeBatchHeader(header, slab.subarray(0, batchHeaderBytes), salt);
  return { buffers, paddedBytes, checksum, bodyOffsets };
}

/** The size of the buffer that a batch's headers, short bodies and padding are copied into. */
function slabBytes(records: readonly BatchRecord[]): number {
  let bytes = batchHeaderBytes;
  for (const { bodyBytes } of records) {
    const large = bodyBytes < copyBytesMax ? 0 : bodyBytes;
    bytes += recordHeaderBytes + alignUp(bodyBytes, recordAlignBytes) - large;
  }
  return bytes;
}

/** A record decoded from a batch. */
export interface FoundRecord {
  header: RecordHeader;
  /** Offset of the body in the decoded bytes. */
  bodyAt: number;
  /** Whether the body matches its checksum. */
  bodyWhole: boolean;
}

/**
 * Decodes the records of a batch whose header is at the start of `bytes`. If the batch is not
 * `intact`, returns the records whose headers are still whole.
 */
export function decodeBatch(
  bytes: Buffer,
  header: BatchHeader,
  salt: number,
): { records: FoundRecord[]; intact: boolean } {
  const end = header.lengthBytes;
  const records: FoundRecord[] = [];
  if (bytes.length >= end) {
    let at = batchHeaderBytes;
    let checksum = salt;
    let intact = true;
    for (let index = 0; index < header.recordCount; index += 1) {
      const found = recordAt(bytes, at, end, salt);
      if (found === null || !belongs(found.header, header, index)) {
        intact = false;
        break;
      }
      checksum = crc32(bytes.subarray(at, at + recordHeaderBytes), checksum);
      intact &&= found.bodyWhole;
      records.push(found);
      at += recordBytesInBatch(found.header.bodyBytes);
    }
    if (at === end && records.length === header.recordCount) {
      return { records, intact: intact && checksum === header.recordsChecksum };
    }
  }
  const { position, boot } = header;
  const scanned = salvageRecords(
    bytes.subarray(0, Math.min(end, bytes.length)),
    (found) => found.position === position && found.boot === boot,
    salt,
  );
  return { records: scanned, intact: false };
}

/** Scans a damaged range for intact record headers that `wanted` accepts, in order. */
export function salvageRecords(
  bytes: Buffer,
  wanted: (header: RecordHeader) => boolean,
  salt: number,
): FoundRecord[] {
  const records: FoundRecord[] = [];
  let at = 0;
  while (at + recordHeaderBytes <= bytes.length) {
    const found = recordAt(bytes, at, bytes.length, salt);
    if (found === null || !wanted(found.header)) {
      at += recordAlignBytes;
      continue;
    }
    records.push(found);
    at += recordBytesInBatch(found.header.bodyBytes);
  }
  return records;
}

function recordAt(bytes: Buffer, at: number, end: number, salt: number): FoundRecord | null {
  const header = decodeRecordHeader(bytes, at, salt);
  if (header === null || at + recordBytesInBatch(header.bodyBytes) > end) return null;
  const bodyAt = at + recordHeaderBytes;
  const body = bytes.subarray(bodyAt, bodyAt + header.bodyBytes);
  return { header, bodyAt, bodyWhole: crc32(body, salt) === header.bodyChecksum };
}

function belongs(record: RecordHeader, batch: BatchHeader, index: number): boolean {
  return record.position === batch.position && record.boot === batch.boot && record.index === index;
}
