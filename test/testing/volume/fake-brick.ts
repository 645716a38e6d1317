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
  /** Each chunk's hash tree (outboard), computed when the chunk was stored. */
  readonly outboards = new Map<string, Buffer>();
  receive: (from: BrickNumber, message: Message) => void = () => {};

  constructor(number: BrickNumber, platformOf: (brick: FakeBrick) => Platform) {
    this.number = number;
    this.platform = platformOf(this);
    this.calls = new Calls(this.platform);
    this.#serve();
  }

  read(key: Buffer, first: number, count: number): SliceRead | Promise<SliceRead> {
    const read = this.#slicesOf(key, first, count);
    if (this.atHand) {
      this.ownReads += 1;
      return read;
    }
    this.sliceGets += 1;
    return new Promise((resolve) => this.platform.clock.after(this.ownReadMs, () => resolve(read)));
  }

  loadNow(): void {}

  expect(): void {}

  #slicesOf(key: Buffer, first: number, count: number): SliceRead {
    const name = key.toString("hex");
    const bytes = this.chunks.get(name);
    if (bytes === undefined || !isSliced(bytes.length)) {
      return { ok: false, fault: { code: "absent" } };
    }
    const outboard = this.outboards.get(name) ?? outboardOf(bytes);
    const part = bytes.subarray(first * hashSliceBytes, (first + count) * hashSliceBytes);
    return { ok: true, outboard, bytes: part };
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
      const results = decodeSliceRequest(body)!.map(({ key, first, count, withOutboard }) => {
        const bytes = this.chunks.get(key.toString("hex"));
        const place = bytes && slicesInFragment(key, bytes.length, first, count);
        if (place) {
          const part = bytes.subarray(place.fromBytes, place.fromBytes + count * hashSliceBytes);
          const outboard = withOutboard ? bytes.subarray(-place.tailBytes) : null;
          return { status: getStatus.found, outboard, bytes: part };
        }
        if (bytes === undefined || !isSliced(bytes.length)) return { status: getStatus.absent };
        const part = bytes.subarray(first * hashSliceBytes, (first + count) * hashSliceBytes);
        const outboard = withOutboard ? outboardOf(bytes) : null;
        return { status: getStatus.found, outboard, bytes: part };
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
    if (isSliced(bytes.length)) this.outboards.set(name, outboardOf(bytes));
    return putStatus.stored;
  }
}
