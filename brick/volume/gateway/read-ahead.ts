import type { ChunkCache } from "../../chunk/chunk-cache.ts";
import { type Extent, plainKeyOf } from "../../map/table/grain.ts";
import { type Keyed, KeyTable } from "../../memory/key-table.ts";
import type { LentMemory } from "../../memory/lent-memory.ts";
import { LinkedSet, type ListNode } from "../../memory/linked-set.ts";
import { grainBytes, MiB, sectorBytes, sectorsPerGrain } from "../../sizes.ts";
import { keyName } from "../../store/index/chunk-index.ts";
import type { ChunkReader } from "../chunks/chunk-reader.ts";
import type { FetchOutcome } from "../chunks/fetch-outcome.ts";
import type { MissingCopy } from "../chunks/missing-copies.ts";
import type { VolumeStats } from "../stats.ts";
import type { MapCache } from "./map-cache.ts";
import type { PrefetchedChunk, ReadAheadBudget } from "./read-ahead-budget.ts";

/** The limit per volume for prefetched bytes, including those in flight. */
export const aheadBytesMax = 4 * MiB;
/** The read-ahead window grows by one read with each sequential read, up to this many. */
const aheadReadsMax = 2;

/** The parts of an attached volume that reading ahead needs. */
export interface ReadSide {
  readonly map: Pick<MapCache, "has" | "lookup">;
  readonly chunks: Pick<ChunkCache, "has">;
  readonly reader: Pick<ChunkReader, "fetch" | "isSearching">;
  /** The memory limit for read-ahead, which all gateways of the brick share. */
  readonly readAheadBudget: ReadAheadBudget;
  readonly stats: VolumeStats;
  nowMs(): number;
  healMissing(grain: number, missing: readonly MissingCopy[]): void;
}

/** A chunk that is prefetched for a sequential stream. */
class Ahead implements PrefetchedChunk, Keyed<Ahead> {
  readonly name: string;
  next: Ahead | null = null;
  readonly lengthBytes: number;
  readonly sinceMs: number;
  /** Null while the fetch is in flight. */
  bytes: Buffer | null = null;
  memory: LentMemory | null = null;
  /** The chunk's node in the brick's budget. Null once it is used or evicted. */
  listNode: ListNode<PrefetchedChunk> | null = null;
  /** The chunk's node in its volume's eviction order. */
  place: ListNode<Ahead> | null = null;
  readonly #giveUp: (ahead: Ahead) => void;

  constructor(name: string, lengthBytes: number, sinceMs: number, giveUp: (ahead: Ahead) => void) {
    this.name = name;
    this.lengthBytes = lengthBytes;
    this.sinceMs = sinceMs;
    this.#giveUp = giveUp;
  }

  giveUp(): void {
    this.#giveUp(this);
  }
}

/**
 * Fetches the chunks that a sequential stream will read next. Without it, an initiator that sends
 * one command at a time would wait for each chunk in full. Chunks never change, so a chunk fetched
 * early is still right when the map names it. They stay out of the chunk cache because each is used
 * once.
 *
 * Without it, a host gets 33 % fewer reads of 64 KiB at depth 1.
 */
export class ReadAhead {
  readonly #attached: ReadSide;
  readonly #chunks = new KeyTable<Ahead>();
  /** The chunks of `#chunks`, oldest first. */
  readonly #order = new LinkedSet<Ahead>();
  #bytes = 0;
  /** The number of sequential reads since a prefetched chunk was last evicted unused. */
  #streak = 0;
  #ended = false;
  readonly #giveUp = (ahead: Ahead) => this.#drop(ahead);

  constructor(attached: ReadSide) {
    this.#attached = attached;
  }

