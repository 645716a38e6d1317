import { assert } from "../../assert.ts";
import { ReedSolomon } from "../../codes/reed-solomon.ts";
import { crc32 } from "../../crc32.ts";

/**
 * The format of an object on backup servers. The object is split into k equal data blocks, the last
 * one zero-padded, plus m parity blocks. Each block (a "member") is stored on a different server as
 * a fragment: this big-endian header of 64 bytes, followed by the member.
 *
 *   magic[4]="ENDf" version[1]=1 dataCount[1] parityCount[1] index[1] sizeBytes[8] storedMs[8]
 *   putId[16] zero[16] memberChecksum[4] checksum[4]
 *
 * Both checksums are CRC-32. `putId` is a random id of the write; different writes never mix.
 */

export const fragmentHeaderBytes = 64;
const magic = Buffer.from("ENDf");
const version = 1;
export const putIdBytes = 16;
/** The limit for data and parity fragments together. */
export const fragmentsMax = 16;

/** The header fields shared by all fragments from one write (put) of an object. */
export interface PutHeader extends CodeName {
  /** The size of the whole object. */
  readonly sizeBytes: number;
  readonly storedMs: number;
  readonly putId: Buffer;
}

export interface FragmentHeader extends PutHeader {
  /** The fragment's position in the code: data first, then parity. */
  readonly index: number;
  readonly memberChecksum: number;
}

/** The length of each fragment's payload, without its header. */
export function memberBytesOf({ sizeBytes, dataCount }: PutHeader): number {
  return Math.ceil(sizeBytes / dataCount);
}

export function encodeFragmentHeader(put: PutHeader, index: number, member: Buffer): Buffer {
  assert(put.putId.length === putIdBytes);
  const out = Buffer.alloc(fragmentHeaderBytes);
  let at = magic.copy(out);
  at = out.writeUInt8(version, at);
  at = out.writeUInt8(put.dataCount, at);
  at = out.writeUInt8(put.parityCount, at);
  at = out.writeUInt8(index, at);
  at = out.writeBigUInt64BE(BigInt(put.sizeBytes), at);
  at = out.writeBigUInt64BE(BigInt(Math.floor(put.storedMs)), at);
  at += put.putId.copy(out, at) + 16;
  at = out.writeUInt32BE(crc32(member), at);
  at = out.writeUInt32BE(crc32(out.subarray(0, at)), at);
  assert(at === fragmentHeaderBytes);
  return out;
}

/** Returns null if the bytes do not begin with a valid fragment header. */
export function decodeFragmentHeader(bytes: Buffer): FragmentHeader | null {
  if (bytes.length < fragmentHeaderBytes || !bytes.subarray(0, 4).equals(magic)) return null;
  if (bytes.readUInt32BE(60) !== crc32(bytes.subarray(0, 60)) || bytes[4] !== version) return null;
  const [, , , , , dataCount = 0, parityCount = 0, index = 0] = bytes;
  const count = dataCount + parityCount;
  if (dataCount === 0 || count > fragmentsMax || index >= count) return null;
  return {
    dataCount,
    parityCount,
    index,
    sizeBytes: Number(bytes.readBigUInt64BE(8)),
    storedMs: Number(bytes.readBigUInt64BE(16)),
    putId: Buffer.from(bytes.subarray(24, 40)),
    memberChecksum: bytes.readUInt32BE(56),
  };
}

/** Returns the payload after a fragment's header, or null if it is damaged or truncated. */
export function memberOf(header: FragmentHeader, bytes: Buffer): Buffer | null {
  const member = bytes.subarray(fragmentHeaderBytes);
  const isWhole = member.length === memberBytesOf(header);
  return isWhole && crc32(member) === header.memberChecksum ? member : null;
}

export const isSamePut = (a: PutHeader, b: PutHeader): boolean => a.putId.equals(b.putId);

/**
 * Groups fragment headers by the write (put) that made them, newest first, and counts the distinct
 * fragments of each. Two servers may hold the same fragment while an object is being moved.
 */
export function countPuts(
  headers: readonly FragmentHeader[],
): { readonly put: PutHeader; readonly count: number }[] {
  const puts: { put: PutHeader; indexes: Set<number> }[] = [];
  for (const header of headers) {
    const known = puts.find(({ put }) => isSamePut(put, header));
    if (known === undefined) puts.push({ put: header, indexes: new Set([header.index]) });
    else known.indexes.add(header.index);
  }
  return puts
    .map(({ put, indexes }) => ({ put, count: indexes.size }))
    .sort((a, b) => b.put.storedMs - a.put.storedMs);
}

/** Erasure-codes an object into the payloads of its data and parity fragments. */
export function cutObject(code: ReedSolomon, parts: readonly Buffer[]): Buffer[] {
  const sizeBytes = parts.reduce((sum, part) => sum + part.length, 0);
  const memberBytes = Math.ceil(sizeBytes / code.dataCount);
  const whole = Buffer.concat(parts, memberBytes * code.dataCount);
  const data = Array.from({ length: code.dataCount }, (_, index) =>
    whole.subarray(index * memberBytes, (index + 1) * memberBytes),
  );
  return [...data, ...code.parity(data)];
}

/** An erasure code with k data and m parity fragments. */
export interface CodeName {
  readonly dataCount: number;
  readonly parityCount: number;
}

const codes = new Map<string, ReedSolomon>();

export function codeOf({ dataCount, parityCount }: CodeName): ReedSolomon {
  const name = `${dataCount}+${parityCount}`;
  const code = codes.get(name) ?? new ReedSolomon(dataCount, parityCount);
  codes.set(name, code);
  return code;
}
