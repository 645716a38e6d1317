import { assert } from "../assert.ts";
import { type ChunkOrigin, chunkBytesMax, chunkBytesMin, type PutPurpose } from "../chunk/key.ts";
import type { ChunkMarks } from "../chunk/mark-messages.ts";
import { noOwner, type Owner, ownerAfterClaim } from "../chunk/owner.ts";
import { type RecordChunk, recordType } from "../log/batch-format.ts";
import type { Log, LogRecord, RecordLocation } from "../log/log.ts";
import type { Segments } from "../log/segments.ts";
import { totalBytes } from "../memory/parts.ts";
import type { Clock } from "../platform/platform.ts";
import type { Trace } from "../platform/traces.ts";
import { type ChunkIndex, keyName } from "./index/chunk-index.ts";
import { type ChunkEntry, chunkEntry } from "./index/store-keys.ts";
import { PendingChunks } from "./pending-chunks.ts";
import type { ChunkRead, ChunkReads, ChunksRead } from "./reads/chunk-reads.ts";
import type { SliceReads } from "./reads/slice-reads.ts";
import type { SlotWriter } from "./slots/slot-writer.ts";
import type { SpaceGauge } from "./space/space-gauge.ts";
import type { Throttle } from "./space/throttle.ts";
import type { StoreCounters } from "./store-counters.ts";
import type { PutDone, PutResult } from "./store-options.ts";
import type { Marks } from "./upkeep/marks.ts";
import type { Protection } from "./upkeep/protection.ts";

interface ChunkStoreDeps {
  readonly clock: Clock;
  readonly trace: Trace;
  readonly log: Log;
  readonly writer: SlotWriter;
  /** Puts are refused while more bytes than this wait for the log. */
  readonly logQueueBytesMax: number;
  readonly segments: Segments;
  readonly gauge: SpaceGauge;
  readonly throttle: Throttle;
  readonly index: ChunkIndex;
  readonly reads: ChunkReads;
  readonly slices: SliceReads;
  readonly protection: Protection;
  readonly marks: Marks;
  readonly counters: StoreCounters;
}

const traceThrottleEveryMs = 2000;
const deduplicated: PutResult = { ok: true, deduplicated: true };

interface PutOptions {
  readonly owner: Owner;
  readonly purpose: PutPurpose;
  /** True if no host waits for this chunk. */
  readonly isBackground: boolean;
}

/** A chunk on its way into the log. */
interface Put extends PutOptions {
  readonly name: string;
  readonly chunk: RecordChunk;
  readonly parts: readonly Buffer[];
  readonly done: PutDone;
}

/** The chunks of one brick: stores, finds and reads them by their keys. */
export class ChunkStore {
  /** Reads parts of chunks. Chunks that are not durable yet can only be read whole. */
  readonly slices: SliceReads;
  readonly #deps: ChunkStoreDeps;
  readonly #pending = new PendingChunks();
  #answers: (() => void)[] = [];
  /** Bytes of the puts that wait for the index. */
  #loadingBytes = 0;
  #throttleTracedMs = Number.NEGATIVE_INFINITY;

  constructor(deps: ChunkStoreDeps) {
    this.slices = deps.slices;
    this.#deps = deps;
  }

