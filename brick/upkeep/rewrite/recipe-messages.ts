import { assert } from "../../assert.ts";
import { type PutStatus, putStatus } from "../../chunk/chunk-messages.ts";
import { chunkKeyBytes } from "../../chunk/key.ts";
import { type Owner, readOwner } from "../../chunk/owner.ts";
import {
  type Extent,
  extentBytes,
  hasChunk,
  readExtents,
  writeExtent,
} from "../../map/table/grain.ts";
import { readUint64, writeUint64 } from "../../memory/uint64.ts";
import { message } from "../../rpc/message.ts";
import type { MissingCopy } from "../../volume/chunks/missing-copies.ts";

/**
 * Version 1, big-endian, sizes in bytes:
 *
 * request: version[1], recipe count[1], zero[2], GC epoch[4]. For each recipe: owner[8], branch[8],
 *          grain[8], part count[1], and the parts[64 each], encoded as the extents of a map record.
 * reply:   version[1], recipe count[1], zero[2]. For each recipe: status[1], key[32]. Then for each
 *          copy that a listed holder lacks: key[32], brick[2].
 */

/** Says how to make a chunk from the sectors of others. */
export interface Recipe {
  readonly owner: Owner;
  readonly branch: number;
  readonly grain: number;
  /** Each `firstSector` counts in the new chunk. The parts follow one another from sector 0. */
  readonly parts: readonly Extent[];
}

export interface MakeRequest {
  readonly gcEpoch: number;
  readonly recipes: readonly Recipe[];
}

/** The brick got no good copy of a part's chunk. Usually a host has just overwritten it. */
export const sourceUnreadable = 255;

export interface MakeResult {
  readonly status: PutStatus | typeof sourceUnreadable;
  /** The key of the new chunk, or zeros if the brick did not assemble it. */
  readonly key: Buffer;
}

export interface MakeReply {
  readonly results: readonly MakeResult[];
  readonly missing: readonly MissingCopy[];
}

export const recipesMax = 64;
const version = 1;
const requestHeaderBytes = 8;
const recipeHeaderBytes = 25;
const replyHeaderBytes = 4;
const resultBytes = 1 + chunkKeyBytes;
const missingBytes = chunkKeyBytes + 2;
const statuses = new Set<number>([...Object.values(putStatus), sourceUnreadable]);

function encodeChunkMake({ gcEpoch, recipes }: MakeRequest): Buffer[] {
  assert(recipes.length >= 1 && recipes.length <= recipesMax);
  const partCount = recipes.reduce((sum, { parts }) => sum + parts.length, 0);
  const body = Buffer.alloc(
    requestHeaderBytes + recipes.length * recipeHeaderBytes + partCount * extentBytes,
  );
  body.set([version, recipes.length]);
  let at = body.writeUInt32BE(gcEpoch, 4);
  for (const { owner, branch, grain, parts } of recipes) {
    for (const value of [owner, branch, grain]) at = writeUint64(body, value, at);
    at = body.writeUInt8(parts.length, at);
    for (const part of parts) at = writeExtent(body, part, at);
  }
  assert(at === body.length);
  return [body];
}

function decodeChunkMake(body: Buffer): MakeRequest | null {
  const count = body[1] ?? 0;
  if (body[0] !== version || count === 0 || count > recipesMax) return null;
  const recipes: Recipe[] = [];
  let at = requestHeaderBytes;
  while (recipes.length < count && at + recipeHeaderBytes <= body.length) {
    const owner = readOwner(body, at);
    const [branch, grain] = [readUint64(body, at + 8), readUint64(body, at + 16)];
    const partCount = body[at + 24]!;
    const partsAt = at + recipeHeaderBytes;
    at = partsAt + partCount * extentBytes;
    const parts = at <= body.length ? readExtents(body, partsAt, partCount) : null;
    if (owner === null || parts === null || !isWhole(parts)) return null;
    if (!Number.isSafeInteger(branch) || !Number.isSafeInteger(grain)) return null;
    recipes.push({ owner, branch, grain, parts });
  }
  if (recipes.length !== count || at !== body.length) return null;
  return { gcEpoch: body.readUInt32BE(4), recipes };
}

/** A gap would leave bytes of pooled memory in the new chunk. */
function isWhole(parts: readonly Extent[]): boolean {
  let sector = 0;
  for (const part of parts) {
    if (part.firstSector !== sector || !hasChunk(part)) return false;
    sector += part.sectorCount;
  }
  return sector > 0;
}

function encodeChunkMakeReply({ results, missing }: MakeReply): Buffer[] {
  const body = Buffer.alloc(
    replyHeaderBytes + results.length * resultBytes + missing.length * missingBytes,
  );
  body.set([version, results.length]);
  let at = replyHeaderBytes;
  for (const { status, key } of results) {
    at = body.writeUInt8(status, at);
    at += key.copy(body, at);
  }
  for (const { key, brick } of missing) at = body.writeUInt16BE(brick, at + key.copy(body, at));
  assert(at === body.length);
  return [body];
}

function decodeChunkMakeReply(body: Buffer): MakeReply | null {
  const missingAt = replyHeaderBytes + (body[1] ?? 0) * resultBytes;
  if (body[0] !== version || body.length < missingAt) return null;
  if ((body.length - missingAt) % missingBytes !== 0) return null;
  const keyAt = (at: number) => Buffer.from(body.subarray(at, at + chunkKeyBytes));
  const results: MakeResult[] = [];
  for (let at = replyHeaderBytes; at < missingAt; at += resultBytes) {
    if (!statuses.has(body[at]!)) return null;
    results.push({ status: body[at] as MakeResult["status"], key: keyAt(at + 1) });
  }
  const missing: MissingCopy[] = [];
  for (let at = missingAt; at < body.length; at += missingBytes) {
    missing.push({ key: keyAt(at), brick: body.readUInt16BE(at + chunkKeyBytes) });
  }
  return { results, missing };
}

/** Asks a brick to make chunks from the sectors of others, and to keep them. */
export const chunkMakeMessage = message({
  type: 66,
  level: 2,
  timeoutMs: 5000,
  request: { encode: encodeChunkMake, decode: decodeChunkMake },
  reply: { encode: encodeChunkMakeReply, decode: decodeChunkMakeReply },
});
