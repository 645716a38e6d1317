import { assert } from "../../assert.ts";
import { noOwner, type Owner, readOwner } from "../../chunk/owner.ts";
import { grainsPerShardRun } from "../../cluster/cluster-state.ts";
import { pooledZeros } from "../../memory/pooled-zeros.ts";
import { readUint64, writeUint64 } from "../../memory/uint64.ts";
import type { Codec } from "../../platform/codec.ts";
import { message } from "../../rpc/message.ts";
import { type BrickNumber, sectorBytes, sectorsPerGrain } from "../../sizes.ts";
import {
  type ChunkPart,
  type Extent,
  extentBytes,
  hasChunk,
  holdersMax,
  isPart,
  readExtents,
  readHolders,
  withKeyDomain,
  writeExtent,
  writeHolders,
  zeroKey,
} from "../table/grain.ts";
import { isScannable } from "../table/map-table-keys.ts";

/** The requests that gateways send to a map shard's primary, and the primary's replies. */

/** Maps sectors to a chunk, or unmaps them. */
export interface MapWriteRequest {
  shard: number;
  view: number;
  branch: number;
  epoch: number;
  sequence: number;
  lowWater: number;
  grain: number;
  /** How many whole grains are unmapped; 0 if the request covers sectors of one grain. */
  grainCount: number;
  firstSector: number;
  sectorCount: number;
  /** The chunk's key, or null for an unmap. */
  key: Buffer | null;
  /** An unmap and a reference have none. */
  owner: Owner;
  /** Set when reusing part of an existing chunk. Null if the chunk is exactly these sectors. */
  part: ChunkPart | null;
  holders: readonly BrickNumber[];
  /** The chunk's encryption key domain (see `Extent`). */
  keyDomain?: number | undefined;
  /** The chunk's bytes when they travel inline. */
  inline: readonly Buffer[] | null;
  /** The GC epoch just before the chunk was stored; 0 for an unmap or an inline chunk. */
  gcEpoch: number;
}

export interface MapLookupRequest {
  shard: number;
  view: number;
  branch: number;
  epoch: number;
  firstGrain: number;
  /**
   * A count above `grainsPerShardRun` asks how far the shard is empty. The reply then covers the
   * first grain and, if that is empty, the following ones of which this shard has no record.
   */
  grainCount: number;
  /**
   * If true, the look-up returns the next grains from `firstGrain` on that this shard has yet to
   * forward to another shard. `grainCount`, the most returned, must then be `groupPartsMax`.
   */
  isHandoff: boolean;
  /** A primary whose cluster state is older than this answers `not_now`. */
  stateVersionMin?: number;
}

/** Identifies the gateway that sent a request by its attachment epoch. */
interface FromAttachment {
  shard: number;
  view: number;
  branch: number;
  epoch: number;
}

export interface MapFenceRequest extends FromAttachment {
  /** The snapshot generation that this fence starts, or 0 to keep the current one. */
  generation: number;
}

export interface MapCancelRequest extends FromAttachment {
  sequence: number;
  lowWater: number;
}

export type MapStatus =
  | "ok"
  /** Try again, perhaps at another brick. */
  | "not_now"
  | "fenced"
  | "cancelled"
  | "no_space"
  /** Garbage collection may have deleted the chunk since it was stored. Store it again. */
  | "stale"
  /** The request is malformed, or its sequence number is out of range. */
  | "refused";

export interface MapReply {
  status: MapStatus;
  view: number;
  /** For a write, the bricks that hold the chunk. */
  holders: readonly BrickNumber[];
}

export interface MapLookupReply {
  status: MapStatus;
  view: number;
  /** How many grains, counted from the first requested one, this reply describes. */
  coveredCount: number;
  /** The volume's current generation (the counter that snapshots advance) in this shard. */
  generation: number;
  /** The sorted extents of each grain, in grain order. A grain left out reads as zeros. */
  grains: ReadonlyMap<number, readonly Extent[]>;
  /**
   * Only while the volume is being restored from a backup: the sectors unmapped since the restore
   * began, in order. These must not be read from the backup. Absent if there are none.
   */
  unmapped?: readonly UnmappedSectors[];
}

export interface UnmappedSectors {
  readonly grain: number;
  readonly firstSector: number;
  readonly sectorCount: number;
}

/** A status's index in this list is its code on the wire. */
const statuses: readonly MapStatus[] = [
  "ok",
  "not_now",
  "fenced",
  "cancelled",
  "no_space",
  "refused",
  "stale",
];

