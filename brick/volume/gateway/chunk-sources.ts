import { blockBytes, unitBytesOf } from "../../chunk/block-checks.ts";
import { blocksPart, wholePart } from "../../chunk/chunk-cache.ts";
import { isAsWritten, plainKeyOf } from "../../map/table/grain.ts";
import { giveBack, isLent, LentMemory } from "../../memory/lent-memory.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { FetchOutcome } from "../chunks/fetch-outcome.ts";
import type { SlicesWanted } from "../chunks/slice-plan.ts";
import type { AttachedVolume } from "./attached-volume.ts";
import type { ReadAhead } from "./read-ahead.ts";
import { type Awaited, isAwaited, type Part, slicesOf } from "./read-parts.ts";

export interface ChunkReceiver {
  /** Delivers data for the part's extent `index`. `fromBytes` is its offset in the chunk. */
  chunkFound(part: Part, index: number, bytes: Buffer, fromBytes: number): void;
  /** Reports that the chunk of extent `index` is lost, or is on no reachable brick. */
  chunkMissing(part: Part, index: number, fault: "lost" | "away"): void;
}

/** Tries one source for an extent's chunk. True if it has delivered or requested the data. */
type Source = (part: Part, index: number, round: number, slices: SlicesWanted | null) => boolean;

