import { crc32 } from "../crc32.ts";
import { isZero } from "../is-zero.ts";
import { sectorBytes } from "../sizes.ts";
import type { FoundRecord } from "./batch.ts";
import {
  type BatchHeader,
  batchAlignBytes,
  batchHeaderBytes,
  decodeRecordHeader,
  recordBytesInBatch,
  recordHeaderBytes,
} from "./batch-format.ts";

/**
 * A bad last batch is either torn or damaged. A torn one was never acknowledged, so the brick has
 * lost nothing. A damaged one may have been, so the brick must not serve its replicas.
 *
 * The bytes tell which it is. A power cut leaves each sector of a write either new or as it was,
 * and the log knows what it was: zeros in a new segment, and in the first page of any batch. Only
 * the later pages in a recycled segment held unknown bytes. Whatever a power cut cannot explain is
 * damage, and so is whatever one flipped bit can explain.
 */

/**
 * Whether a power cut can have left this sector where the next batch would begin.
 * `mayBeOld` says that the zeros there belong to the last batch's write, which may be incomplete.
 */
export function mayBeUnwritten(
  sector: Buffer,
  next: { position: number; salt: number; mayBeOld: boolean },
): boolean {
  if (sector.length < sectorBytes) return false;
  if (isZero(sector)) return true;
  // The first record shares the sector with the batch's header, and one bit cannot spoil both.
  const record = decodeRecordHeader(sector, batchHeaderBytes, next.salt);
  return next.mayBeOld && (record === null || record.position < next.position);
}

/** Whether a power cut explains a batch that has a valid header, but is not intact. */
export function isTorn(
  batch: { header: BatchHeader; bytes: Buffer; records: readonly FoundRecord[] },
  salt: number,
): boolean {
  const { header, bytes, records } = batch;
  const bad = firstBadPart(bytes, records, salt);
  if (bad === null) return false;
  const wholeCount = records.filter(({ bodyWhole }) => bodyWhole).length;
  if (wholeCount === header.recordCount - 1 && isOneBitOff(bad)) return false;
  if (header.epoch > 1 && bad.toBytes > batchAlignBytes) return true;
  for (let at = bad.fromBytes - (bad.fromBytes % sectorBytes); at < bad.toBytes;) {
    if (isZero(bytes.subarray(at, (at += sectorBytes)))) return true;
  }
  return false;
}

/** A record's header or body that does not match its checksum. */
interface BadPart {
  readonly fromBytes: number;
  readonly toBytes: number;
  /** The XOR of the stored checksum and the computed one. */
  readonly syndrome: number;
}

function firstBadPart(bytes: Buffer, records: readonly FoundRecord[], salt: number) {
  const part = (fromBytes: number, toBytes: number, checksum: number): BadPart => {
    const syndrome = crc32(bytes.subarray(fromBytes, toBytes), salt) ^ checksum;
    return { fromBytes, toBytes, syndrome };
  };
  let at = batchHeaderBytes;
  for (const { header, bodyAt, bodyWhole } of records) {
    if (bodyAt !== at + recordHeaderBytes) break;
    if (!bodyWhole) return part(bodyAt, bodyAt + header.bodyBytes, header.bodyChecksum);
    at += recordBytesInBatch(header.bodyBytes);
  }
  const toBytes = at + recordHeaderBytes;
  if (toBytes > bytes.length) return null;
  return { ...part(at, toBytes - 4, bytes.readUInt32BE(toBytes - 4)), toBytes };
}

const crcPolynomial = 0xedb88320;

/**
 * A CRC is linear, so a flipped bit changes it by a value that depends only on the bit's distance
 * from the end. The first 32 values are those of the checksum's own bits.
 */
function isOneBitOff({ fromBytes, toBytes, syndrome }: BadPart): boolean {
  let change = 1 << 31;
  for (let bit = 0; bit < 32 + 8 * (toBytes - fromBytes); bit += 1) {
    if (change === syndrome) return true;
    change = (change >>> 1) ^ (change & 1 ? crcPolynomial : 0);
  }
  return false;
}
