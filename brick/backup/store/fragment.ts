import { assert } from "../../assert.ts";
import { blake3 } from "../../blake3.ts";
import { ReedSolomon } from "../../codes/reed-solomon.ts";
import { formatVersions } from "../../format-versions.ts";
import { totalBytes } from "../../memory/parts.ts";
import { isSameSecret } from "../../same-secret.ts";
import { requireKnownVersion } from "./backup-store.ts";
import { macBytes, macOf } from "./repository-key.ts";

/**
 * The format of an object on backup servers. The object is split into k equal data blocks, the last
 * one zero-padded, plus m parity blocks. Each block (a "member") is stored on a different server as
 * a fragment: this big-endian header of 64 bytes, followed by the member.
 *
 *   magic[4]="ENDo" version[1]=2 dataCount[1] parityCount[1] index[1] sizeBytes[8] storedMs[8]
 *   putId[8] memberHash[16] mac[16]
 *
 * The MAC covers the object's name and the header, which has the member's BLAKE3 hash. So a server
 * can neither forge a fragment nor pass one off as another. `putId` is a random id of the write;
 * different writes never mix.
 */

export const fragmentHeaderBytes = 64;
const magic = Buffer.from("ENDo");
const version = formatVersions["backup fragment"];
export const putIdBytes = 8;
const memberHashBytes = 16;
const macAt = fragmentHeaderBytes - macBytes;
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
  readonly memberHash: Buffer;
}

/** The object that a fragment belongs to, and the key that authenticates its header. */
export interface FragmentOwner {
  readonly key: Buffer;
  readonly name: string;
}

/** The length of each fragment's payload, without its header. */
export function memberBytesOf({ sizeBytes, dataCount }: PutHeader): number {
  return Math.ceil(sizeBytes / dataCount);
}

export function encodeFragmentHeader(
  { key, name }: FragmentOwner,
  put: PutHeader,
  index: number,
  member: Buffer,
): Buffer {
  assert(put.putId.length === putIdBytes);
  const out = Buffer.alloc(fragmentHeaderBytes);
  let at = magic.copy(out);
  at = out.writeUInt8(version, at);
  at = out.writeUInt8(put.dataCount, at);
  at = out.writeUInt8(put.parityCount, at);
  at = out.writeUInt8(index, at);
  at = out.writeBigUInt64BE(BigInt(put.sizeBytes), at);
  at = out.writeBigUInt64BE(BigInt(Math.floor(put.storedMs)), at);
  at += put.putId.copy(out, at);
  at += blake3(member).copy(out, at, 0, memberHashBytes);
  at += macOf(key, name, out.subarray(0, at)).copy(out, at);
  assert(at === fragmentHeaderBytes);
  return out;
}

/**
 * Returns null if the bytes do not begin with an authentic header of this object's fragments.
 * Throws a StoreError for an authentic header of an unknown version.
 */
export function decodeFragmentHeader(
  { key, name }: FragmentOwner,
  bytes: Buffer,
): FragmentHeader | null {
  const mac = bytes.subarray(macAt, fragmentHeaderBytes);
  if (!isSameSecret(mac, macOf(key, name, bytes.subarray(0, macAt)))) return null;
  if (!magic.equals(bytes.subarray(0, magic.length))) return null;
  requireKnownVersion("backup fragment", { version: bytes[4] });
  const [, , , , , dataCount = 0, parityCount = 0, index = 0] = bytes;
  return {
    dataCount,
    parityCount,
    index,
    sizeBytes: Number(bytes.readBigUInt64BE(8)),
    storedMs: Number(bytes.readBigUInt64BE(16)),
    putId: Buffer.from(bytes.subarray(24, 32)),
    memberHash: Buffer.from(bytes.subarray(32, macAt)),
  };
}

/** Returns the payload after a fragment's header, or null if it is damaged or truncated. */
export function memberOf(header: FragmentHeader, bytes: Buffer): Buffer | null {
  const member = bytes.subarray(fragmentHeaderBytes);
  const isWhole = member.length === memberBytesOf(header);
  const hash = blake3(member).subarray(0, memberHashBytes);
  return isWhole && hash.equals(header.memberHash) ? member : null;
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
  const sizeBytes = totalBytes(parts);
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
