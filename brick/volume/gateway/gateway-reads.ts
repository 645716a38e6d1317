import { grainsPerShardRun, shardOf } from "../../cluster/cluster-state.ts";
import type { MapLookupReply } from "../../map/messages/map-messages.ts";
import type { Extent } from "../../map/table/grain.ts";
import { LentMemory, lentBytesMin } from "../../memory/lent-memory.ts";
import { pooledIn } from "../../memory/pooled-results.ts";
import { stage } from "../../metrics/stage-times.ts";
import { grainBytes, sectorBytes } from "../../sizes.ts";
import { lossName } from "../chunks/fetch-outcome.ts";
import type { VolumeFault, VolumeRead } from "../volume.ts";
import { awaitedBricksText, waitTexts } from "../wait-texts.ts";
import type { AttachedVolume } from "./attached-volume.ts";
import { type ChunkReceiver, ChunkSources } from "./chunk-sources.ts";
import type { CrossShardWrites } from "./cross-shard-writes.ts";
import { GatedOperation, passAnswerGates, passStartGates } from "./gates.ts";
import type { MapFill } from "./map-cache.ts";
import { type Origin, type Range, tooMany, unavailable } from "./operation.ts";
import type { HeldRange } from "./range-lock.ts";
import { ReadAhead } from "./read-ahead.ts";
import {
  assemble,
  beginBatch,
  beginRound,
  copyNeeded,
  overlapping,
  type Part,
  partsOf,
  type Reading,
  resultOf,
  shareFetch,
} from "./read-parts.ts";
import { hasGap, showsBackup } from "./restoring.ts";
import { Lookup } from "./shard-link.ts";
import { crossesGrains } from "./split.ts";

/** The delay before a read retries a chunk that it did not find. */
const retryEveryMs = 100;
/** How many recent read end offsets are kept to detect sequential streams. */
const streamsMax = 8;
const noExtents: readonly Extent[] = [];
const noParts: readonly Part[] = [];

interface Fill {
  readonly mapFill: MapFill;
  readonly parts: Part[];
  /** When the look-up was sent, if its latency is being sampled. */
  readonly sinceMs: number;
}

/** An asynchronous request. After `abandon`, its callback is never called. */
export interface Abandonable {
  abandon(): void;
}

interface ReadDeps {
  readonly attached: AttachedVolume;
  readonly crossShardWrites: CrossShardWrites;
  begin(read: ReadOperation): void;
}

class ReadOperation extends GatedOperation implements Reading {
  readonly offsetBytes: number;
  readonly lengthBytes: number;
  parts: readonly Part[] = noParts;
  readonly memories: LentMemory[] = [];
  readonly scattered: Part[] = [];
  missing = 0;
  sequential = false;
  readonly access = "read";
  readonly ranges: readonly Range[] = [this];
  readonly #deps: ReadDeps;
  readonly #resolve: (result: VolumeRead) => void;
  /** The range lock that a read of several grains holds until it is answered. */
  #held: HeldRange | null = null;
  /** The data, while they wait at the answer gates. */
  #result: VolumeRead | null = null;
  #hasPassedMirror = false;

  constructor(
    deps: ReadDeps,
    offsetBytes: number,
    lengthBytes: number,
    origin: Origin,
    resolve: (result: VolumeRead) => void,
  ) {
    super(deps.attached, deps.crossShardWrites, origin);
    this.#deps = deps;
    this.offsetBytes = offsetBytes;
    this.lengthBytes = lengthBytes;
    this.#resolve = resolve;
  }

  get kind(): "read" {
    return "read";
  }