/** Gets chunk data for reads from the cheapest source. Remote requests are sent by `flush`. */
export class ChunkSources {
  readonly #attached: AttachedVolume;
  readonly #ahead: ReadAhead;
  readonly #receiver: ChunkReceiver;
  /** Pending reads from the local disk. They run after the remote requests have been sent. */
  readonly #own: Awaited[] = [];
  /** The ways to get a chunk's data, in the order in which they are tried: the cheapest first. */
  readonly #sources: readonly Source[] = [
    (part, index, _round, slices) => this.#takeFromCache(part, index, slices),
    (part, index) => this.#takeFromReadAhead(part, index),
    (part, index, round, slices) => this.#fetchSlices(part, index, round, slices),
    (part, index, round) => this.#queueForOwnDisk(part, index, round),
    (part, index, round) => this.#askHolders(part, index, round),
  ];

  constructor(attached: AttachedVolume, ahead: ReadAhead, receiver: ChunkReceiver) {
    this.#attached = attached;
    this.#ahead = ahead;
    this.#receiver = receiver;
  }

  /** Fetches the data of one extent for a read: a part of the chunk if it is large, or else all. */
  fetch(part: Part, index: number, round: number): void {
    const isEncrypted = this.#attached.cipher !== null;
    const { readsBlocks } = this.#attached.slices;
    const extent = part.extents[index]!;
    const slices = part.read.sequential ? null : slicesOf(extent, part, isEncrypted, readsBlocks);
    for (const source of this.#sources) if (source(part, index, round, slices)) return;
  }

  /** Sends the remote requests before reading locally, so that all disks work in parallel. */
  flush(): void {
    this.#attached.flushReads();
    if (this.#own.length === 0) return;
    const own = this.#own.splice(0);
    if (own.length > 1) {
      const awaited = own.filter(isAwaited);
      this.#attached.slices.loadOwn(awaited.map(({ part, index }) => part.extents[index]!.key));
    }
    for (const awaited of own) {
      if (!isAwaited(awaited)) continue;
      const { part, index, round } = awaited;
      const extent = part.extents[index]!;
      const bytes = this.#attached.slices.ownWhole(extent.key);
      if (bytes === null) {
        this.#askHolders(part, index, round);
        continue;
      }
      const memory = memoryOf(bytes);
      this.#fetched(part, index, { ok: true, bytes, memory });
      memory?.release();
    }
    this.#attached.flushReads();
  }

  #takeFromCache(part: Part, index: number, slices: SlicesWanted | null): boolean {
    const key = plainKeyOf(part.extents[index]!);
    const fromBytes = slices === null ? 0 : slices.first * unitBytesOf(slices);
    const lengthBytes = slices === null ? undefined : slices.count * unitBytesOf(slices);
    const bytes = this.#attached.chunks.get(key, wholePart, fromBytes, lengthBytes);
    if (bytes === undefined) return false;
    this.#deliver(part, index, bytes, fromBytes, memoryOf(bytes));
    return true;
  }

  #takeFromReadAhead(part: Part, index: number): boolean {
    const ahead = this.#ahead.takeChunk(plainKeyOf(part.extents[index]!));
    if (ahead === null) return false;
    this.#deliver(part, index, ahead.bytes, 0, ahead.memory);
    return true;
  }

  /** Fetches only the needed slices, unless the whole chunk is needed or already in flight. */
  #fetchSlices(part: Part, index: number, round: number, wanted: SlicesWanted | null): boolean {
    const extent = part.extents[index]!;
    const { key, holders } = extent;
    const { chunks, reader, slices } = this.#attached;
    if (wanted === null || reader.isSearching(extent)) return false;
    const unitBytes = unitBytesOf(wanted);
    const fromBytes = wanted.first * unitBytes;
    const cachePart = blocksPart(fromBytes / blockBytes, (wanted.count * unitBytes) / blockBytes);
    const cached = chunks.get(key, cachePart);
    if (cached !== undefined) {
      this.#receiver.chunkFound(part, index, cached, fromBytes);
      return true;
    }
    const { fragment } = wanted;
    const able = fragment ? holders.slice(fragment.index, fragment.index + 1) : holders;
    const brick = reader.preferredHolder(key, able, wanted.count * unitBytes);
    slices.fetch(wanted, brick, (bytes, fault) => {
      if (fault === "absent")
        this.#attached.healMissing(part.grain, [{ key: (fragment ?? extent).key, brick: brick! }]);
      if (bytes !== null) chunks.put(key, bytes, cachePart);
      if (part.round !== round) return;
      if (bytes !== null) {
        this.#receiver.chunkFound(part, index, bytes, fromBytes);
        return;
      }
      // A holder sends parts unverified, so only a read of its whole copy tells it of the damage.
      if (fault === "wrong") this.#askHolders(part, index, round, brick!);
      else if (!this.#queueForOwnDisk(part, index, round)) this.#askHolders(part, index, round);
      this.flush();
    });
    return true;
  }

  #queueForOwnDisk(part: Part, index: number, round: number): boolean {
    const extent = part.extents[index]!;
    const { reader, slices } = this.#attached;
    const isOwn = isAsWritten(extent) && slices.isOwn(extent.holders);
    if (!isOwn || reader.isSearching(extent)) return false;
    this.#own.push({ part, index, round });
    return true;
  }

  #askHolders(part: Part, index: number, round: number, first?: BrickNumber): true {
    const done = (outcome: FetchOutcome) => {
      // Repair may have moved the fragment. With the cached holders, every read would decode.
      if (outcome.ok && outcome.isDegraded) this.#attached.map.forget(part.grain);
      if (outcome.ok && outcome.missing) this.#attached.healMissing(part.grain, outcome.missing);
      if (part.round === round) this.#fetched(part, index, outcome);
    };
    this.#attached.reader.fetch(part.extents[index]!, done, round === 1, first);
    return true;
  }

  #fetched(part: Part, index: number, outcome: FetchOutcome): void {
    if (!outcome.ok) {
      this.#receiver.chunkMissing(part, index, outcome.fault);
      return;
    }
    const extent = part.extents[index]!;
    const { bytes, memory } = outcome;
    // Do not cache a chunk that a sequential read consumes whole: it won't be needed again soon.
    const takesAll = part.endSector - part.firstSector >= extent.chunkSectors;
    if (!part.read.sequential || !takesAll) this.#attached.chunks.put(plainKeyOf(extent), bytes);
    memory?.hold();
    this.#deliver(part, index, bytes, 0, memory);
  }

  /** Takes over one reference to `memory`. A scattered part copies what it needs at once. */
  #deliver(part: Part, index: number, bytes: Buffer, fromBytes: number, memory: LentMemory | null) {
    const { isScattered, read } = part;
    if (memory !== null && !isScattered) read.memories.push(memory);
    this.#receiver.chunkFound(part, index, bytes, fromBytes);
    if (isScattered) memory?.release();
  }
}

function memoryOf(bytes: Buffer): LentMemory | null {
  if (!isLent(bytes)) return null;
  const memory = new LentMemory();
  memory.add(() => giveBack(bytes));
  return memory;
}
