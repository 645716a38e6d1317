import { assert } from "../assert.ts";
import { joined, PartsCursor, totalBytes } from "../memory/parts.ts";
import { pooledZeros } from "../memory/pooled-zeros.ts";
import { readUint64, writeUint64 } from "../memory/uint64.ts";
import { message } from "../rpc/message.ts";
import { MiB } from "../sizes.ts";
import {
  type ChunkOrigin,
  chunkBytesMax,
  chunkBytesMin,
  chunkKeyBytes,
  type PutPurpose,
  putPurposes,
} from "./key.ts";
import { noOwner, type Owner, readOwner } from "./owner.ts";

/**
 * Bodies of the chunk service's messages, version 1, big-endian. Decoding returns null for a body
 * that does not match this description exactly.
 *
 * chunkPut request:  version[1] = 1, zero[3], length[4], key[32], origin: branch[8], grain[8],
 *                    sequence[8], first sector[2]; purpose[1] (0 new, 1 overwrite, 2 upkeep),
 *                    zero[1], garbage-collection epoch in which the write began[4], owner[8]; then
 *                    the chunk's bytes
 * chunkPut reply:    version[1] = 1, status[1], zero[2]
 * chunkGet request:  version[1] = 1, key count[1], check[1], zero[1]; then 32 bytes a key
 * chunkGet reply:    version[1] = 1, key count[1], zero[2]; for each key, in the order asked:
 *                    status[1], zero[3], length[4]; then the bytes of the chunks found, in the same
 *                    order. The receiver checks each by its key, and asks again for any that
 *                    fails, singly and with `check`. Only then does the frame's checksum cover it
 * chunkHas request:  version[1] = 1, zero[1], key count[2]; then 32 bytes a key
 * chunkHas reply:    version[1] = 1, zero[1], key count[2]; then one bit a key, highest bit first
 */

const version = 1;
const putHeaderBytes = 80;
const keysHeaderBytes = 4;
const getEntryBytes = 8;

export const getKeysMax = 16;
export const hasKeysMax = 1024;
/** Chunks beyond this many bytes are omitted from a reply; the caller asks for them again. */
export const getReplyBytesMax = 1 * MiB;

export const putStatus = { stored: 0, deduplicated: 1, noSpace: 2, bad: 3, busy: 4 } as const;
export type PutStatus = (typeof putStatus)[keyof typeof putStatus];

/** Per-chunk results of a get. `omitted` means that the reply was full: request the chunk again. */
export const getStatus = { found: 0, absent: 1, corrupt: 2, io: 3, omitted: 4 } as const;
export type GetStatus = (typeof getStatus)[keyof typeof getStatus];

export interface ChunkPut {
  key: Buffer;
  owner: Owner;
  origin: ChunkOrigin;
  data: readonly Buffer[];
  lengthBytes: number;
  purpose: PutPurpose;
  gcEpoch: number;
}

/** Encodes a chunkPut request as a header followed by the chunk's buffers, which are not copied. */
export function encodeChunkPut(
  key: Buffer,
  origin: ChunkOrigin,
  bytes: Buffer | readonly Buffer[],
  gcEpoch: number,
  purpose: PutPurpose = "new",
  owner = noOwner,
): Buffer[] {
  assert(key.length === chunkKeyBytes);
  const parts = Buffer.isBuffer(bytes) ? [bytes] : bytes;
  const header = pooledZeros(putHeaderBytes);
  header[0] = version;
  let at = header.writeUInt32BE(totalBytes(parts), 4);
  at += key.copy(header, at);
  at = writeUint64(header, origin.branch, at);
  at = writeUint64(header, origin.grain, at);
  at = writeUint64(header, origin.sequence, at);
  at = header.writeUInt16BE(origin.firstSector, at);
  at = header.writeUInt8(putPurposes.indexOf(purpose), at) + 1;
  at = header.writeUInt32BE(gcEpoch, at);
  at = writeUint64(header, owner, at);
  assert(at === putHeaderBytes);
  return [header, ...parts];
}