  get #endBytes(): number {
    return this.offsetBytes + this.lengthBytes;
  }

  requestLocks(): boolean {
    const { ranges } = this.attached;
    const isWhole = crossesGrains(this.offsetBytes, this.lengthBytes);
    if (!isWhole && ranges.heldCount === 0) return true;
    const isFree = this.#lock(isWhole, () => this.lockGranted());
    if (isFree === false) this.locksMissing = 1;
    return isFree !== null;
  }

  /** Like `RangeLock.read`, but a read of several grains holds its lock until it is answered. */
  #lock(isWhole: boolean, granted: () => void): boolean | null {
    const { ranges } = this.attached;
    if (!isWhole) return ranges.read(this.offsetBytes, this.#endBytes, granted);
    this.#held = ranges.readWhole(this.offsetBytes, this.#endBytes, granted);
    return this.#held === null ? null : this.#held.blockers === 0;
  }

  begin(): void {
    this.#deps.begin(this);
  }

  protected workWait(): string {
    const { attached } = this;
    const part = this.parts.find(({ round, chunks }) => round === 0 || chunks.includes(undefined));
    if (part === undefined) return waitTexts.nothing;
    if (part.round > 0) {
      const holders = part.extents.flatMap((extent, at) => (part.chunks[at] ? [] : extent.holders));
      return `a chunk from ${awaitedBricksText(attached.state(), holders)}`;
    }
    if (!part.isRestored) return "its data to be restored from the backup";
    return attached.commands.shardWait(shardOf(attached.record, part.grain));
  }

  expire(): void {
    this.fail(unavailable("a holder or a shard did not answer in time"));
  }

  fail(fault: VolumeFault): void {
    this.answer({ ok: false, fault });
  }

  /** An error tells nothing of the data, so it passes no gate. */
  answer(result: VolumeRead): void {
    if (this.answered) return;
    this.#result = result;
    if (result.ok) passAnswerGates(this);
    else this.deliver();
  }

  awaitsMirror(): boolean {
    return this.attached.mirror?.isActive === true && !this.#hasPassedMirror;
  }

  /**
   * The read may have seen a later write that the other site lacks, and a host could act on that
   * data. So it waits for the writes that overlap it now, and for whatever their answers wait for.
   */
  waitForMirror(pass: () => void): void {
    const { record, ranges } = this.attached;
    const mirror = this.attached.mirror!;
    this.#hasPassedMirror = true;
    // An atomic write may be waiting for this read.
    this.#unlock();
    const isOver = () => this.answered || mirror.mayAnswer(record.uuid, null);
    const wait = () => mirror.wait(this, isOver, pass);
    const isFree = ranges.read(this.offsetBytes, this.#endBytes, wait);
    if (isFree === null) this.fail(tooMany);
    else if (isFree) wait();
  }

  /** A newer gateway may have written since the look-ups. */
  answerNeedsLease(): boolean {
    return true;
  }

  tellsOfWrite(): boolean {
    return this.attached.ranges.isBeingWritten(this.offsetBytes, this.#endBytes);
  }

  deliver(): void {
    const result = this.#result!;
    this.answered = true;
    this.gate = null;
    if (this.task !== null) this.task.inFlight = null;
    this.attached.commands.recordAnswer(this, result.ok ? null : result.fault, this.lengthBytes);
    this.#resolve(result);
    this.#unlock();
  }

  #unlock(): void {
    const held = this.#held;
    this.#held = null;
    held?.lock.release(held);
  }
}

/** A read on behalf of another command, which holds the range lock and owns the deadline. */
class InnerReading implements Reading, Abandonable {
  readonly offsetBytes: number;
  readonly lengthBytes: number;
  parts: readonly Part[] = noParts;
  readonly memories: LentMemory[] = [];
  readonly scattered: Part[] = [];
  missing = 0;
  sequential = false;
  answered = false;
  readonly #attached: AttachedVolume;
  readonly #done: (result: VolumeRead) => void;

  constructor(attached: AttachedVolume, range: Range, done: (result: VolumeRead) => void) {
    const { offsetBytes, lengthBytes } = range;
    this.#attached = attached;
    this.offsetBytes = offsetBytes;
    this.lengthBytes = lengthBytes;
    this.#done = done;
  }

  fail(fault: VolumeFault): void {
    this.answer({ ok: false, fault });
  }

  answer(result: VolumeRead): void {
    // A newer gateway may have written since the look-ups.
    if (result.ok) this.#attached.commands.whenLeased(() => this.#deliver(result));
    else this.#deliver(result);
  }

  #deliver(result: VolumeRead): void {
    if (this.answered) return;
    this.answered = true;
    this.#done(result);
  }

  abandon(): void {
    this.answered = true;
  }
}

/** Carries out the reads of an attached volume. */
export class Reads implements ChunkReceiver {
  readonly #attached: AttachedVolume;
  readonly #readDeps: ReadDeps;
  readonly #fills: Fill[] = [];
  readonly #streamEnds: number[] = [];
  readonly #ahead: ReadAhead;
  readonly #sources: ChunkSources;

  constructor(attached: AttachedVolume, crossShardWrites: CrossShardWrites) {
    this.#attached = attached;
    this.#readDeps = { attached, crossShardWrites, begin: (read) => this.#beginAsked(read) };
    this.#ahead = new ReadAhead(attached);
    this.#sources = new ChunkSources(attached, this.#ahead, this);
  }

  /** Frees the read-ahead data. Call it after every read has been answered. */
  end(): void {
    this.#ahead.end();
  }

