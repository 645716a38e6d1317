import type { ChunkCache } from "../../chunk/chunk-cache.ts";
import type { Extent } from "../../map/table/grain.ts";
import { type Keyed, KeyTable } from "../../memory/key-table.ts";
import type { LentMemory } from "../../memory/lent-memory.ts";
import { LinkedSet, type ListNode } from "../../memory/linked-set.ts";
import { grainBytes, MiB, sectorBytes, sectorsPerGrain } from "../../sizes.ts";
import { keyName } from "../../store/index/chunk-index.ts";
import type { ChunkReader, FetchOutcome } from "../chunks/chunk-reader.ts";
import type { VolumeStats } from "../stats.ts";
import type { MapCache } from "./map-cache.ts";
import type { AheadGuest, ReadAheadBudget } from "./read-ahead-budget.ts";

/** Bytes of one volume that are fetched or being fetched, and not asked for yet. */
export const aheadBytesMax = 4 * MiB;
/** A stream is read ahead by as many reads as it has made, at most so many. */
const aheadReadsMax = 2;

/** The parts of an attached volume that reading ahead needs. */
export interface ReadSide {
  readonly map: Pick<MapCache, "has" | "lookup">;
  readonly chunks: Pick<ChunkCache, "has">;
  readonly reader: Pick<ChunkReader, "fetch" | "isSearching">;
  /** All gateways of the brick share it. */
  readonly readAheadBudget: ReadAheadBudget;
  readonly stats: VolumeStats;
  nowMs(): number;
}

/** A chunk that the next read of a stream will ask for. */
class Ahead implements AheadGuest, Keyed<Ahead> {
  readonly name: string;
  next: Ahead | null = null;
  readonly lengthBytes: number;
  readonly sinceMs: number;
  /** null: it is on its way. */
  bytes: Buffer | null = null;
  memory: LentMemory | null = null;
  /** null once it was taken or given up. */
  listNode: ListNode<AheadGuest> | null = null;
  /** Its place among the chunks of its volume. */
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
 */
export class ReadAhead {
  readonly #attached: ReadSide;
  readonly #chunks = new KeyTable<Ahead>();
  /** The same, in the order in which they were asked for. */
  readonly #order = new LinkedSet<Ahead>();
  #bytes = 0;
  /** Reads in sequence, since what was fetched ahead was last given up unread. */
  #streak = 0;
  #ended = false;
  readonly #giveUp = (ahead: Ahead) => this.#drop(ahead);

  constructor(attached: ReadSide) {
    this.#attached = attached;
  }

  /**
   * Begins to fetch the whole chunks behind a sequential read, as far as the map cache knows them
   * and the budget allows. The requests leave with the reader's `flush`.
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
        if (!isWhole || chunks.has(extent.key)) continue;
        // The chunks behind it are needed later still.
        if (!this.#want(extent)) return;
      }
    }
  }

  /** The attachment has ended: drops all chunks, fetched or on their way. */
  end(): void {
    this.#ended = true;
    while (this.#order.first !== null) this.#drop(this.#order.first);
  }

  /** False when there is no space for it. */
  #want({ key, holders, chunkSectors }: Extent): boolean {
    const { reader, readAheadBudget, stats } = this.#attached;
    const name = keyName(key);
    if (this.#chunks.get(name) !== undefined || reader.isSearching(key)) return true;
    const lengthBytes = chunkSectors * sectorBytes;
    // The oldest was not asked for: its stream has ended, or reads elsewhere.
    while (this.#bytes + lengthBytes > aheadBytesMax) this.#drop(this.#order.first!);
    const nowMs = this.#attached.nowMs();
    if (!readAheadBudget.hasSpace(lengthBytes, nowMs)) return false;
    const ahead = new Ahead(name, lengthBytes, nowMs, this.#giveUp);
    ahead.listNode = readAheadBudget.enter(ahead);
    ahead.place = this.#order.enter(ahead);
    this.#chunks.add(ahead);
    this.#bytes += lengthBytes;
    stats.aheadBytes += lengthBytes;
    reader.fetch(key, holders, (outcome) => this.#fetched(ahead, outcome));
    return true;
  }

  /**
   * Takes the chunk if it is here, with its memory held for the caller. When it is still on its way
   * this gives it up, and the caller's own request joins the one in flight.
   */
  takeChunk(key: Buffer): { bytes: Buffer; memory: LentMemory | null } | null {
    // Most reads follow no stream.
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
      // The read that needs the chunk will ask again.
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
