import { assert } from "../../assert.ts";
import { pooledZeros } from "../../memory/pooled-zeros.ts";
import { readUint64, writeUint64 } from "../../memory/uint64.ts";
import { message } from "../../rpc/message.ts";
import {
  type GroupPart,
  groupPartBytes,
  groupPartsMax,
  readGroupParts,
  writeGroupParts,
} from "./group.ts";
import { mapReplyWire, mapTimeoutMs } from "./map-messages.ts";

/** A gateway's request to change several grains atomically. */
export interface MapGroupRequest {
  shard: number;
  view: number;
  branch: number;
  epoch: number;
  sequence: number;
  lowWater: number;
  /** The GC epoch just before the gateway stored, or protected from GC, the first chunk. */
  gcEpoch: number;
  parts: readonly GroupPart[];
}

/**
 * The encoding of a `MapGroupRequest`: a 48-byte header, then the parts. Big-endian, in bytes:
 *
 *      version[1] = 1, partCount[1] (1..17), shard[2], view[8], branch[6], zero[2], epoch[8],
 *      sequence[8], lowWater[8], gcEpoch[4], parts[partCount x 72] as in an entry
 */
const headBytes = 48;
const version = 1;
assert(groupPartsMax <= 0xff);

export function encodeMapGroup(request: MapGroupRequest): Buffer[] {
  const { parts } = request;
  const out = pooledZeros(headBytes + parts.length * groupPartBytes);
  out[0] = version;
  out[1] = parts.length;
  let at = out.writeUInt16BE(request.shard, 2);
  at = writeUint64(out, request.view, at);
  at = out.writeUIntBE(request.branch, at, 6) + 2;
  at = writeUint64(out, request.epoch, at);
  at = writeUint64(out, request.sequence, at);
  at = writeUint64(out, request.lowWater, at);
  at = out.writeUInt32BE(request.gcEpoch, at);
  assert(at === headBytes);
  assert(writeGroupParts(out, parts, at) === out.length);
  return [out];
}

export function decodeMapGroup(body: Buffer): MapGroupRequest | null {
  if (body.length < headBytes || body[0] !== version) return null;
  const count = body[1]!;
  if (body.length !== headBytes + count * groupPartBytes) return null;
  if (body.readUInt16BE(18) !== 0) return null;
  const parts = readGroupParts(body, headBytes, count);
  // A gateway may not set `hidden`: only the shard knows where a clone's origin has data.
  if (parts === null || parts.some(({ hidden }) => hidden !== undefined)) return null;
  const request = {
    shard: body.readUInt16BE(2),
    view: readUint64(body, 4),
    branch: body.readUIntBE(12, 6),
    epoch: readUint64(body, 20),
    sequence: readUint64(body, 28),
    lowWater: readUint64(body, 36),
    gcEpoch: body.readUInt32BE(44),
    parts,
  };
  const { view, epoch, sequence, lowWater } = request;
  return [view, epoch, sequence, lowWater].every(Number.isSafeInteger) ? request : null;
}

/** Asks a shard's primary to change several grains atomically. */
export const mapGroupMessage = message({
  type: 23,
  level: 1,
  timeoutMs: mapTimeoutMs,
  request: { encode: encodeMapGroup, decode: decodeMapGroup },
  reply: mapReplyWire,
});