/** The most grains that one look-up can find empty (1 TiB). */
export const lookupGrainsMax = 2 ** 24;

const version = 1;

/**
 * The encoding of a write or unmap request: 116 bytes, then optional data according to the flags.
 * Field sizes are in bytes, and all messages are big-endian:
 *
 *      version[1] = 1, flags[1], shard[2], view[8], branch[6], grain[6], grainCount[2],
 *      firstSector[1], sectorCount[1], epoch[8], sequence[8], lowWater[8],
 *      codec[1] = 0, form[1] = 0, key domain[2] (0 without a key), gcEpoch[4],
 *      holders[8 x 2] (0 after the last), owner[8], key[32] (zeros when there is none)
 *
 * Flags: 1 = the request has a chunk key; 2 = the chunk's bytes follow; 4 = the map already
 * references the chunk elsewhere, and chunkSector[1], chunkSectors[1], zero[6] follow.
 */
const writeBytes = 116;
const flagKey = 1;
const flagInline = 2;
const flagPart = 4;
const partBytes = 8;

export function encodeMapWrite(request: MapWriteRequest): Buffer[] {
  const { key, inline, part } = request;
  assert((inline === null && part === null) || key !== null);
  assert(inline === null || part === null);
  const out = Buffer.allocUnsafe(writeBytes);
  out[1] = (key ? flagKey : 0) | (inline ? flagInline : 0) | (part ? flagPart : 0);
  let at = writeStart(out, request.shard, request.view);
  at = out.writeUIntBE(request.branch, at, 6);
  at = out.writeUIntBE(request.grain, at, 6);
  at = out.writeUInt16BE(request.grainCount, at);
  at = out.writeUInt8(request.firstSector, at);
  at = out.writeUInt8(request.sectorCount, at);
  at = writeUint64(out, request.epoch, at);
  at = writeUint64(out, request.sequence, at);
  at = writeUint64(out, request.lowWater, at);
  out.fill(0, at, at + 2);
  at = out.writeUInt16BE(request.keyDomain ?? 0, at + 2);
  at = out.writeUInt32BE(request.gcEpoch, at);
  at = writeHolders(out, request.holders, at);
  at = writeUint64(out, request.owner, at);
  at += (key ?? zeroKey).copy(out, at);
  assert(at === writeBytes);
  assert(isWriteRange(request), "a map write of no valid range");
  if (part === null) return inline === null ? [out] : [out, ...inline];
  assert(isPart(part, request.sectorCount));
  const tail = pooledZeros(partBytes);
  tail[0] = part.chunkSector;
  tail[1] = part.chunkSectors;
  return [out, tail];
}

/** The result's `key` and `inline` share memory with `body`; they are not copied. */
export function decodeMapWrite(body: Buffer): MapWriteRequest | null {
  const flags = body[1];
  if (body.length < writeBytes || body[0] !== version || !writeFlags.includes(flags!)) return null;
  if (!isZeroAt(body, 52, 2)) return null;
  const keyDomain = body.readUInt16BE(54);
  if (keyDomain !== 0 && (flags! & flagKey) === 0) return null;
  const holders = readHolders(body, 60);
  const owner = readOwner(body, 76);
  if (holders === null || owner === null) return null;
  if (owner !== noOwner && (flags! & (flagKey | flagPart)) !== flagKey) return null;
  const key = body.subarray(84, writeBytes);
  if (key.equals(zeroKey) !== ((flags! & flagKey) === 0)) return null;
  const received = {
    shard: body.readUInt16BE(2),
    view: readUint64(body, 4),
    branch: body.readUIntBE(12, 6),
    grain: body.readUIntBE(18, 6),
    grainCount: body.readUInt16BE(24),
    firstSector: body[26]!,
    sectorCount: body[27]!,
    epoch: readUint64(body, 28),
    sequence: readUint64(body, 36),
    lowWater: readUint64(body, 44),
    key: (flags! & flagKey) === 0 ? null : key,
    part: (flags! & flagPart) === 0 ? null : readPart(body),
    owner,
    holders,
    inline: (flags! & flagInline) === 0 ? null : [body.subarray(writeBytes)],
    gcEpoch: body.readUInt32BE(56),
  };
  const request = withKeyDomain(received, keyDomain);
  const { view, epoch, sequence, lowWater, sectorCount, inline, part } = request;
  if (!areExact(view, epoch, sequence, lowWater) || !isWriteRange(request)) return null;
  if (flags! & flagPart) return part !== null && isPart(part, sectorCount) ? request : null;
  const inlineBytes = inline === null ? 0 : sectorCount * sectorBytes;
  return body.length === writeBytes + inlineBytes ? request : null;
}

