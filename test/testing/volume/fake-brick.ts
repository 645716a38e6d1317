import { blockChecksOf, type ChunkSpan, provableRange } from "../../../brick/chunk/block-checks.ts";
import {
  asksForCheck,
  type ChunkPut,
  chunkGetMessage,
  chunkPutMessage,
  decodeChunkGet,
  decodeChunkPut,
  encodeChunkGetReply,
  encodeChunkHasReply,
  encodeChunkPutReply,
  getStatus,
  type PutStatus,
  putStatus,
} from "../../../brick/chunk/chunk-messages.ts";
import { isIntact, slicesInFragment } from "../../../brick/chunk/fragment.ts";
import { chunkMarkMessage, decodeChunkMark } from "../../../brick/chunk/mark-messages.ts";
import { hashSliceBytes, isSliced, outboardOf } from "../../../brick/chunk/outboard.ts";
import {
  chunkPutsMessage,
  decodeChunkPuts,
  encodeChunkPutsReply,
} from "../../../brick/chunk/puts-messages.ts";
import {
  chunkSlicesMessage,
  decodeSliceRequest,
  encodeSliceReply,
} from "../../../brick/chunk/slice-messages.ts";
import type { Message, Platform } from "../../../brick/platform/platform.ts";
import { Calls } from "../../../brick/rpc/calls.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { servePassedPuts } from "../../../brick/store/passed-puts.ts";
import type { SliceRead } from "../../../brick/store/reads/slice-reads.ts";

/** For tests: a brick that keeps chunks in memory. */
export class FakeBrick {
  readonly number: BrickNumber;
  alive = true;
  frozen = false;
  full = false;
  readonly chunks = new Map<string, Buffer>();
  readonly platform: Platform;
  readonly calls: Calls;
  puts = 0;
  gets = 0;
  sliceGets = 0;
  /** Enables synchronous local reads. Cached hash trees stay valid even if a chunk is damaged. */
  atHand = false;
  ownReads = 0;
  checkedGets = 0;
  /** Whether gets are refused, as when too many reads are waiting. */
  isOverloaded = false;
  /** How long a local read of slices takes if it is not synchronous. */
  ownReadMs = 0;
  /** Whether blocks are served by slice hashes, as for a chunk stored at feature level 1. */
  lacksBlockChecks = false;
  /** Each chunk as it was stored. Its outboard is made of that, whatever has damaged it since. */
  readonly #stored = new Map<string, Buffer>();
  /** Can replace the outboard that another brick gets with a part of a chunk. */
  servedOutboard = (outboard: Buffer) => outboard;
  receive: (from: BrickNumber, message: Message) => void = () => {};

  constructor(number: BrickNumber, platformOf: (brick: FakeBrick) => Platform) {
    this.number = number;
    this.platform = platformOf(this);
    this.calls = new Calls(this.platform);
    this.#serve();
  }

  read(key: Buffer, span: ChunkSpan): SliceRead | Promise<SliceRead> {
    const read = this.#slicesOf(key, span);
    if (this.atHand) {
      this.ownReads += 1;
      return read;
    }
    this.sliceGets += 1;
    return new Promise((resolve) => this.platform.clock.after(this.ownReadMs, () => resolve(read)));
  }

  loadNow(): void {}

  expect(): void {}

  #slicesOf(key: Buffer, span: ChunkSpan): SliceRead {
    const name = key.toString("hex");
    const bytes = this.chunks.get(name);
    if (bytes === undefined || !isSliced(bytes.length)) {
      return { ok: false, fault: { code: "absent" } };
    }
    const stored = this.#stored.get(name) ?? bytes;
    const hasChecks = span.inBlocks && !this.lacksBlockChecks;
    const outboard = hasChecks ? blockChecksOf(key, stored) : outboardOf(stored);
    const { fromBytes, lengthBytes } = provableRange(outboard, span, bytes.length);
    return { ok: true, outboard, bytes: bytes.subarray(fromBytes, fromBytes + lengthBytes) };
  }

  readWholeNow(key: Buffer): Buffer | null {
    const bytes = this.chunks.get(key.toString("hex"));
    if (!this.atHand || bytes === undefined) return null;
    this.ownReads += 1;
    return Buffer.from(bytes);
  }

  #serve(): void {
    const { calls } = this;
    calls.serveData(chunkPutMessage, (_from, { parts }, reply) => {
      this.puts += 1;
      reply(encodeChunkPutReply(this.#put(decodeChunkPut(parts)!)));
    });
    calls.serveData(chunkPutsMessage, (_from, { parts }, reply) => {
      this.puts += 1;
      reply(encodeChunkPutsReply(decodeChunkPuts(parts)!.map((put) => this.#put(put))));
    });
    servePassedPuts(calls, (puts, done) => {
      this.puts += 1;
      done(puts.map((put) => this.#put(put)));
    });
    calls.serve(chunkGetMessage, (_from, body, reply) => {
      this.gets += 1;
      const results = decodeChunkGet(body)!.map((key) => {
        const bytes = this.chunks.get(key.toString("hex"));
        if (bytes === undefined) return { status: getStatus.absent };
        return this.isOverloaded ? { status: getStatus.io } : { status: getStatus.found, bytes };
      });
      if (asksForCheck(body)) this.checkedGets += 1;
      reply(encodeChunkGetReply(results));
    });
    calls.serve(chunkSlicesMessage, (_from, body, reply) => {
      this.sliceGets += 1;
      const results = decodeSliceRequest(body)!.map((wish) => {
        const { key, first, count, withOutboard } = wish;
        const bytes = this.chunks.get(key.toString("hex"));
        const place = bytes && slicesInFragment(key, bytes.length, first, count);
        if (place) {
          const part = bytes.subarray(place.fromBytes, place.fromBytes + count * hashSliceBytes);
          const outboard = withOutboard ? bytes.subarray(-place.tailBytes) : null;
          return { status: getStatus.found, outboard, bytes: part };
        }
        const read = this.#slicesOf(key, wish);
        if (!read.ok) return { status: getStatus.absent };
        const outboard = withOutboard ? this.servedOutboard(read.outboard) : null;
        return { status: getStatus.found, outboard, bytes: read.bytes };
      });
      reply(encodeSliceReply(results));
    });
    calls.serve(chunkMarkMessage, (_from, body, reply) => {
      const { chunks } = decodeChunkMark(body)!;
      reply(encodeChunkHasReply(chunks.map(({ key }) => this.chunks.has(key.toString("hex")))));
    });
  }

  #put({ key, data }: ChunkPut): PutStatus {
    const bytes = Buffer.concat(data);
    if (!isIntact(key, bytes)) return putStatus.bad;
    const name = key.toString("hex");
    if (this.chunks.has(name)) return putStatus.deduplicated;
    if (this.full) return putStatus.noSpace;
    this.chunks.set(name, bytes);
    this.#stored.set(name, Buffer.from(bytes));
    return putStatus.stored;
  }
}