  /**
   * Stores a chunk, whose key the caller has computed or verified. `done` is always called
   * asynchronously, and the caller may then reuse the bytes. Puts are throttled when space is low.
   */
  put(
    key: Buffer,
    data: Buffer | readonly Buffer[],
    origin: ChunkOrigin,
    done: PutDone,
    { isBackground = false, purpose = "new", owner = noOwner }: Partial<PutOptions> = {},
  ): void {
    const { segments, index, logQueueBytesMax, counters } = this.#deps;
    counters.puts += 1;
    const parts = Buffer.isBuffer(data) ? [data] : data;
    const lengthBytes = totalBytes(parts);
    const bytesMax = Math.min(chunkBytesMax, segments.bodyBytesMax);
    if (lengthBytes < chunkBytesMin || lengthBytes > bytesMax) {
      this.#answer(done, { ok: false, fault: { code: "bad_size", lengthBytes } });
      return;
    }
    const chunk: RecordChunk = { key, offsetBytes: 0, lengthBytes, origin };
    const put: Put = { name: keyName(key), chunk, parts, owner, purpose, isBackground, done };
    const loading = index.findNow(key, put.name) === undefined ? index.load([key]) : null;
    if (loading === null) this.#admit(put);
    else if (this.#loadingBytes > logQueueBytesMax) this.#answer(done, this.#refusal(purpose));
    else {
      this.#loadingBytes += lengthBytes;
      void loading.then(() => {
        this.#loadingBytes -= lengthBytes;
        this.#admit(put);
      });
    }
  }

  #admit(put: Put): void {
    if (this.#answerUnwritten(put)) return;
    const { throttle } = this.#deps;
    const { purpose, done } = put;
    const { lengthBytes } = put.chunk;
    const isUpkeep = purpose === "upkeep";
    if (throttle.admitNow(lengthBytes, isUpkeep)) this.#write(put);
    else {
      this.#traceThrottle(isUpkeep);
      throttle.wait(lengthBytes, isUpkeep, (isAdmitted) => {
        if (!isAdmitted) this.#answer(done, this.#refusal(purpose));
        else if (!this.#answerUnwritten(put)) this.#write(put);
      });
    }
  }

  #traceThrottle(isUpkeep: boolean): void {
    const { clock, gauge, trace } = this.#deps;
    if (clock.nowMs() - this.#throttleTracedMs < traceThrottleEveryMs) return;
    this.#throttleTracedMs = clock.nowMs();
    trace("space.throttled", {
      writer: isUpkeep ? "upkeep" : "hosts",
      bytesPerSecond: gauge.bytesPerSecond(isUpkeep),
      headroomBytes: gauge.headroomBytes(),
      freeLogBytes: gauge.unwrittenBytes(),
      garbageBytes: gauge.garbage().deadBytes,
    });
  }

  /** Answers a put that is a duplicate or must be refused. False if it needs to be written. */
  #answerUnwritten({ name, chunk, owner, purpose, done }: Put): boolean {
    const { log, writer, logQueueBytesMax, gauge, index, protection } = this.#deps;
    if (this.#pending.has(name)) {
      this.#pending.join(name, (isThere) => {
        done(isThere && this.protect(chunk.key, owner) ? deduplicated : this.#refusal(purpose));
      });
      this.#countDedup(chunk.lengthBytes);
      return true;
    }
    const known = index.find(chunk.key, name);
    if (known !== null && !known.damaged) {
      protection.protect(chunk.key, owner, known);
      this.#countDedup(chunk.lengthBytes);
      this.#answer(done, deduplicated);
      return true;
    }
    if (!gauge.refuses(purpose) && log.queuedBytes + writer.queuedBytes <= logQueueBytesMax)
      return false;
    this.#answer(done, this.#refusal(purpose));
    return true;
  }

  #write({ chunk, parts, owner, purpose, isBackground, done }: Put): void {
    const { lengthBytes } = chunk;
    const record = { type: recordType.chunk, parts, bodyBytes: lengthBytes, chunk, owner } as const;
    const priority = { isBackground, isUpkeep: purpose === "upkeep" };
    this.appendRecord({ ...record, claim: "ordinary", stream: 0, ...priority }, (location) => {
      if (location !== null) this.slices.noteStored(chunk.key, location);
      done(location === null ? this.#refusal(purpose) : { ok: true, deduplicated: false });
    });
  }

