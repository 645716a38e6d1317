import { assert } from "../assert.ts";
import { PartsCursor } from "../memory/parts.ts";
import { pooledZeros } from "../memory/pooled-zeros.ts";
import { writeUint64 } from "../memory/uint64.ts";
import { message } from "../rpc/message.ts";
import { MiB } from "../sizes.ts";
import {
  type ChunkPut,
  chunkTimeoutMs,
  type PutStatus,
  putStatus,
  readOrigin,
} from "./chunk-messages.ts";
import { chunkBytesMax, chunkBytesMin, chunkKeyBytes, putPurposes } from "./key.ts";
import { readOwner } from "./owner.ts";

/**
 * The chunks for one brick in one message, version 1, big-endian.
 *
 * chunkPuts request: version[1] = 1, chunk count[1], zero[2], garbage-collection epoch in which the
 *                    newest of the writes began[4]; for each chunk: key[32], origin: branch[8],
 *                    grain[8], sequence[8], first sector[2]; purpose[1], zero[1], length[4],
 *                    owner[8]; then the chunks' bytes in the same order
 * chunkPuts reply:   version[1] = 1, chunk count[1], zero[2]; for each chunk: status[1]
 */

const version = 1;
const headerBytes = 8;
const entryBytes = 72;
const replyHeaderBytes = 4;

export const putsMax = 16;
/** The limit on the total size of the chunks in one message. */
export const putsBytesMax = 1 * MiB;

export type ChunkToPut = Omit<ChunkPut, "gcEpoch">;

export function encodeChunkPuts(chunks: readonly ChunkToPut[], gcEpoch: number): Buffer[] {
  assert(chunks.length >= 1 && chunks.length <= putsMax);
  const header = pooledZeros(headerBytes + chunks.length * entryBytes);
  header[0] = version;
  header[1] = chunks.length;
  let at = header.writeUInt32BE(gcEpoch, 4);
  const parts: Buffer[] = [header];
  for (const { key, owner, origin, data, lengthBytes, purpose } of chunks) {
    assert(key.length === chunkKeyBytes);
    at += key.copy(header, at);
    at = writeUint64(header, origin.branch, at);
    at = writeUint64(header, origin.grain, at);
    at = writeUint64(header, origin.sequence, at);
    at = header.writeUInt16BE(origin.firstSector, at);
    at = header.writeUInt8(putPurposes.indexOf(purpose), at) + 1;
    at = header.writeUInt32BE(lengthBytes, at);
    at = writeUint64(header, owner, at);
    for (const part of data) parts.push(part);
  }
  assert(at === header.length);
  return parts;
}

/** Decodes a chunkPuts request. The whole header must be in the first buffer of `parts`. */
export function decodeChunkPuts(parts: readonly Buffer[]): ChunkPut[] | null {
  const body = parts[0];
  if (body === undefined || body.length < headerBytes || body[0] !== version) return null;
  const count = body[1]!;
  const dataAt = headerBytes + count * entryBytes;
  if (count === 0 || count > putsMax || body.length < dataAt) return null;
  const cursor = new PartsCursor(parts, dataAt);
  const gcEpoch = body.readUInt32BE(4);
  const puts: ChunkPut[] = [];
  for (let at = headerBytes; puts.length < count; at += entryBytes) {
    const lengthBytes = body.readUInt32BE(at + 60);
    if (lengthBytes < chunkBytesMin || lengthBytes > chunkBytesMax) return null;
    const data = cursor.take(lengthBytes);
    const purpose = putPurposes[body[at + 58]!];
    const owner = readOwner(body, at + 64);
    const origin = readOrigin(body, at + 32);
    if (data === null || purpose === undefined || owner === null || origin === null) return null;
    puts.push({
      key: body.subarray(at, at + chunkKeyBytes),
      owner,
      origin,
      data,
      lengthBytes,
      purpose,
      gcEpoch,
    });
  }
  return cursor.isAtEnd ? puts : null;
}

export function encodeChunkPutsReply(statuses: readonly PutStatus[]): Buffer[] {
  assert(statuses.length >= 1 && statuses.length <= putsMax);
  return [Buffer.from([version, statuses.length, 0, 0, ...statuses])];
}

export function decodeChunkPutsReply(body: Buffer): PutStatus[] | null {
  if (body.length < replyHeaderBytes || body[0] !== version) return null;
  const count = body[1]!;
  if (count === 0 || count > putsMax || body.length !== replyHeaderBytes + count) return null;
  const statuses = [...body.subarray(replyHeaderBytes)];
  return statuses.every((status) => status <= putStatus.busy) ? (statuses as PutStatus[]) : null;
}

/** Stores several chunks durably. */
export const chunkPutsMessage = message({
  type: 39,
  level: 1,
  timeoutMs: chunkTimeoutMs,
  request: { encode: encodeChunkPuts, decode: (body: Buffer) => decodeChunkPuts([body]) },
  reply: { encode: encodeChunkPutsReply, decode: decodeChunkPutsReply },
});