  run(
    offsetBytes: number,
    lengthBytes: number,
    origin: Origin,
    resolve: (result: VolumeRead) => void,
  ): void {
    passStartGates(new ReadOperation(this.#readDeps, offsetBytes, lengthBytes, origin, resolve));
  }

  /** Reads a range that the caller has locked. */
  runLocked(
    offsetBytes: number,
    lengthBytes: number,
    done: (result: VolumeRead) => void,
  ): Abandonable {
    const reading = new InnerReading(this.#attached, { offsetBytes, lengthBytes }, done);
    this.#begin(reading);
    return reading;
  }

  #beginAsked(read: ReadOperation): void {
    const { stages } = this.#attached.stats;
    stages.took(stage.readWait, stages.sample(stage.readWait, read.startMs));
    this.#begin(read);
    // Skip read-ahead if the initiator already keeps several commands in flight.
    if (!read.sequential || this.#attached.commands.count > 1) return;
    this.#ahead.follow(read, this.#attached.record.sizeBytes);
    this.#sources.flush();
  }

  #begin(read: Reading): void {
    if (read.answered) return;
    read.sequential = this.#isSequential(read.offsetBytes, read.lengthBytes);
    read.parts = partsOf(read);
    // Count one extra, so that parts that complete synchronously cannot finish the read early.
    read.missing = read.parts.length + 1;
    this.#resolveMap(read);
    this.#partReady(read);
    this.#sources.flush();
  }

  #isSequential(offsetBytes: number, lengthBytes: number): boolean {
    const ends = this.#streamEnds;
    const stream = ends.indexOf(offsetBytes);
    if (stream >= 0) ends.splice(stream, 1);
    else if (ends.length >= streamsMax) ends.shift();
    ends.push(offsetBytes + lengthBytes);
    return stream >= 0;
  }

  // Step 1: look up the extents, in the map cache or at the shards' primaries.

  #resolveMap(read: Reading): void {
    let missing: Part[] = [];
    for (const part of read.parts) {
      const { grain, firstSector, endSector } = part;
      part.isRestored = this.#attached.restoring?.isHere(grain) ?? true;
      const extents = this.#attached.map.lookup(grain, firstSector, endSector);
      if (extents !== undefined) {
        this.#fetchChunks(part, extents);
      } else if (!this.#join(part)) {
        const last = missing.at(-1);
        const follows =
          last !== undefined && last.grain + 1 === grain && grain % grainsPerShardRun !== 0;
        if (!follows && missing.length > 0) {
          this.#fill(missing, false);
          missing = [];
        }
        missing.push(part);
      }
    }
    if (missing.length > 0) this.#fill(missing, read.sequential);
  }

