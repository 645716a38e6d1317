import { deflateRawSync, inflateRawSync } from "node:zlib";
import { hashBytes } from "../blake3.ts";
import { outboardOf } from "../chunk/outboard.ts";
import { grainsPerShardRun } from "../cluster/cluster-state.ts";
import { grainState } from "../cluster/snapshot-source.ts";
import { grainBytes } from "../sizes.ts";
import type { SnapshotReader } from "../volume/snapshot/snapshot-reader.ts";
import { MirrorFault, sessionMessage } from "./mirror-session.ts";

/**
 * How the primary asks about the secondary's snapshot in a resync. All requests have one layout,
 * version 1, big-endian: volume[1] isFull[1], and then numbers of 6 bytes each.
 *
 * - `look` lists runs of 1,024 grains. The reply has a `grainState` for each grain, deflated.
 * - `hash` lists grains. The reply has the BLAKE3 hashes of the sixteen blocks of each.
 *   Those of a grain with lost bytes are zeros, so all of it differs.
 * - `skip` lists runs. The reply has `SnapshotReader.nextRun` of each, in 6 bytes.
 */

/** The most runs or grains in one request. */
export const askedMax = 128;
const numberBytes = 6;
/** A resync compares and sends grains in blocks of this size. */
export const comparedBytes = 4096;
export const grainHashBytes = (grainBytes / comparedBytes) * hashBytes;
const noHashes = Buffer.alloc(grainHashBytes);
/** The most grains that are held in memory at once. */
export const readGrainsMax = 16;

export function blockHashes(grain: Buffer): Buffer {
  return outboardOf(grain, comparedBytes);
}

export function encodeRequest(member: number, numbers: readonly number[], isFull = false): Buffer {
  const body = Buffer.alloc(2 + numbers.length * numberBytes);
  let at = body.writeUInt8(Number(isFull), body.writeUInt8(member, 0));
  for (const number of numbers) at = body.writeUIntBE(number, at, numberBytes);
  return body;
}

/** Replies to a request at the secondary. `snapshots` has a reader for each volume. */
export async function replyTo(
  type: number,
  body: Buffer,
  snapshots: readonly SnapshotReader[],
): Promise<Buffer> {
  const count = (body.length - 2) / numberBytes;
  const snapshot = snapshots[body[0] ?? -1];
  const isOfRuns = type === sessionMessage.look || type === sessionMessage.skip;
  const isKnown = isOfRuns || type === sessionMessage.hash;
  if (!isKnown || snapshot === undefined || !Number.isInteger(count) || count > askedMax) {
    throw new MirrorFault("a request of the resync is malformed");
  }
  const numbers = Array.from({ length: count }, (_, at) =>
    body.readUIntBE(2 + at * numberBytes, numberBytes),
  );
  const unitBytes = isOfRuns ? grainsPerShardRun * grainBytes : grainBytes;
  if (numbers.some((number) => number * unitBytes >= snapshot.sizeBytes)) {
    throw new MirrorFault("a request of the resync is beyond the end of its volume");
  }
  if (type === sessionMessage.look) {
    return deflateRawSync(Buffer.concat(await lookAt(snapshot, numbers, body[1] === 1)));
  }
  if (type === sessionMessage.skip) {
    const reply = Buffer.alloc(count * numberBytes);
    for (const [at, run] of numbers.entries())
      reply.writeUIntBE(await snapshot.nextRun(run, body[1] === 1), at * numberBytes, numberBytes);
    return reply;
  }
  const hashes: Buffer[] = [];
  for (let at = 0; at < count; at += readGrainsMax) {
    const [grains, lost] = [numbers.slice(at, at + readGrainsMax), new Set<number>()];
    const read = await snapshot.read(grains, (grain) => lost.add(grain));
    hashes.push(
      ...read.map((bytes, at) => (lost.has(grains[at]!) ? noHashes : blockHashes(bytes))),
    );
  }
  return Buffer.concat(hashes);
}

/** For each run, the states of its grains. Those beyond the end of the volume count as `same`. */
export async function lookAt(
  snapshot: SnapshotReader,
  runs: readonly number[],
  isFull: boolean,
): Promise<Buffer[]> {
  const states = runs.map(() => Buffer.alloc(grainsPerShardRun, grainState.same));
  for (const [at, run] of runs.entries()) {
    const first = run * grainsPerShardRun;
    const count = Math.min(grainsPerShardRun, snapshot.sizeBytes / grainBytes - first);
    states[at]!.set(await snapshot.look(first, count, isFull));
  }
  return states;
}

/** Decodes the reply to a `look` into what `lookAt` has returned. Throws a `MirrorFault`. */
export function decodeStates(reply: Buffer, runCount: number): Buffer[] {
  const maxOutputLength = runCount * grainsPerShardRun;
  try {
    const states = inflateRawSync(reply, { maxOutputLength });
    const runAt = (at: number) => states.subarray(at, at + grainsPerShardRun);
    const runs = Array.from({ length: runCount }, (_, at) => runAt(at * grainsPerShardRun));
    if (states.length === maxOutputLength) return runs;
  } catch {
    // The reply is too long, or is not deflated.
  }
  throw new MirrorFault("the secondary's list of changes is malformed");
}

/** Decodes the reply to a `skip` of one run. Throws a `MirrorFault`. */
export function decodeRun(reply: Buffer): number {
  if (reply.length === numberBytes) return reply.readUIntBE(0, numberBytes);
  throw new MirrorFault("the secondary's next run is malformed");
}