export const mapWriteWire: Codec<MapWriteRequest> = {
  encode: encodeMapWrite,
  decode: decodeMapWrite,
};

/** Valid combinations of flags. */
const writeFlags = [0, flagKey, flagKey | flagInline, flagKey | flagPart];

function readPart(body: Buffer): ChunkPart | null {
  if (body.length !== writeBytes + partBytes || !isZeroAt(body, writeBytes + 2, 6)) return null;
  return { chunkSector: body[writeBytes]!, chunkSectors: body[writeBytes + 1]! };
}

/** Whether the range lies in one grain or, for an unmap, is whole grains within one shard. */
function isWriteRange(request: {
  grain: number;
  grainCount: number;
  firstSector: number;
  sectorCount: number;
  key: Buffer | null;
}): boolean {
  const { grain, grainCount, firstSector, sectorCount, key } = request;
  if (!isScannable(grain, Math.max(1, grainCount))) return false;
  if (grainCount === 0) return sectorCount >= 1 && firstSector + sectorCount <= sectorsPerGrain;
  if (key !== null || firstSector !== 0 || sectorCount !== 0) return false;
  return (grain % grainsPerShardRun) + grainCount <= grainsPerShardRun;
}

/**
 * The 44-byte encoding of a look-up request. Field sizes in bytes:
 *
 *     version[1] = 1, handoff[1], shard[2], view[8], branch[6], firstGrain[6], epoch[8],
 *     grainCount[4] (1..2^24), stateVersionMin[8]
 */
const lookupBytes = 44;

export function encodeMapLookup(request: MapLookupRequest): Buffer[] {
  const { grainCount } = request;
  assert(grainCount >= 1 && grainCount <= lookupGrainsMax);
  const out = pooledZeros(lookupBytes);
  out[1] = request.isHandoff ? 1 : 0;
  let at = writeStart(out, request.shard, request.view);
  at = out.writeUIntBE(request.branch, at, 6);
  at = out.writeUIntBE(request.firstGrain, at, 6);
  at = writeUint64(out, request.epoch, at);
  at = out.writeUInt32BE(grainCount, at);
  at = writeUint64(out, request.stateVersionMin ?? 0, at);
  assert(at === lookupBytes);
  return [out];
}

export function decodeMapLookup(body: Buffer): MapLookupRequest | null {
  if (body.length !== lookupBytes || body[0] !== version || body[1]! > 1) return null;
  const request = {
    shard: body.readUInt16BE(2),
    view: readUint64(body, 4),
    branch: body.readUIntBE(12, 6),
    firstGrain: body.readUIntBE(18, 6),
    epoch: readUint64(body, 24),
    grainCount: body.readUInt32BE(32),
    isHandoff: body[1] === 1,
    stateVersionMin: readUint64(body, 36),
  };
  const { view, epoch, firstGrain, grainCount } = request;
  if (grainCount < 1 || grainCount > lookupGrainsMax) return null;
  return areExact(view, epoch, request.stateVersionMin) && isScannable(firstGrain, grainCount)
    ? request
    : null;
}

/**
 * The encoding of a fence request (32 bytes) and a cancel request (48). Field sizes in bytes:
 *
 *     version[1] = 1, zero[1], shard[2], view[8], branch[6], zero[2], generation[4] (0 in a
 *     cancel), epoch[8]
 *     a cancel then adds: sequence[8], lowWater[8]
 */
const fenceBytes = 32;
const cancelBytes = 48;

export function encodeMapFence(request: MapFenceRequest): Buffer[] {
  const out = pooledZeros(fenceBytes);
  assert(writeAttachment(out, request, request.generation) === fenceBytes);
  return [out];
}

export function decodeMapFence(body: Buffer): MapFenceRequest | null {
  const from = isStart(body, fenceBytes) ? readAttachment(body) : null;
  return from && { ...from, generation: body.readUInt32BE(generationAt) };
}

export function encodeMapCancel(request: MapCancelRequest): Buffer[] {
  const out = pooledZeros(cancelBytes);
  let at = writeAttachment(out, request, 0);
  at = writeUint64(out, request.sequence, at);
  at = writeUint64(out, request.lowWater, at);
  assert(at === cancelBytes);
  return [out];
}

export function decodeMapCancel(body: Buffer): MapCancelRequest | null {
  const from = isStart(body, cancelBytes) ? readAttachment(body) : null;
  if (from === null || body.readUInt32BE(generationAt) !== 0) return null;
  const sequence = readUint64(body, 32);
  const lowWater = readUint64(body, 40);
  return areExact(sequence, lowWater) ? { ...from, sequence, lowWater } : null;
}

