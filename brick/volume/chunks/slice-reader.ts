import { belongsTo, type ChunkSpan, provenSpan, unitBytesOf } from "../../chunk/block-checks.ts";
import { type ChunkCache, outboardPart } from "../../chunk/chunk-cache.ts";
import { type GetStatus, getStatus } from "../../chunk/chunk-messages.ts";
import { isIntact } from "../../chunk/fragment.ts";
import { newChunkKey, type OutboardKeeper } from "../../chunk/key.ts";
import {
  chunkSlicesMessage,
  decodeSliceReply,
  encodeSliceRequest,
  type SliceResult,
  slicesWishedMax,
} from "../../chunk/slice-messages.ts";
import { stage } from "../../metrics/stage-times.ts";
import type { TimerHandle } from "../../platform/platform.ts";
import type { CallReply } from "../../rpc/calls.ts";
import { hasFeature } from "../../rpc/feature-level.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { SliceRead } from "../../store/reads/slice-reads.ts";
import { ByBrick } from "./by-brick.ts";
import type { ChunkContext } from "./chunk-context.ts";
import { sourceOf } from "./holder-choice.ts";
import type { SlicesWanted } from "./slice-plan.ts";

const sweepEveryMs = 10;

/** Why a holder's answer was of no use: it lacks the chunk, or its bytes failed verification. */
type SliceFault = "absent" | "wrong";

interface Wish extends SlicesWanted {
  /** Gets null if the slices could not be fetched, so that the caller reads the whole chunk. */
  readonly done: (bytes: Buffer | null, fault?: SliceFault) => void;
  /** The chunk's cached outboard, or null to fetch it with the slices. */
  readonly outboard: Buffer | null;
}

/** This brick's own chunks, which need no message. The caller must verify the data. */
export interface OwnChunks extends OutboardKeeper {
  /** Reads part of a chunk with its verified outboard; synchronously if they are cached. */
  read(key: Buffer, span: ChunkSpan): SliceRead | Promise<SliceRead>;
  /** Reads a whole chunk, or returns null if that would have to wait for the disk. */
  readWholeNow(key: Buffer): Buffer | null;
  /** Looks up together the chunks that `readWholeNow` is about to read. */
  loadNow(keys: readonly Buffer[]): void;
}

interface Frame {
  readonly brick: BrickNumber;
  readonly wishes: readonly Pick<Wish, "done">[];
  readonly sinceMs: number;
  readonly leaveQueue: (nowMs: number) => void;
}

/**
 * Fetches parts of chunks from one holder and verifies them by the chunk's key. It tries only once:
 * if the holder is slow, lacks the chunk or sends something else, the caller turns to ChunkReader.
 */
export class SliceReader {
  readonly #context: ChunkContext;
  readonly #cache: ChunkCache;
  readonly #own: OwnChunks;
  #frames: Frame[] = [];
  /** Slice requests queued per brick until `flush` sends them. */
  readonly #outgoing = new ByBrick<Wish>();
  #sweep: TimerHandle | null = null;

  constructor(context: ChunkContext, cache: ChunkCache, own: OwnChunks) {
    this.#context = context;
    this.#cache = cache;
    this.#own = own;
  }