  /** The fault for a refused put: `busy` if reclaiming garbage will make space, else `no_space`. */
  #refusal(purpose: PutPurpose): PutResult {
    const isFull = this.#deps.gauge.refuses(purpose);
    const busy = this.#deps.throttle.isThrottling ? "throttled for space" : "its log is behind";
    this.#deps.trace("chunk.refused", { purpose, why: isFull ? "full" : busy });
    return { ok: false, fault: { code: isFull ? "no_space" : "busy" } };
  }

  /**
   * Appends a record to the log. A chunk inside it can be read at once, and is indexed as soon as
   * the record is durable.
   */
  appendRecord(record: Omit<LogRecord, "done"> & { owner: Owner }, done: LogRecord["done"]): void {
    const { type, parts, bodyBytes, chunk, owner, claim, stream, isBackground = false } = record;
    const name = chunk === null ? "" : keyName(chunk.key);
    const isNew = chunk !== null && !this.#pending.has(name);
    const pending = isNew ? this.#pending.add(name, parts, chunk) : null;
    this.#deps.writer.append({
      type,
      parts,
      bodyBytes,
      chunk,
      claim,
      stream,
      isBackground,
      isUpkeep: record.isUpkeep ?? false,
      done: (location) => {
        if (chunk !== null && location !== null) this.#indexChunk(name, chunk, owner, location);
        done(location);
        if (pending !== null) this.#pending.settle(pending, location !== null);
      },
    });
  }

  /** Makes `has` and `protect` cheap for these keys; see `ChunkIndex.load`. */
  load(keys: readonly Buffer[]): Promise<void> | null {
    return this.#deps.index.load(keys);
  }

  /** Call before several puts; see `ChunkIndex.loadNow`. */
  loadNow(keys: readonly Buffer[]): void {
    this.#deps.index.loadNow(keys);
  }

  /** Whether the chunk is durable, indexed and not known to be damaged. */
  has(key: Buffer): boolean {
    const entry = this.#deps.index.find(key);
    return entry !== null && !entry.damaged;
  }

  /** Where the index has the chunk, so that the simulator can look at its bytes. */
  locate(key: Buffer): ChunkEntry | null {
    return this.#deps.index.find(key);
  }

  /** The chunk's only owner, or `noOwner` if it is shared or absent. */
  ownerOf(key: Buffer): Owner {
    return this.#deps.index.find(key)?.owner ?? noOwner;
  }

  /** Like `has`; an existing chunk is also protected from garbage collection, as if stored now. */
  protect(key: Buffer, owner: Owner): boolean {
    return this.#deps.protection.protect(key, owner, this.#deps.index.find(key));
  }

  /**
   * Like `protect`, but answers false if the chunk's entry is not in memory. The caller then logs
   * the chunk. If it proves to be a duplicate, the first copy is kept and protected.
   */
  protectIfCached(key: Buffer, owner: Owner): boolean {
    return this.#deps.protection.protect(key, owner, this.#deps.index.findOrExpect(key) ?? null);
  }

  /** Like `protect`, for a batch of keys that garbage collection has marked as live. */
  protectMany({ gcEpoch, source, chunks }: ChunkMarks): Promise<boolean[]> {
    const { protection, marks } = this.#deps;
    if (source === "walk") return marks.take(gcEpoch, chunks);
    if (source === "recheck") return marks.recheck(gcEpoch, chunks);
    protection.advanceTo(gcEpoch);
    return protection.protectMany(chunks);
  }

  /** For each chunk, whether several grains have referenced it recently; see Protection. */
  async areShared(keys: readonly Buffer[]): Promise<boolean[]> {
    const { index } = this.#deps;
    const areShared: boolean[] = [];
    await index.findMany(keys, (at, entry) => {
      areShared[at] = entry?.owner === noOwner;
    });
    return areShared;
  }

  /** Reads and verifies a chunk. The caller owns the returned buffer. */
  read(key: Buffer): Promise<ChunkRead> {
    return this.load([key])?.then(() => this.#readLoaded(key)) ?? this.#readLoaded(key);
  }

  #readLoaded(key: Buffer): Promise<ChunkRead> {
    const bytes = this.#pending.read(keyName(key));
    if (bytes !== null) return Promise.resolve({ ok: true, bytes });
    const entry = this.#deps.index.find(key);
    if (entry === null) return Promise.resolve({ ok: false, fault: { code: "absent" } });
    return this.#deps.reads.read(key, entry);
  }

  /** Reads chunks without verifying them. The caller must, and retries a bad one with `read`. */
  readMany(keys: readonly Buffer[]): Promise<ChunksRead> {
    return this.load(keys)?.then(() => this.#readManyLoaded(keys)) ?? this.#readManyLoaded(keys);
  }

  #readManyLoaded(keys: readonly Buffer[]): Promise<ChunksRead> {
    const entries = keys.map((key) => {
      const name = keyName(key);
      return this.#pending.has(name) ? null : this.#deps.index.find(key, name);
    });
    return this.#deps.reads.readTogether(keys, entries, (at) => this.read(keys[at]!));
  }

  /** Called for each chunk that a read or the scrub finds damaged. */
  set onDamaged(action: (key: Buffer) => void) {
    this.#deps.reads.onDamaged = action;
  }

  /** Rereads a chunk that is marked damaged, and clears the mark if it is intact. */
  recheck(key: Buffer): Promise<boolean> {
    return this.#deps.reads.recheck(key);
  }

  /** Removes a chunk from the index. Its space is free only after a checkpoint. */
  drop(key: Buffer): void {
    const entry = this.#deps.index.find(key);
    if (entry !== null) this.#deps.index.remove(keyName(key), entry);
  }

  #indexChunk(name: string, chunk: RecordChunk, owner: Owner, location: RecordLocation): void {
    const { index, protection, counters } = this.#deps;
    const known = index.find(chunk.key, name);
    // A small chunk inside a map record may be stored already. Keep the first copy.
    if (known !== null && !known.damaged) {
      protection.protect(chunk.key, owner, known);
      return;
    }
    assert(
      chunk.offsetBytes + chunk.lengthBytes <= location.lengthBytes,
      "a chunk exceeds its record",
    );
    const entry = chunkEntry(chunk, location);
    entry.gcEpoch = protection.entryEpoch;
    // The references of a damaged copy now rely on this one.
    entry.owner = known === null ? owner : ownerAfterClaim(known.owner, owner);
    index.set(name, entry, known);
    counters.chunkBytesWritten += chunk.lengthBytes;
  }

  #countDedup(lengthBytes: number): void {
    this.#deps.counters.dedupHits += 1;
    this.#deps.counters.dedupBytes += lengthBytes;
  }

  /** Defers an answer that needs no flush, so that `done` never runs inside `put`. */
  #answer(done: PutDone, result: PutResult): void {
    this.#answers.push(() => done(result));
    if (this.#answers.length > 1) return;
    this.#deps.clock.soon(() => {
      const answers = this.#answers;
      this.#answers = [];
      for (const answer of answers) answer();
    });
  }
}
