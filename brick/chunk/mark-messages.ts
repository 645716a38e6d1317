import { assert } from "../assert.ts";
import { readUint64, writeUint64 } from "../memory/uint64.ts";
import type { Calls } from "../rpc/calls.ts";
import { message, rawBytes } from "../rpc/message.ts";
import type { BrickNumber } from "../sizes.ts";
import { chunkHasMessage, chunkTimeoutMs } from "./chunk-messages.ts";
import { type OwnedKey, ownedKeyBytes, readOwnedKey, writeOwnedKey } from "./owner.ts";

/**
 * With these messages, shards tell a brick which of its chunks they need, and which no longer.
 * Version 1, big-endian, sizes in bytes:
 *
 *     chunkMark:    version[1] = 1, source[1], chunk count[2] (1 to 1024), GC epoch[4]
 *     chunkRelease: version[1] = 1, zero[1], chunk count[2] (0 to 1024), GC epoch[4],
 *                   garbage bytes[8], history bytes[8] (signed)
 *     then for each chunk: key[32], owner[8]
 *
 * Marks are answered with one bit for each chunk, and releases with an empty body.
 */
const version = 1;
const markHeaderBytes = 8;
const releaseHeaderBytes = 24;
export const markKeysMax = 1024;

/**
 * Why chunks are marked live: a `walk` of the map has found them, a `recheck` repeats a walk's
 * marks after the check, or any `other` reason, such as a new reference. A walk is answered without
 * look-ups, and a recheck with few. The index is the wire value.
 */
const markSources = ["other", "walk", "recheck"] as const;

export interface ChunkMarks {
  readonly gcEpoch: number;
  readonly source: (typeof markSources)[number];
  readonly chunks: readonly OwnedKey[];
}

export interface ChunkReleases {
  /** The epoch that is being marked, or 0. Its marks may still name these chunks. */
  readonly gcEpoch: number;
  /** Chunks that have left the map. Those without an owner only count as garbage. */
  readonly chunks: readonly OwnedKey[];
  /** The bytes of further chunks on the brick that may be garbage. */
  readonly garbageBytes: number;
  /** Overwritten bytes that snapshots or clones may still read. Negative when they are dropped. */
  readonly historyBytes: number;
}

export function encodeChunkMark(marks: ChunkMarks): Buffer[] {
  assert(marks.chunks.length >= 1);
  const body = encodeList(markHeaderBytes, marks);
  body[1] = markSources.indexOf(marks.source);
  return [body];
}

/** Returns null if the body is malformed. The keys are slices of the body. */
export function decodeChunkMark(body: Buffer): ChunkMarks | null {
  const source = markSources[body[1] ?? -1];
  const list = decodeList(markHeaderBytes, body);
  return source === undefined || !list?.chunks.length ? null : { ...list, source };
}

function encodeChunkRelease(releases: ChunkReleases): Buffer[] {
  const body = encodeList(releaseHeaderBytes, releases);
  body.writeBigInt64BE(BigInt(releases.historyBytes), writeUint64(body, releases.garbageBytes, 8));
  return [body];
}

/** Has a brick drop `chunks` that the map never named, and count bytes that only a sweep frees. */
export function tellOfGarbage(
  calls: Pick<Calls, "tell">,
  brick: BrickNumber,
  garbageBytes: number,
  chunks: readonly OwnedKey[] = [],
): void {
  const body = encodeChunkRelease({ gcEpoch: 0, chunks, garbageBytes, historyBytes: 0 });
  calls.tell(brick, chunkReleaseMessage, body);
}

function decodeChunkRelease(body: Buffer): ChunkReleases | null {
  const list = decodeList(releaseHeaderBytes, body);
  if (list === null || body[1] !== 0) return null;
  const bytes = {
    garbageBytes: readUint64(body, 8),
    historyBytes: Number(body.readBigInt64BE(16)),
  };
  return Object.values(bytes).every(Number.isSafeInteger) ? { ...list, ...bytes } : null;
}

type ChunkList = Pick<ChunkMarks, "gcEpoch" | "chunks">;

function encodeList(headerBytes: number, { gcEpoch, chunks }: ChunkList): Buffer {
  assert(chunks.length <= markKeysMax);
  const body = Buffer.alloc(headerBytes + chunks.length * ownedKeyBytes);
  body[0] = version;
  body.writeUInt32BE(gcEpoch, body.writeUInt16BE(chunks.length, 2));
  let at = headerBytes;
  for (const chunk of chunks) at = writeOwnedKey(body, chunk, at);
  assert(at === body.length);
  return body;
}

function decodeList(headerBytes: number, body: Buffer): ChunkList | null {
  if (body.length < headerBytes || body[0] !== version) return null;
  const count = body.readUInt16BE(2);
  if (count > markKeysMax || body.length !== headerBytes + count * ownedKeyBytes) return null;
  const chunks: OwnedKey[] = [];
  for (let at = headerBytes; at < body.length; at += ownedKeyBytes) {
    const chunk = readOwnedKey(body, at);
    if (chunk === null) return null;
    chunks.push(chunk);
  }
  return { gcEpoch: body.readUInt32BE(4), chunks };
}

/** Marks chunks as live in a GC epoch, and asks which of them are present. */
export const chunkMarkMessage = message({
  type: 36,
  level: 1,
  timeoutMs: chunkTimeoutMs,
  request: { encode: encodeChunkMark, decode: decodeChunkMark },
  reply: chunkHasMessage.reply,
});

/** Tells a brick which of its chunks have left the address map. */
export const chunkReleaseMessage = message({
  type: 65,
  level: 1,
  timeoutMs: chunkTimeoutMs,
  request: { encode: encodeChunkRelease, decode: decodeChunkRelease },
  reply: rawBytes,
});