  /** Whether every holder understands a request for blocks. */
  get readsBlocks(): boolean {
    return hasFeature(this.#context.state(), "blockChecks");
  }

  /** Calls `done` synchronously if the slices can be read locally or `brick` is null. */
  fetch(wanted: SlicesWanted, brick: BrickNumber | null, done: Wish["done"]): void {
    if (brick === null) {
      done(null);
      return;
    }
    // The store cannot verify a fragment's outboard, so an own fragment is fetched like any other.
    if (brick === this.#context.self && wanted.fragment === undefined) {
      this.#fetchOwn(wanted, done);
      return;
    }
    const { key, chunkBytes, first, count, inBlocks, fragment } = wanted;
    // Each holder may have another kind of outboard, so blocks always come with theirs.
    const outboard = inBlocks ? null : (this.#cache.get(key, outboardPart) ?? null);
    const wish = { key, chunkBytes, first, count, inBlocks, fragment, done, outboard };
    this.#outgoing.add(brick, wish);
  }

  #fetchOwn(wanted: SlicesWanted, done: Wish["done"]): void {
    const read = this.#own.read(wanted.key, wanted);
    const end = (slices: SliceRead) => {
      const proven = this.#verifiedOwn(slices, wanted);
      done(proven, faultOf(getStatus[slices.ok ? "found" : slices.fault.code], proven));
    };
    if (!(read instanceof Promise)) {
      end(read);
      return;
    }
    const frame = this.#beginFrame(this.#context.self, [{ done }], bytesOf(wanted));
    void read.then((slices) => {
      if (this.#endFrame(frame, true)) end(slices);
    });
  }

  #verifiedOwn(read: SliceRead, wanted: SlicesWanted): Buffer | null {
    if (!read.ok) return null;
    const { stages } = this.#context.stats;
    const sinceMs = stages.since(stage.readVerify);
    const proven = provenSpan(read.outboard, wanted, wanted.chunkBytes, read.bytes);
    stages.took(stage.readVerify, sinceMs);
    return proven;
  }

  isOwn(holders: readonly BrickNumber[]): boolean {
    return holders.includes(this.#context.self);
  }

  /** The key of a new chunk that this brick will store. */
  keyOfOwn(data: readonly Buffer[]): Buffer {
    return newChunkKey(data, this.#own);
  }

  /** Call before `ownWhole` reads several chunks. */
  loadOwn(keys: readonly Buffer[]): void {
    this.#own.loadNow(keys);
  }

  /** Reads and verifies a whole local chunk synchronously. On null, use the `ChunkReader`. */
  ownWhole(key: Buffer): Buffer | null {
    const bytes = this.#own.readWholeNow(key);
    if (bytes === null) return null;
    const { stages } = this.#context.stats;
    const sinceMs = stages.since(stage.readVerify);
    const isGood = isIntact(key, bytes);
    stages.took(stage.readVerify, sinceMs);
    return isGood ? bytes : null;
  }

  flush(): void {
    if (this.#outgoing.isEmpty) return;
    for (const { brick, items } of this.#outgoing.takeAll()) {
      for (let at = 0; at < items.length; at += slicesWishedMax) {
        this.#send(brick, items.slice(at, at + slicesWishedMax));
      }
    }
  }

  #send(brick: BrickNumber, wishes: readonly Wish[]): void {
    const { calls, options } = this.#context;
    const bytes = wishes.reduce((sum, wish) => sum + bytesOf(wish), 0);
    const frame = this.#beginFrame(brick, wishes, bytes);
    const body = encodeSliceRequest(
      wishes.map((wish) => {
        const { key, first } = wish.fragment ?? wish;
        const { count, inBlocks, outboard } = wish;
        return { key, first, count, inBlocks, withOutboard: outboard === null };
      }),
    );
    calls.call(brick, chunkSlicesMessage, body, options.chunkTimeoutMs, (reply) => {
      if (this.#endFrame(frame, reply.ok)) this.#handleReply(wishes, reply);
    });
  }

  #beginFrame(brick: BrickNumber, wishes: Frame["wishes"], bytes: number): Frame {
    const { health, platform } = this.#context;
    const sinceMs = platform.clock.nowMs();
    const leaveQueue = health.reads.begin(sourceOf(this.#context, brick), bytes, sinceMs);
    const frame: Frame = { brick, wishes, sinceMs, leaveQueue };
    this.#frames.push(frame);
    this.#startSweep();
    return frame;
  }

  /** Returns false if the frame took so long that its callers have turned elsewhere. */
  #endFrame(frame: Frame, isAnswered: boolean): boolean {
    const { health, platform, stats } = this.#context;
    const nowMs = platform.clock.nowMs();
    frame.leaveQueue(nowMs);
    if (isAnswered) health.answered(frame.brick, nowMs - frame.sinceMs);
    else health.timedOut(frame.brick, nowMs);
    const at = this.#frames.indexOf(frame);
    if (at < 0) return false;
    this.#frames.splice(at, 1);
    stats.stages.took(stage.readFetch, stats.stages.sample(stage.readFetch, frame.sinceMs));
    return true;
  }

  #handleReply(wishes: readonly Wish[], reply: CallReply): void {
    const { stages } = this.#context.stats;
    const results = reply.ok ? decodeSliceReply(reply.body) : null;
    const fits = results?.length === wishes.length;
    for (const [index, wish] of wishes.entries()) {
      const sinceMs = stages.since(stage.readVerify);
      const proven = fits ? this.#verified(wish, results[index]!) : null;
      stages.took(stage.readVerify, sinceMs);
      wish.done(proven, fits ? faultOf(results[index]!.status, proven) : undefined);
    }
  }

  /** The slices, if they match the chunk's key. */
  #verified(wish: Wish, result: SliceResult): Buffer | null {
    if (result.status !== getStatus.found) return null;
    let { outboard } = wish;
    if (outboard === null) {
      if (result.outboard === null || !belongsTo(result.outboard, wish.key)) return null;
      outboard = result.outboard;
      if (!wish.inBlocks) this.#cache.put(wish.key, outboard, outboardPart);
    }
    return provenSpan(outboard, wish, wish.chunkBytes, result.bytes);
  }

  #startSweep(): void {
    this.#sweep ??= this.#context.platform.clock.after(sweepEveryMs, () => {
      this.#sweep = null;
      const { health, platform, stats } = this.#context;
      const nowMs = platform.clock.nowMs();
      const isSlow = ({ brick, sinceMs }: Frame) => nowMs - sinceMs >= health.hedgeAfterMs(brick);
      const slow = this.#frames.filter(isSlow);
      this.#frames = this.#frames.filter((frame) => !isSlow(frame));
      for (const frame of slow) {
        stats.readHedges += frame.wishes.length;
        for (const wish of frame.wishes) wish.done(null);
      }
      if (this.#frames.length > 0) this.#startSweep();
    });
  }
}

function bytesOf(span: ChunkSpan): number {
  return span.count * unitBytesOf(span);
}

function faultOf(status: GetStatus, proven: Buffer | null): SliceFault | undefined {
  if (status === getStatus.absent) return "absent";
  return status === getStatus.found && proven === null ? "wrong" : undefined;
}