const generationAt = 20;

function writeAttachment(out: Buffer, from: FromAttachment, generation: number): number {
  const at = writeStart(out, from.shard, from.view);
  assert(out.writeUIntBE(from.branch, at, 6) + 2 === generationAt);
  return writeUint64(out, from.epoch, out.writeUInt32BE(generation, generationAt));
}

function readAttachment(body: Buffer): FromAttachment | null {
  const view = readUint64(body, 4);
  const epoch = readUint64(body, 24);
  if (!isZeroAt(body, 18, 2) || !areExact(view, epoch)) return null;
  return { shard: body.readUInt16BE(2), view, branch: body.readUIntBE(12, 6), epoch };
}

/**
 * The 28-byte encoding of the primary's reply to a change request. Field sizes in bytes:
 *
 *     version[1] = 1, status[1] (0 ok, 1 not now, 2 fenced, 3 cancelled, 4 no space, 5 refused,
 *     6 stale),
 *     zero[2], view[8], holders[8 x 2] (0 after the last)
 */
const replyBytes = 12 + holdersMax * 2;

export function encodeMapReply(reply: MapReply): Buffer[] {
  const out = Buffer.allocUnsafe(replyBytes);
  assert(writeHolders(out, reply.holders, writeReplyStart(out, reply)) === replyBytes);
  return [out];
}

export function decodeMapReply(body: Buffer): MapReply | null {
  const start = body.length === replyBytes ? readReplyStart(body) : null;
  const holders = start === null ? null : readHolders(body, 12);
  return holders === null ? null : { ...start!, holders };
}

export const mapReplyWire: Codec<MapReply> = { encode: encodeMapReply, decode: decodeMapReply };

/**
 * The encoding of a look-up reply: a 28-byte header, then the grains in order. Sizes in bytes:
 *
 *     version[1] = 1, status[1], zero[2], view[8], generation[4], coveredCount[4],
 *     grains that follow[4], unmapped parts that follow[4]
 *     each grain: grain[6], extent count[2], then the extents as in a grain record, no zeros
 *     each unmapped part: grain[6], firstSector[1], sectorCount[1]
 */
const lookupReplyBytes = 28;
const lookupGrainHeaderBytes = 8;
const unmappedBytes = 8;

/** The encoded size, in a look-up reply, of a grain with this many extents. */
export function lookupGrainBytes(extentCount: number): number {
  return lookupGrainHeaderBytes + extentCount * extentBytes;
}

export function encodeLookupReply(reply: MapLookupReply): Buffer[] {
  const { coveredCount, grains, unmapped = [] } = reply;
  assert(coveredCount <= lookupGrainsMax && grains.size <= coveredCount);
  let sizeBytes = lookupReplyBytes + unmapped.length * unmappedBytes;
  for (const extents of grains.values()) sizeBytes += lookupGrainBytes(extents.length);
  const out = Buffer.allocUnsafe(sizeBytes);
  let at = writeReplyStart(out, reply);
  at = out.writeUInt32BE(reply.generation, at);
  at = out.writeUInt32BE(coveredCount, at);
  at = out.writeUInt32BE(grains.size, at);
  at = out.writeUInt32BE(unmapped.length, at);
  let last = -1;
  for (const [grain, extents] of grains) {
    assert(grain > last, "the grains of a look-up reply are out of order");
    last = grain;
    at = out.writeUIntBE(grain, at, 6);
    at = out.writeUInt16BE(extents.length, at);
    for (const extent of extents) {
      assert(hasChunk(extent));
      at = writeExtent(out, extent, at);
    }
  }
  for (const { grain, firstSector, sectorCount } of unmapped) {
    at = out.writeUIntBE(grain, at, 6);
    at = out.writeUInt8(firstSector, at);
    at = out.writeUInt8(sectorCount, at);
  }
  assert(at === sizeBytes);
  return [out];
}

