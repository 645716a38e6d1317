import { assert } from "../assert.ts";
import { pooledZeros } from "../memory/pooled-zeros.ts";
import { readUint64, writeUint64 } from "../memory/uint64.ts";
import type { Caller } from "../rpc/calls.ts";
import { message } from "../rpc/message.ts";
import type { BrickNumber } from "../sizes.ts";
import { type ChunkPut, chunkTimeoutMs } from "./chunk-messages.ts";
import {
  type ChunkToPut,
  decodeChunkPuts,
  decodeChunkPutsReply,
  encodeChunkPuts,
  encodeChunkPutsReply,
} from "./puts-messages.ts";

/**
 * Chunks that their receiver stores and passes on, version 1, big-endian.
 *
 * chunkPassedPuts request: version[1] = 1, hop count[1], the writer's brick[2], its request
 *                          number[4], its boot[8]; for each hop: brick[2], zero[2], the writer's
 *                          request number[4]; then a chunkPuts request. The writer's three fields
 *                          are zero in the message that it sends itself
 * chunkPassedPuts reply:   a chunkPuts reply, which each receiver sends straight to the writer
 */

const version = 1;
const headerBytes = 16;
const hopBytes = 8;
const hopsMax = 255;
/** The frame's checksum covers the route and the header of the puts. Keys cover the chunks. */
export const passedPutsSealedParts = 2;

/** A further brick for the chunks, and the writer's request that awaits that brick's answer. */
export interface Hop {
  readonly brick: BrickNumber;
  readonly request: number;
}

export interface Route {
  /** Where the receiver's answer goes. Null if the writer has sent this message itself. */
  readonly writer: Caller | null;
  readonly hops: readonly Hop[];
}

export function encodePassedPuts(
  { writer, hops }: Route,
  chunks: readonly ChunkToPut[],
  gcEpoch: number,
): Buffer[] {
  assert(hops.length <= hopsMax);
  const header = pooledZeros(headerBytes + hops.length * hopBytes);
  header[0] = version;
  header[1] = hops.length;
  let at = header.writeUInt16BE(writer?.brick ?? 0, 2);
  at = header.writeUInt32BE(writer?.request ?? 0, at);
  at = writeUint64(header, writer?.boot ?? 0, at);
  for (const { brick, request } of hops) {
    at = header.writeUInt16BE(brick, at) + 2;
    at = header.writeUInt32BE(request, at);
  }
  assert(at === header.length);
  return [header, ...encodeChunkPuts(chunks, gcEpoch)];
}

export function decodePassedPuts(body: Buffer): (Route & { puts: ChunkPut[] }) | null {
  if (body.length < headerBytes || body[0] !== version) return null;
  const putsAt = headerBytes + body[1]! * hopBytes;
  const puts = decodeChunkPuts([body.subarray(putsAt)]);
  const boot = readUint64(body, 8);
  if (puts === null || !Number.isSafeInteger(boot)) return null;
  const hops: Hop[] = [];
  for (let at = headerBytes; at < putsAt; at += hopBytes) {
    hops.push({ brick: body.readUInt16BE(at), request: body.readUInt32BE(at + 4) });
  }
  if (hops.some(({ brick }) => brick === 0)) return null;
  const brick = body.readUInt16BE(2);
  const writer = brick === 0 ? null : { brick, request: body.readUInt32BE(4), boot };
  return { writer, hops, puts };
}

/** Stores several chunks durably, and passes them on to further bricks. */
export const chunkPassedPutsMessage = message({
  type: 67,
  level: 2,
  timeoutMs: chunkTimeoutMs,
  request: { encode: encodePassedPuts, decode: decodePassedPuts },
  reply: { encode: encodeChunkPutsReply, decode: decodeChunkPutsReply },
});