  /** Joins a look-up in flight, unless a commit has made its answer stale for this grain. */
  #join(part: Part): boolean {
    for (const fill of this.#fills) {
      const { firstGrain, grainCount, voided } = fill.mapFill;
      if (part.grain < firstGrain || part.grain >= firstGrain + grainCount) continue;
      if (voided?.has(part.grain)) continue;
      fill.parts.push(part);
      return true;
    }
    return false;
  }

  /** Fetches the map records of consecutive grains of one shard. */
  #fill(parts: Part[], ahead: boolean): void {
    const first = parts[0]!.grain;
    if (this.#attached.isMapLostAt(first)) {
      for (const { read, grain } of parts) {
        read.fail({ code: "lost", offsetBytes: Math.max(read.offsetBytes, grain * grainBytes) });
      }
      return;
    }
    let count = parts.at(-1)!.grain + 1 - first;
    if (ahead) {
      const toRunEnd = grainsPerShardRun - (first % grainsPerShardRun);
      const toVolumeEnd = Math.ceil(this.#attached.record.sizeBytes / grainBytes) - first;
      const { lookupAheadGrains } = this.#attached.options;
      count = Math.max(count, Math.min(toRunEnd, toVolumeEnd, lookupAheadGrains));
    }
    const sinceMs = this.#attached.stats.stages.since(stage.readMap);
    const fill: Fill = { mapFill: this.#attached.map.beginFill(first, count), parts, sinceMs };
    this.#fills.push(fill);
    const wanted = () => fill.parts.some((part) => !part.read.answered);
    const done = (reply: MapLookupReply | null) => this.#filled(fill, reply);
    this.#attached.linkOf(first).lookup(new Lookup(first, count, wanted, done));
  }

  #filled(fill: Fill, reply: MapLookupReply | null): void {
    this.#fills.splice(this.#fills.indexOf(fill), 1);
    this.#attached.stats.stages.took(stage.readMap, fill.sinceMs);
    const extentsOf = (grain: number) => reply!.grains.get(grain) ?? noExtents;
    // Do not cache unmapped grains: the cache cannot tell them from unrestored ones.
    for (const { grain } of reply?.unmapped ?? []) this.#attached.map.outdate(grain);
    this.#attached.map.endFill(
      fill.mapFill,
      reply === null ? null : extentsOf,
      reply?.coveredCount ?? 0,
    );
    const coveredEnd = fill.mapFill.firstGrain + (reply?.coveredCount ?? 0);
    const uncovered: Part[] = [];
    for (const part of fill.parts) {
      if (part.read.answered) continue;
      if (reply === null) part.read.fail(this.#attached.endFault());
      else if (part.grain >= coveredEnd) uncovered.push(part);
      else {
        part.isRestored ||= !showsBackup(reply, part);
        this.#fetchChunks(part, overlapping(part, extentsOf(part.grain)));
      }
    }
    for (const part of uncovered) if (!this.#join(part)) this.#fill([part], true);
    this.#sources.flush();
  }

  // Step 2: fetch the chunks.

  /** Waits until the part's grain is restored from the backup, then looks it up again. */
  #awaitRestored(part: Part): void {
    const lookAgain = () => {
      if (part.read.answered) return;
      part.isRestored = true;
      if (!this.#join(part)) this.#fill([part], true);
    };
    const { restoring } = this.#attached;
    if (restoring === null) lookAgain();
    else restoring.bring(part.grain, () => !part.read.answered, lookAgain);
  }

  /** Fetches the chunks of the extents that the part overlaps. */
  #fetchChunks(part: Part, extents: readonly Extent[]): void {
    if (!part.isRestored && hasGap(part, extents)) {
      this.#awaitRestored(part);
      return;
    }
    beginRound(part, extents);
    this.#fetchBatch(part);
  }

  #fetchBatch(part: Part): void {
    const { round } = part;
    const batch = beginBatch(part);
    if (batch === null) return;
    for (const index of batch) this.#sources.fetch(part, index, round);
    this.#chunkReady(part);
  }

  chunkFound(part: Part, index: number, bytes: Buffer, fromBytes: number): void {
    const { extents, chunks } = part;
    const found = { bytes, fromBytes };
    for (let at = index; at < extents.length; at += 1) {
      if (!shareFetch(extents[index]!, extents[at]!)) continue;
      chunks[at] = part.isScattered ? copyNeeded(part, extents[at]!, found) : found;
    }
    this.#chunkReady(part);
  }

  /**
   * Looks the grain up again, since the chunk may have been rewritten. The data is lost only if the
   * current map record still references the same chunk in the same form, and no brick has it.
   */
  chunkMissing(part: Part, index: number, fault: "lost" | "away"): void {
    if (part.read.answered) return;
    const extent = part.extents[index]!;
    const { platform, record } = this.#attached;
    platform.trace("chunk.missing", { volume: record.name, holders: extent.holders, fault });
    const name = lossName(extent);
    if (fault === "lost" && part.lostKeys?.has(name)) {
      const offsetBytes = part.grain * grainBytes + extent.firstSector * sectorBytes;
      const lostAt = Math.max(part.read.offsetBytes, offsetBytes);
      this.#attached.noteLost(extent.key);
      const endBytes = offsetBytes + extent.sectorCount * sectorBytes;
      part.read.fail({ code: "lost", offsetBytes: lostAt, endBytes });
      return;
    }
    if (fault === "lost") (part.lostKeys ??= new Set()).add(name);
    part.round += 1;
    const delayMs = part.round <= 2 ? 0 : retryEveryMs;
    this.#attached.platform.clock.after(delayMs, () => {
      if (part.read.answered) return;
      this.#attached.map.forget(part.grain);
      this.#fill([part], false);
    });
  }

  #chunkReady(part: Part): void {
    part.missing -= 1;
    if (part.missing !== 0) return;
    const { read, isScattered } = part;
    if (part.nextIndex === part.extents.length) {
      if (isScattered) read.scattered.shift();
      this.#partReady(read);
    }
    const next = read.scattered[0];
    if (!isScattered || next === undefined) return;
    this.#attached.platform.clock.soon(() => {
      if (read.answered) return;
      this.#fetchBatch(next);
      this.#sources.flush();
    });
  }

  #partReady(read: Reading): void {
    read.missing -= 1;
    if (read.missing > 0 || read.answered) return;
    const { cipher } = this.#attached;
    const plain = cipher !== null && read.lengthBytes >= lentBytesMin ? new LentMemory() : null;
    const allocate = pooledIn(plain, read.lengthBytes);
    const buffers: Buffer[] = [];
    for (const part of read.parts) {
      if (!assemble(part, cipher, buffers, allocate)) {
        read.fail(unavailable(`the map record of grain ${part.grain} does not fit its chunk`));
        return;
      }
    }
    if (plain !== null) {
      // The answer no longer refers to the chunks.
      for (const memory of read.memories.splice(0)) memory.release();
      read.memories.push(plain);
    }
    read.answer(resultOf(read, buffers));
  }
}