export function decodeLookupReply(body: Buffer): MapLookupReply | null {
  const start = body.length >= lookupReplyBytes ? readReplyStart(body) : null;
  if (start === null) return null;
  const generation = body.readUInt32BE(12);
  const coveredCount = body.readUInt32BE(16);
  const count = body.readUInt32BE(20);
  const unmappedCount = body.readUInt32BE(24);
  if (coveredCount > lookupGrainsMax || count > coveredCount) return null;
  const grains = new Map<number, readonly Extent[]>();
  let at = lookupReplyBytes;
  let first = -1;
  let last = -1;
  for (let index = 0; index < count; index += 1) {
    if (body.length < at + lookupGrainHeaderBytes) return null;
    const grain = body.readUIntBE(at, 6);
    const extentCount = body.readUInt16BE(at + 6);
    if (index === 0) first = grain;
    if (grain <= last || grain - first >= coveredCount) return null;
    last = grain;
    at += lookupGrainHeaderBytes;
    if (extentCount > sectorsPerGrain || body.length < at + extentCount * extentBytes) return null;
    const extents = readExtents(body, at, extentCount);
    if (extents === null || !extents.every(hasChunk)) return null;
    grains.set(grain, extents);
    at += extentCount * extentBytes;
  }
  if (body.length !== at + unmappedCount * unmappedBytes) return null;
  const found = { ...start, generation, coveredCount, grains };
  if (unmappedCount === 0) return found;
  const unmapped = readUnmapped(body.subarray(at), coveredCount);
  return unmapped && { ...found, unmapped };
}

/** Decodes unmapped ranges. Null unless they are in order and within the covered grains. */
function readUnmapped(bytes: Buffer, coveredCount: number): UnmappedSectors[] | null {
  const unmapped: UnmappedSectors[] = [];
  let next = 0;
  for (let at = 0; at < bytes.length; at += unmappedBytes) {
    const grain = bytes.readUIntBE(at, 6);
    const [firstSector, sectorCount] = [bytes[at + 6]!, bytes[at + 7]!];
    const start = grain * sectorsPerGrain + firstSector;
    const isInGrain = sectorCount > 0 && firstSector + sectorCount <= sectorsPerGrain;
    const isCovered = grain - (unmapped[0]?.grain ?? grain) < coveredCount;
    if (start < next || !isInGrain || !isCovered) return null;
    next = start + sectorCount;
    unmapped.push({ grain, firstSector, sectorCount });
  }
  return unmapped;
}

/** Writes the header that all requests share. The caller fills in byte 1, which varies. */
function writeStart(out: Buffer, shard: number, view: number): number {
  out[0] = version;
  return writeUint64(out, view, out.writeUInt16BE(shard, 2));
}

function isStart(body: Buffer, sizeBytes: number): boolean {
  return body.length === sizeBytes && body[0] === version && body[1] === 0;
}

export function writeReplyStart(out: Buffer, reply: { status: MapStatus; view: number }): number {
  const status = statuses.indexOf(reply.status);
  assert(status >= 0);
  out[0] = version;
  out[1] = status;
  return writeUint64(out, reply.view, out.writeUInt16BE(0, 2));
}

export function readReplyStart(body: Buffer): { status: MapStatus; view: number } | null {
  const status = statuses[body[1]!];
  const view = readUint64(body, 4);
  if (body[0] !== version || status === undefined || !isZeroAt(body, 2, 2)) return null;
  return areExact(view) ? { status, view } : null;
}

function areExact(...numbers: number[]): boolean {
  return numbers.every(Number.isSafeInteger);
}

function isZeroAt(body: Buffer, from: number, count: number): boolean {
  for (let at = from; at < from + count; at += 1) if (body[at] !== 0) return false;
  return true;
}

/** How long to wait for a shard's primary before a request is sent again. */
export const mapTimeoutMs = 1000;

/** Asks a shard's primary to record a write or an unmap. */
export const mapWriteMessage = message({
  type: 16,
  level: 1,
  timeoutMs: mapTimeoutMs,
  request: mapWriteWire,
  reply: mapReplyWire,
});

/** Asks a shard's primary which chunks hold a range of grains. */
export const mapLookupMessage = message({
  type: 17,
  level: 1,
  timeoutMs: mapTimeoutMs,
  request: { encode: encodeMapLookup, decode: decodeMapLookup },
  reply: { encode: encodeLookupReply, decode: decodeLookupReply },
});

/** Makes a shard refuse older attachments, or begin a snapshot's generation. */
export const mapFenceMessage = message({
  type: 18,
  level: 1,
  timeoutMs: mapTimeoutMs,
  request: { encode: encodeMapFence, decode: decodeMapFence },
  reply: mapReplyWire,
});

/** Ensures that a change has committed, or that it never will. */
export const mapCancelMessage = message({
  type: 19,
  level: 1,
  timeoutMs: mapTimeoutMs,
  request: { encode: encodeMapCancel, decode: decodeMapCancel },
  reply: mapReplyWire,
});
