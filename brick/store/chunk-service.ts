import { assert } from "../assert.ts";
import {
  asksForCheck,
  type ChunkPut,
  chunkGetMessage,
  chunkHasMessage,
  chunkPutMessage,
  chunkSharedMessage,
  decodeChunkGet,
  decodeChunkHas,
  decodeChunkPut,
  encodeChunkGetReply,
  encodeChunkHasReply,
  encodeChunkPutReply,
  type GetResult,
  getReplyBytesMax,
  getStatus,
  type PutStatus,
  putStatus,
} from "../chunk/chunk-messages.ts";
import { isIntact } from "../chunk/fragment.ts";
import { chunkPutsMessage, decodeChunkPuts, encodeChunkPutsReply } from "../chunk/puts-messages.ts";
import {
  chunkSlicesMessage,
  decodeSliceRequest,
  encodeSliceReply,
  type SliceRequest,
  type SliceResult,
} from "../chunk/slice-messages.ts";
import { giveBack, isLent } from "../memory/lent-memory.ts";
import type { Calls } from "../rpc/calls.ts";
import type { BrickNumber } from "../sizes.ts";
import { servePassedPuts } from "./passed-puts.ts";
import type { ChunkRead } from "./reads/chunk-reads.ts";
import type { SliceRead } from "./reads/slice-reads.ts";
import type { Store } from "./store.ts";
import type { PutResult } from "./store-options.ts";

/**
 * Serves other bricks' requests for chunks, and those of this brick's own gateways (`self`). A
 * malformed message gets no answer: its sender is broken or runs another version, and its call
 * times out. A put's memory is released with the answer.
 */
export function serveChunks(calls: Calls, store: Store, self: BrickNumber): void {
  calls.serveData(chunkPutMessage, (from, received, reply) => {
    const put = decodeChunkPut(received.parts);
    const answer = (status: PutStatus) => {
      received.release?.();
      reply(encodeChunkPutReply(status));
    };
    if (put === null) answer(putStatus.bad);
    else putChecked(store, put, from === self, answer);
  });
  calls.serveData(chunkPutsMessage, (from, received, reply) => {
    const puts = decodeChunkPuts(received.parts);
    if (puts === null) return;
    putAll(store, puts, from === self, (statuses) => {
      received.release?.();
      reply(encodeChunkPutsReply(statuses));
    });
  });
  servePassedPuts(calls, (puts, done) => putAll(store, puts, false, done));
  calls.serve(chunkGetMessage, (_from, body, reply) => {
    const keys = decodeChunkGet(body);
    if (keys === null) return;
    if (asksForCheck(body)) {
      void store.chunks.read(keys[0]!).then((read) => {
        reply(encodeChunkGetReply(getResults([read])), () => giveBackRead(read));
      });
      return;
    }
    // Chunks are sent unverified. The caller verifies them, and has a bad one checked here.
    void store.chunks.readMany(keys).then(({ reads, giveBack }) => {
      reply(encodeChunkGetReply(getResults(reads)), giveBack, 1);
    });
  });
  calls.serve(chunkSlicesMessage, (_from, body, reply) => {
    const wishes = decodeSliceRequest(body);
    if (wishes === null) return;
    const reads = wishes.map((wish) => store.chunks.slices.read(wish.key, wish));
    whenAll(reads, (read) => {
      const results = read.map((slices, at) => sliceResult(slices, wishes[at]!));
      reply(encodeSliceReply(results), undefined, 1);
    });
  });
  calls.serve(chunkHasMessage, (_from, body, reply) => {
    const keys = decodeChunkHas(body);
    if (keys === null) return;
    const answer = () => reply(encodeChunkHasReply(keys.map((key) => store.chunks.has(key))));
    const loading = store.chunks.load(keys);
    if (loading === null) answer();
    else void loading.then(answer);
  });
  calls.serve(chunkSharedMessage, (_from, body, reply) => {
    const keys = decodeChunkHas(body);
    if (keys === null) return;
    void store.chunks.areShared(keys).then((areShared) => reply(encodeChunkHasReply(areShared)));
  });
}

/** Calls `done` when the last chunk has been stored or refused. */
function putAll(
  store: Store,
  puts: readonly ChunkPut[],
  isOwn: boolean,
  done: (statuses: PutStatus[]) => void,
): void {
  store.chunks.loadNow(puts.map(({ key }) => key));
  const statuses: PutStatus[] = [];
  let waiting = puts.length;
  for (const [at, put] of puts.entries()) {
    putChecked(store, put, isOwn, (status) => {
      assert(statuses[at] === undefined, "a put is answered once");
      statuses[at] = status;
      waiting -= 1;
      if (waiting === 0) done(statuses);
    });
  }
}

/**
 * Verifies the chunk before storing it, so that bytes damaged in transit are never stored. Chunks
 * from this brick's own gateway did not cross the network and are not verified.
 */
function putChecked(
  store: Store,
  put: ChunkPut,
  isOwn: boolean,
  done: (status: PutStatus) => void,
): void {
  if (!isOwn && !isIntact(put.key, put.data, store.chunks.slices)) {
    done(putStatus.bad);
    return;
  }
  store.protection.advanceTo(put.gcEpoch);
  const answer = (result: PutResult) => done(statusOfPut(result));
  store.chunks.put(put.key, put.data, put.origin, answer, put);
}

/** Releases a read's buffer to the pool. Chunks not yet in the log are not in pooled memory. */
function giveBackRead(read: ChunkRead): void {
  if (read.ok && isLent(read.bytes)) giveBack(read.bytes);
}

/** Like Promise.all, but calls `action` synchronously if no value is a promise. */
function whenAll<T extends object>(
  values: readonly (T | Promise<T>)[],
  action: (all: readonly T[]) => void,
): void {
  const isHere = (value: T | Promise<T>): value is T => !(value instanceof Promise);
  if (values.every(isHere)) action(values);
  else void Promise.all(values).then(action);
}

function sliceResult(read: SliceRead, { withOutboard }: SliceRequest): SliceResult {
  if (!read.ok) return { status: getStatus[read.fault.code] };
  const { outboard, bytes } = read;
  return { status: getStatus.found, outboard: withOutboard ? outboard : null, bytes };
}

export function statusOfPut(result: PutResult): PutStatus {
  if (result.ok) return result.deduplicated ? putStatus.deduplicated : putStatus.stored;
  const statuses = {
    no_space: putStatus.noSpace,
    bad_size: putStatus.bad,
    busy: putStatus.busy,
  } as const;
  return statuses[result.fault.code];
}

/** Returns as many chunks as fit into one reply; the caller requests the rest again. */
export function getResults(reads: readonly ChunkRead[]): GetResult[] {
  let bytesLeft = getReplyBytesMax;
  return reads.map((read) => {
    if (!read.ok) return { status: getStatus[read.fault.code] };
    bytesLeft -= read.bytes.length;
    if (bytesLeft < 0) return { status: getStatus.omitted };
    return { status: getStatus.found, bytes: read.bytes };
  });
}
