import { assert } from "../../assert.ts";
import { grainsPerShardRun, type Point } from "../../cluster/cluster-state.ts";
import { grainState } from "../../cluster/snapshot-source.ts";
import { message } from "../../rpc/message.ts";
import { isScannable } from "../table/map-table-keys.ts";
import {
  type MapStatus,
  mapLookupMessage,
  mapTimeoutMs,
  readReplyStart,
  writeReplyStart,
} from "./map-messages.ts";

/**
 * A request to a shard's primary about a snapshot. `mapPast` fetches the snapshot's extents and
 * gets a look-up reply. `mapChanges` asks which grains changed since an older snapshot.
 */
export interface MapPastRequest {
  readonly shard: number;
  /** The branch and generation of the snapshot, followed by those of its clone ancestors. */
  readonly points: readonly Point[];
  /** The requested grains must all lie within one aligned range of `grainsPerShardRun` grains. */
  readonly firstGrain: number;
  readonly grainCount: number;
  /** The generation of an older snapshot of the same branch to compare with, or 0 for none. */
  readonly since: number;
}

export interface MapChangesReply {
  readonly status: MapStatus;
  readonly view: number;
  /** The `grainState` of each grain from `firstGrain` on. May cover fewer than were requested. */
  readonly states: Uint8Array;
  /**
   * The last of `states` also holds for all of the shard's further grains below this one, so the
   * reader need not ask about them. 0 if nothing is known about further grains.
   */
  readonly repeatsToGrain: number;
}

/**
 * The encoding of a `MapPastRequest`: a 16-byte header, then its `points`. Big-endian, in bytes:
 *
 *     version[1] = 1, point count[1], shard[2], firstGrain[6], grainCount[2] (1..1024), since[4]
 *     each point: branch[6] generation[4]
 */
const version = 1;
const requestBytes = 16;
const pointBytes = 10;

export function encodeMapPast(request: MapPastRequest): Buffer[] {
  const { points, firstGrain, grainCount } = request;
  assert(points.length >= 1 && isInOneRun(firstGrain, grainCount));
  const out = Buffer.allocUnsafe(requestBytes + points.length * pointBytes);
  let at = out.writeUInt8(version, 0);
  at = out.writeUInt8(points.length, at);
  at = out.writeUInt16BE(request.shard, at);
  at = out.writeUIntBE(firstGrain, at, 6);
  at = out.writeUInt16BE(grainCount, at);
  at = out.writeUInt32BE(request.since, at);
  for (const { branch, generation } of points) {
    at = out.writeUIntBE(branch, at, 6);
    at = out.writeUInt32BE(generation, at);
  }
  assert(at === out.length);
  return [out];
}

/** Returns null if the request is malformed. */
export function decodeMapPast(body: Buffer): MapPastRequest | null {
  const pointCount = body[1]!;
  if (body.length < requestBytes + pointBytes || body[0] !== version) return null;
  if (body.length !== requestBytes + pointCount * pointBytes) return null;
  const firstGrain = body.readUIntBE(4, 6);
  const grainCount = body.readUInt16BE(10);
  if (!isInOneRun(firstGrain, grainCount)) return null;
  const points = Array.from({ length: pointCount }, (_, index) => {
    const at = requestBytes + index * pointBytes;
    return { branch: body.readUIntBE(at, 6), generation: body.readUInt32BE(at + 6) };
  });
  const [shard, since] = [body.readUInt16BE(2), body.readUInt32BE(12)];
  return { shard, points, firstGrain, grainCount, since };
}

function isInOneRun(firstGrain: number, grainCount: number): boolean {
  if (!isScannable(firstGrain, grainCount)) return false;
  return grainCount >= 1 && (firstGrain % grainsPerShardRun) + grainCount <= grainsPerShardRun;
}

/**
 * The encoding of a reply to `mapChanges`: this 18-byte header, then one state byte per grain:
 *
 *     version[1] = 1, status[1], zero[2], view[8], repeatsToGrain[6]
 */
const replyBytes = 18;
const stateMax = Math.max(...Object.values(grainState));

export function encodeChangesReply(reply: MapChangesReply): Buffer[] {
  const out = Buffer.allocUnsafe(replyBytes + reply.states.length);
  out.set(reply.states, out.writeUIntBE(reply.repeatsToGrain, writeReplyStart(out, reply), 6));
  return [out];
}

/** Returns null if the reply is malformed. */
export function decodeChangesReply(body: Buffer): MapChangesReply | null {
  const start = body.length >= replyBytes ? readReplyStart(body) : null;
  const states = body.subarray(replyBytes);
  if (start === null || states.length > grainsPerShardRun) return null;
  if (start.status === "ok" && states.length === 0) return null;
  if (states.some((state) => state > stateMax)) return null;
  return { ...start, states, repeatsToGrain: body.readUIntBE(replyBytes - 6, 6) };
}

/** Asks a shard's primary which chunks hold the grains of a snapshot. */
export const mapPastMessage = message({
  type: 25,
  level: 1,
  timeoutMs: mapTimeoutMs,
  request: { encode: encodeMapPast, decode: decodeMapPast },
  reply: mapLookupMessage.reply,
});

/** Asks a shard's primary which grains differ between two snapshots. */
export const mapChangesMessage = message({
  type: 26,
  level: 1,
  timeoutMs: mapTimeoutMs,
  request: { encode: encodeMapPast, decode: decodeMapPast },
  reply: { encode: encodeChangesReply, decode: decodeChangesReply },
});
