import { assert } from "../assert.ts";
import { groupPartsMax } from "../map/messages/group.ts";
import { grainBytes } from "../sizes.ts";

/**
 * The records of a mirror's stream, version 1, big-endian. A header of 24 bytes is followed by the
 * data of a write. The link protects the bytes, so records have no checksum of their own.
 *
 *     offset  bytes  field
 *          0      1  kind: 1 write, 2 atomic write, 3 unmap, 4 end of resync, 5 time, 6 lost
 *          1      1  the volume, as an index into the session's list
 *          2      2  zero
 *          4      4  the length of the range, in bytes
 *          8      8  its offset; in kinds 4 and 5, the milliseconds since the session began
 *         16      8  after
 */
export interface RecordHeader {
  readonly kind: (typeof kinds)[number];
  readonly member: number;
  readonly lengthBytes: number;
  /** In the kinds without a range: the stream has every write that was answered by this time. */
  readonly offset: number;
  /** The secondary starts the record once this many bytes of the stream are durable there. */
  readonly after: number;
}

const kinds = ["write", "atomicWrite", "unmap", "endOfResync", "time", "lost"] as const;
export const recordHeaderBytes = 24;
/** The data of the largest piece that a gateway commits at once. */
const recordDataBytesMax = groupPartsMax * grainBytes;

export function dataBytesOf({ kind, lengthBytes }: RecordHeader): number {
  return kind === "write" || kind === "atomicWrite" ? lengthBytes : 0;
}

/** Copies `data`, whose memory may be lent. */
export function encodeRecord(header: RecordHeader, data: readonly Buffer[]): Buffer {
  const bytes = Buffer.allocUnsafe(recordHeaderBytes + dataBytesOf(header));
  let at = bytes.writeUInt8(kinds.indexOf(header.kind) + 1, 0);
  at = bytes.writeUInt8(header.member, at);
  at = bytes.writeUInt16BE(0, at);
  at = bytes.writeUInt32BE(header.lengthBytes, at);
  at = bytes.writeBigUInt64BE(BigInt(header.offset), at);
  at = bytes.writeBigUInt64BE(BigInt(header.after), at);
  for (const part of data) at += part.copy(bytes, at);
  assert(at === bytes.length);
  return bytes;
}

/** Returns null if the header is malformed. */
export function decodeRecordHeader(bytes: Buffer): RecordHeader | null {
  const kind = kinds[bytes.readUInt8(0) - 1];
  const lengthBytes = bytes.readUInt32BE(4);
  const offset = Number(bytes.readBigUInt64BE(8));
  const after = Number(bytes.readBigUInt64BE(16));
  if (kind === undefined || bytes.readUInt16BE(2) !== 0) return null;
  const header = { kind, member: bytes.readUInt8(1), lengthBytes, offset, after };
  return dataBytesOf(header) > recordDataBytesMax ? null : header;
}