  /**
   * Prefetches the whole chunks that follow a sequential read, as far as the map cache knows them
   * and the budget allows. The requests are sent by the reader's `flush`.
   */
  follow(read: { offsetBytes: number; lengthBytes: number }, volumeBytes: number): void {
    const { offsetBytes, lengthBytes } = read;
    if (lengthBytes < grainBytes || this.#ended) return;
    this.#streak += 1;
    const reads = Math.min(this.#streak, aheadReadsMax);
    const windowBytes = Math.min(aheadBytesMax / 2, lengthBytes * reads);
    const fromBytes = offsetBytes + lengthBytes;
    const endBytes = Math.min(fromBytes + windowBytes, volumeBytes);
    const { map, chunks } = this.#attached;
    for (let grain = Math.ceil(fromBytes / grainBytes); grain * grainBytes < endBytes; grain += 1) {
      if (!map.has(grain)) break;
      for (const extent of map.lookup(grain, 0, sectorsPerGrain) ?? []) {
        const isWhole = extent.sectorCount === extent.chunkSectors;
        if (!isWhole || chunks.has(plainKeyOf(extent))) continue;
        // Stop once the read-ahead budget is full: later chunks are even less urgent.
        if (!this.#prefetch(grain, extent)) return;
      }
    }
  }

  /** The attachment has ended: drops all chunks, fetched or on their way. */
  end(): void {
    this.#ended = true;
    while (this.#order.first !== null) this.#drop(this.#order.first);
  }

  /** Prefetches a chunk. Returns false if the budget is full. */
  #prefetch(grain: number, extent: Extent): boolean {
    const { reader, readAheadBudget, stats } = this.#attached;
    const name = keyName(plainKeyOf(extent));
    if (this.#chunks.get(name) !== undefined || reader.isSearching(extent)) return true;
    const lengthBytes = extent.chunkSectors * sectorBytes;
    // Evict the oldest unused chunks: their stream has ended or moved elsewhere.
    while (this.#bytes + lengthBytes > aheadBytesMax) this.#drop(this.#order.first!);
    const nowMs = this.#attached.nowMs();
    if (!readAheadBudget.hasSpace(lengthBytes, nowMs)) return false;
    const ahead = new Ahead(name, lengthBytes, nowMs, this.#giveUp);
    ahead.listNode = readAheadBudget.enter(ahead);
    ahead.place = this.#order.enter(ahead);
    this.#chunks.add(ahead);
    this.#bytes += lengthBytes;
    stats.aheadBytes += lengthBytes;
    const done = (outcome: FetchOutcome) => {
      if (outcome.ok && outcome.missing) this.#attached.healMissing(grain, outcome.missing);
      this.#fetched(ahead, outcome);
    };
    reader.fetch(extent, done, true);
    return true;
  }

  /**
   * Takes a prefetched chunk, with its memory held for the caller. If it is still in flight, this
   * returns null and the caller's own request joins the fetch.
   */
  takeChunk(key: Buffer): { bytes: Buffer; memory: LentMemory | null } | null {
    // Fast path: most reads are not sequential, so nothing has been prefetched.
    if (this.#chunks.size === 0) return null;
    const ahead = this.#chunks.get(keyName(key));
    if (ahead === undefined) return null;
    this.#remove(ahead);
    this.#attached.stats.aheadUsedBytes += ahead.lengthBytes;
    const { bytes, memory } = ahead;
    return bytes === null ? null : { bytes, memory };
  }

  #fetched(ahead: Ahead, outcome: FetchOutcome): void {
    if (ahead.listNode === null) return;
    if (!outcome.ok) {
      // Drop a failed prefetch. A read that needs the chunk will fetch it itself.
      this.#discard(ahead);
      return;
    }
    ahead.bytes = outcome.bytes;
    ahead.memory = outcome.memory;
    ahead.memory?.hold();
  }

  #drop(ahead: Ahead): void {
    this.#discard(ahead);
    this.#streak = 0;
  }

  #discard(ahead: Ahead): void {
    this.#remove(ahead);
    ahead.memory?.release();
    this.#attached.stats.aheadDroppedBytes += ahead.lengthBytes;
  }

  #remove(ahead: Ahead): void {
    this.#chunks.remove(ahead);
    this.#order.leave(ahead.place!);
    this.#bytes -= ahead.lengthBytes;
    this.#attached.readAheadBudget.leave(ahead.listNode!);
    ahead.listNode = null;
  }
}