/** Decodes a chunkPut request. The whole header must be in the first buffer of `parts`. */
export function decodeChunkPut(parts: readonly Buffer[]): ChunkPut | null {
  const body = parts[0];
  if (body === undefined || body.length < putHeaderBytes || body[0] !== version) return null;
  const lengthBytes = body.readUInt32BE(4);
  if (lengthBytes < chunkBytesMin || lengthBytes > chunkBytesMax) return null;
  const cursor = new PartsCursor(parts, putHeaderBytes);
  const data = cursor.take(lengthBytes);
  const purpose = putPurposes[body[66]!];
  const owner = readOwner(body, 72);
  const origin = readOrigin(body, 40);
  if (data === null || !cursor.isAtEnd || purpose === undefined) return null;
  if (owner === null || origin === null) return null;
  return {
    key: body.subarray(8, 40),
    owner,
    origin,
    data,
    lengthBytes,
    purpose,
    gcEpoch: body.readUInt32BE(68),
  };
}

/** Null if a number is too large to be written to the log. */
export function readOrigin(body: Buffer, at: number): ChunkOrigin | null {
  const branch = readUint64(body, at);
  const grain = readUint64(body, at + 8);
  const sequence = readUint64(body, at + 16);
  if (Math.max(branch, grain, sequence) > Number.MAX_SAFE_INTEGER) return null;
  return { branch, grain, sequence, firstSector: body.readUInt16BE(at + 24) };
}

const putReplies = Object.values(putStatus).map((status) => Buffer.from([version, status, 0, 0]));

export function encodeChunkPutReply(status: PutStatus): Buffer[] {
  return [putReplies[status]!];
}

export function decodeChunkPutReply(body: Buffer): PutStatus | null {
  if (body.length !== 4 || body[0] !== version || body[1]! > putStatus.busy) return null;
  return body[1] as PutStatus;
}

/** With `check`, the holder verifies a single chunk itself, and so notices if it is damaged. */
export function encodeChunkGet(keys: readonly Buffer[], check = keys.length === 1): Buffer[] {
  assert(keys.length >= 1 && keys.length <= getKeysMax);
  return [Buffer.from([version, keys.length, Number(check), 0]), ...keys];
}

/** Whether a well-formed chunkGet asks the holder to verify its chunk. */
export function asksForCheck(body: Buffer): boolean {
  return body[1] === 1 && body[2] === 1;
}

export function decodeChunkGet(body: Buffer): Buffer[] | null {
  if (body.length < keysHeaderBytes || body[0] !== version) return null;
  const count = body[1]!;
  return count > getKeysMax ? null : decodeKeys(body, count);
}

function decodeKeys(body: Buffer, count: number): Buffer[] | null {
  if (count === 0 || body.length !== keysHeaderBytes + count * chunkKeyBytes) return null;
  const keys: Buffer[] = [];
  for (let at = keysHeaderBytes; at < body.length; at += chunkKeyBytes) {
    keys.push(body.subarray(at, at + chunkKeyBytes));
  }
  return keys;
}

export type GetResult =
  { status: typeof getStatus.found; bytes: Buffer } | { status: Exclude<GetStatus, 0> };

export function encodeChunkGetReply(results: readonly GetResult[]): Buffer[] {
  assert(results.length >= 1 && results.length <= getKeysMax);
  const header = pooledZeros(keysHeaderBytes + results.length * getEntryBytes);
  header[0] = version;
  header[1] = results.length;
  const parts: Buffer[] = [header];
  let at = keysHeaderBytes;
  for (const result of results) {
    header[at] = result.status;
    if (result.status === getStatus.found) {
      header.writeUInt32BE(result.bytes.length, at + 4);
      parts.push(result.bytes);
    }
    at += getEntryBytes;
  }
  return parts;
}

