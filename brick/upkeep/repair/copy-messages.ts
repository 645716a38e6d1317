import { assert } from "../../assert.ts";
import { chunkBytesMax, chunkKeyBytes } from "../../chunk/key.ts";
import { type OwnedKey, ownedKeyBytes, readOwner, writeOwnedKey } from "../../chunk/owner.ts";
import { holdersMax } from "../../map/table/grain.ts";
import { message } from "../../rpc/message.ts";
import { type BrickNumber, sectorBytes } from "../../sizes.ts";

/**
 * Asks a brick to fetch chunks and keep them. Version 1, big-endian, sizes in bytes: version[1],
 * urgency[1], hosts are busy[1], chunk count[1], GC epoch[4]. Then for each chunk: key[32],
 * owner[8], sectors[1], source count[1], source bricks[2 each]. The reply has one `CopyOutcome`
 * byte each.
 */
export interface CopyRequest {
  readonly chunks: readonly WantedChunk[];
  readonly gcEpoch: number;
  readonly urgency: CopyUrgency;
  /** The asking brick is serving hosts, which may be reading from the sources. */
  readonly areHostsBusy: boolean;
}

export interface WantedChunk extends OwnedKey {
  readonly chunkBytes: number;
  /** The bricks to fetch it from, the best first. For a fragment, also those with the others. */
  readonly sources: readonly BrickNumber[];
}

/** In order of priority: lost copies, then further and pinned ones, then chunks that only move. */
export const copyUrgencies = ["repair", "raise", "balance"] as const;
export type CopyUrgency = (typeof copyUrgencies)[number];

/** `present`: the brick had the chunk already. `later`: its turn has not come, so ask again. */
const copyOutcomes = ["failed", "present", "copied", "later"] as const;
export type CopyOutcome = (typeof copyOutcomes)[number];

export const copyChunksMax = 128;
const version = 1;
const headerBytes = 8;
const chunkHeaderBytes = ownedKeyBytes + 2;

export function encodeChunkCopy({ chunks, gcEpoch, urgency, areHostsBusy }: CopyRequest): Buffer[] {
  assert(chunks.length >= 1 && chunks.length <= copyChunksMax);
  const chunksBytes = chunks.reduce(
    (sum, { sources }) => sum + chunkHeaderBytes + 2 * sources.length,
    0,
  );
  const body = Buffer.alloc(headerBytes + chunksBytes);
  body.set([version, copyUrgencies.indexOf(urgency), Number(areHostsBusy), chunks.length]);
  let at = body.writeUInt32BE(gcEpoch, 4);
  for (const { key, owner, chunkBytes, sources } of chunks) {
    assert(sources.length <= holdersMax);
    at = writeOwnedKey(body, { key, owner }, at);
    at = body.writeUInt8(sources.length, body.writeUInt8(Math.ceil(chunkBytes / sectorBytes), at));
    for (const source of sources) at = body.writeUInt16BE(source, at);
  }
  assert(at === body.length);
  return [body];
}

/** Returns null if the request is malformed. */
export function decodeChunkCopy(body: Buffer): CopyRequest | null {
  const [urgency, count = 0] = [copyUrgencies[body[1] ?? -1], body[3]];
  if (body.length < headerBytes || body[0] !== version || urgency === undefined) return null;
  if (count === 0 || count > copyChunksMax) return null;
  const chunks: WantedChunk[] = [];
  let at = headerBytes;
  while (chunks.length < count && at + chunkHeaderBytes <= body.length) {
    const key = Buffer.from(body.subarray(at, at + chunkKeyBytes));
    const owner = readOwner(body, at + chunkKeyBytes);
    const chunkBytes = body[at + ownedKeyBytes]! * sectorBytes;
    const first = at + chunkHeaderBytes;
    at = first + 2 * body[first - 1]!;
    if (at > body.length || chunkBytes > chunkBytesMax || owner === null) return null;
    const sources = Array.from({ length: (at - first) / 2 }, (_, nth) =>
      body.readUInt16BE(first + 2 * nth),
    );
    chunks.push({ key, owner, chunkBytes, sources });
  }
  if (chunks.length !== count || at !== body.length) return null;
  return { chunks, gcEpoch: body.readUInt32BE(4), urgency, areHostsBusy: body[2] === 1 };
}

export function encodeChunkCopyReply(outcomes: readonly CopyOutcome[]): Buffer[] {
  return [Buffer.from(outcomes.map((outcome) => copyOutcomes.indexOf(outcome)))];
}

/** An unknown outcome counts as failed. */
function decodeChunkCopyReply(body: Buffer): CopyOutcome[] {
  return Array.from(body, (outcome) => copyOutcomes[outcome] ?? "failed");
}

/** Asks a brick to fetch chunks from other bricks, and to keep them. */
export const chunkCopyMessage = message({
  type: 35,
  level: 1,
  timeoutMs: 20_000,
  request: { encode: encodeChunkCopy, decode: decodeChunkCopy },
  reply: { encode: encodeChunkCopyReply, decode: decodeChunkCopyReply },
});
