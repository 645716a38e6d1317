import { assert } from "../assert.ts";
import { pooledZeros } from "../memory/pooled-zeros.ts";
import { message } from "../rpc/message.ts";
import { blockChecksBytes, type ChunkSpan, unitBytesOf } from "./block-checks.ts";
import { chunkTimeoutMs, type GetStatus, getStatus } from "./chunk-messages.ts";
import { chunkBytesMax, chunkKeyBytes } from "./key.ts";
import { hashSliceBytes } from "./outboard.ts";

/**
 * Requests for slices of chunks (outboard.ts). Version 1, big-endian. Decoding returns null for a
 * body that does not match this description exactly.
 *
 * request:  version[1] = 1, count[1], zero[2]; each: key[32], first slice[1], slice count[1],
 *           flags[1], zero[1]
 *           flags: 0; 1, with the outboard; 3, from feature level 2: the numbers count blocks, and
 *           the reply has an outboard of either kind, with the least range that it can verify
 * reply:    version[1] = 1, count[1], zero[2]; each, in the order asked: status[1] as in chunkGet,
 *           zero[1], outboard length[2], length[4]; then, for each found, outboard and bytes
 */

const version = 1;
const headerBytes = 4;
const wishBytes = 36;
const entryBytes = 8;
const flagOutboard = 1;
const flagBlocks = 2;

export const slicesWishedMax = 32;
/** A read of more than half a chunk fetches all of it. So a reply has at most 1 MiB of slices. */
const sliceCountMax = chunkBytesMax / hashSliceBytes / 2;
const outboardBytesMax = blockChecksBytes(chunkBytesMax);

export interface SliceRequest extends ChunkSpan {
  readonly key: Buffer;
  readonly withOutboard: boolean;
}

export type SliceResult =
  | {
      readonly status: typeof getStatus.found;
      readonly outboard: Buffer | null;
      readonly bytes: Buffer;
    }
  | { readonly status: Exclude<GetStatus, 0> };

export function encodeSliceRequest(wishes: readonly SliceRequest[]): Buffer[] {
  assert(wishes.length >= 1 && wishes.length <= slicesWishedMax);
  const out = pooledZeros(headerBytes + wishes.length * wishBytes);
  out[0] = version;
  out[1] = wishes.length;
  let at = headerBytes;
  for (const wish of wishes) {
    const { key, first, count, inBlocks, withOutboard } = wish;
    assert(isValid(wish));
    key.copy(out, at);
    out[at + chunkKeyBytes] = first;
    out[at + chunkKeyBytes + 1] = count;
    out[at + chunkKeyBytes + 2] = (withOutboard ? flagOutboard : 0) | (inBlocks ? flagBlocks : 0);
    at += wishBytes;
  }
  return [out];
}

export function decodeSliceRequest(body: Buffer): SliceRequest[] | null {
  if (body.length < headerBytes || body[0] !== version) return null;
  const wishCount = body[1]!;
  if (wishCount < 1 || wishCount > slicesWishedMax) return null;
  if (body.length !== headerBytes + wishCount * wishBytes) return null;
  const wishes: SliceRequest[] = [];
  for (let at = headerBytes; at < body.length; at += wishBytes) {
    const first = body[at + chunkKeyBytes]!;
    const count = body[at + chunkKeyBytes + 1]!;
    const flags = body[at + chunkKeyBytes + 2]!;
    if (flags > (flagOutboard | flagBlocks) || body[at + chunkKeyBytes + 3] !== 0) return null;
    const key = body.subarray(at, at + chunkKeyBytes);
    const inBlocks = (flags & flagBlocks) !== 0;
    wishes.push({ key, first, count, inBlocks, withOutboard: (flags & flagOutboard) !== 0 });
  }
  return wishes.every(isValid) ? wishes : null;
}

function isValid(wish: SliceRequest): boolean {
  const { first, count } = wish;
  const [fromBytes, endBytes] = [first * unitBytesOf(wish), (first + count) * unitBytesOf(wish)];
  if (first < 0 || count < 1 || endBytes > chunkBytesMax) return false;
  const slices = Math.ceil(endBytes / hashSliceBytes) - Math.floor(fromBytes / hashSliceBytes);
  return slices <= sliceCountMax && (wish.withOutboard || !wish.inBlocks);
}

export function encodeSliceReply(results: readonly SliceResult[]): Buffer[] {
  assert(results.length >= 1 && results.length <= slicesWishedMax);
  const header = pooledZeros(headerBytes + results.length * entryBytes);
  header[0] = version;
  header[1] = results.length;
  const parts: Buffer[] = [header];
  let at = headerBytes;
  for (const result of results) {
    header[at] = result.status;
    if (result.status === getStatus.found) {
      header.writeUInt16BE(result.outboard?.length ?? 0, at + 2);
      header.writeUInt32BE(result.bytes.length, at + 4);
      if (result.outboard !== null) parts.push(result.outboard);
      parts.push(result.bytes);
    }
    at += entryBytes;
  }
  return parts;
}

export function decodeSliceReply(body: Buffer): SliceResult[] | null {
  if (body.length < headerBytes || body[0] !== version) return null;
  const count = body[1]!;
  let at = headerBytes + count * entryBytes;
  if (count < 1 || count > slicesWishedMax || body.length < at) return null;
  const results: SliceResult[] = [];
  for (let entry = headerBytes; entry < headerBytes + count * entryBytes; entry += entryBytes) {
    const status = body[entry]!;
    const outboardLength = body.readUInt16BE(entry + 2);
    const lengthBytes = body.readUInt32BE(entry + 4);
    if (status > getStatus.omitted || body[entry + 1] !== 0) return null;
    if (status !== getStatus.found) {
      if (outboardLength !== 0 || lengthBytes !== 0) return null;
      results.push({ status: status as Exclude<GetStatus, 0> });
      continue;
    }
    if (outboardLength > outboardBytesMax || lengthBytes > chunkBytesMax) return null;
    const bytesAt = at + outboardLength;
    if (bytesAt + lengthBytes > body.length) return null;
    const outboard = outboardLength === 0 ? null : body.subarray(at, bytesAt);
    results.push({
      status: getStatus.found,
      outboard,
      bytes: body.subarray(bytesAt, bytesAt + lengthBytes),
    });
    at = bytesAt + lengthBytes;
  }
  return at === body.length ? results : null;
}

/** Reads parts of chunks. */
export const chunkSlicesMessage = message({
  type: 37,
  level: 1,
  timeoutMs: chunkTimeoutMs,
  request: { encode: encodeSliceRequest, decode: decodeSliceRequest },
  reply: { encode: encodeSliceReply, decode: decodeSliceReply },
});