/** Decodes a chunkGet reply. The whole header must be in the first buffer of `parts`. */
export function decodeChunkGetReply(parts: readonly Buffer[]): GetResult[] | null {
  const body = parts[0];
  if (body === undefined || body.length < keysHeaderBytes || body[0] !== version) return null;
  const count = body[1]!;
  const headerBytes = keysHeaderBytes + count * getEntryBytes;
  if (count === 0 || count > getKeysMax || body.length < headerBytes) return null;
  const cursor = new PartsCursor(parts, headerBytes);
  const results: GetResult[] = [];
  for (let entry = keysHeaderBytes; entry < keysHeaderBytes + count * getEntryBytes;) {
    const status = body[entry]!;
    const lengthBytes = body.readUInt32BE(entry + 4);
    entry += getEntryBytes;
    if (status > getStatus.omitted) return null;
    if (status !== getStatus.found) {
      if (lengthBytes !== 0) return null;
      results.push({ status: status as Exclude<GetStatus, 0> });
      continue;
    }
    const data = lengthBytes > chunkBytesMax ? null : cursor.take(lengthBytes);
    if (data === null) return null;
    results.push({
      status: getStatus.found,
      bytes: joined(data),
    });
  }
  return cursor.isAtEnd ? results : null;
}

export function encodeChunkHas(keys: readonly Buffer[]): Buffer[] {
  assert(keys.length >= 1 && keys.length <= hasKeysMax);
  return [countHeader(keys.length), ...keys];
}

export function decodeChunkHas(body: Buffer): Buffer[] | null {
  if (body.length < keysHeaderBytes || body[0] !== version) return null;
  const count = body.readUInt16BE(2);
  return count > hasKeysMax ? null : decodeKeys(body, count);
}

export function encodeChunkHasReply(has: readonly boolean[]): Buffer[] {
  const bits = pooledZeros(Math.ceil(has.length / 8));
  for (let at = 0; at < has.length; at += 1) if (has[at]) bits[at >> 3]! |= 0x80 >> (at & 7);
  return [countHeader(has.length), bits];
}

export function decodeChunkHasReply(body: Buffer): boolean[] | null {
  if (body.length < keysHeaderBytes || body[0] !== version) return null;
  const count = body.readUInt16BE(2);
  if (count > hasKeysMax || body.length !== keysHeaderBytes + Math.ceil(count / 8)) return null;
  const has: boolean[] = [];
  for (let at = 0; at < count; at += 1) {
    has.push((body[keysHeaderBytes + (at >> 3)]! & (0x80 >> (at & 7))) !== 0);
  }
  return has;
}

function countHeader(count: number): Buffer {
  const header = Buffer.from([version, 0, 0, 0]);
  header.writeUInt16BE(count, 2);
  return header;
}

/** How long to wait for a brick that stores, reads or looks up chunks. */
export const chunkTimeoutMs = 3000;

/** Stores one chunk durably. */
export const chunkPutMessage = message({
  type: 32,
  level: 1,
  timeoutMs: chunkTimeoutMs,
  request: { encode: encodeChunkPut, decode: (body: Buffer) => decodeChunkPut([body]) },
  reply: { encode: encodeChunkPutReply, decode: decodeChunkPutReply },
});

/** Reads whole chunks. */
export const chunkGetMessage = message({
  type: 33,
  level: 1,
  timeoutMs: chunkTimeoutMs,
  request: { encode: encodeChunkGet, decode: decodeChunkGet },
  reply: { encode: encodeChunkGetReply, decode: (body: Buffer) => decodeChunkGetReply([body]) },
});

/** Asks which of these chunks a brick holds. */
export const chunkHasMessage = message({
  type: 34,
  level: 1,
  timeoutMs: chunkTimeoutMs,
  request: { encode: encodeChunkHas, decode: decodeChunkHas },
  reply: { encode: encodeChunkHasReply, decode: decodeChunkHasReply },
});

/** Asks, for each chunk, whether more than one grain references it. */
export const chunkSharedMessage = message({
  type: 47,
  level: 1,
  timeoutMs: 2000,
  request: { encode: encodeChunkHas, decode: decodeChunkHas },
  reply: { encode: encodeChunkHasReply, decode: decodeChunkHasReply },
});
