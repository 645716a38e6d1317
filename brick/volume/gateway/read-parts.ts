import { keyEquals } from "../../chunk/key.ts";
import { rangeToDecrypt, type VolumeCipher } from "../../crypt/volume-cipher.ts";
import type { Extent } from "../../map/table/grain.ts";
import type { LentMemory } from "../../memory/lent-memory.ts";
import type { Allocate } from "../../memory/pooled-results.ts";
import { SmallBufferPool } from "../../memory/small-buffers.ts";
import { grainBytes, sectorBytes } from "../../sizes.ts";
import { slicesFor } from "../chunks/slice-plan.ts";
import type { VolumeFault, VolumeRead } from "../volume.ts";

const zeroGrain = Buffer.alloc(grainBytes);
/**
 * The most bytes of chunks that one part fetches at a time. A host can leave each sector of a grain
 * in another large chunk, and those chunks take up to 128 times the memory of the read.
 */
const batchBytesMax = 3 * grainBytes;
/** In a shared pool, each copy would keep the chunks beside it alive. */
const sectorCopies = new SmallBufferPool(grainBytes);
const noExtents: readonly Extent[] = [];

/** Data of a chunk, starting at offset `fromBytes` within it. */
export interface ChunkBytes {
  readonly bytes: Buffer;
  readonly fromBytes: number;
}

/** The part of a read that lies in one grain. */
export interface Part {
  readonly read: Reading;
  readonly grain: number;
  readonly firstSector: number;
  readonly endSector: number;
  /** True unless the grain was still to be restored from a backup when it was looked up. */
  isRestored: boolean;
  extents: readonly Extent[];
  /** The data for each extent, or undefined until it has been fetched. */
  chunks: (ChunkBytes | undefined)[];
  /** The first extent of the next batch. */
  nextIndex: number;
  /** Whether the chunks take several batches. The part then keeps copies of only its sectors. */
  isScattered: boolean;
  /** The fetches of this batch that have not ended. */
  missing: number;
  /** Counts look-ups of the map record, so that chunks requested after an older one are ignored. */
  round: number;
  /** Chunks that no brick had after an earlier look-up of this grain. */
  lostKeys: Set<string> | null;
}

/** A pending request for one extent's chunk. `round` identifies the map look-up behind it. */
export interface Awaited {
  readonly part: Part;
  readonly index: number;
  readonly round: number;
}

/** A read in flight: an initiator's, or one that another command needs. */
export interface Reading {
  readonly offsetBytes: number;
  readonly lengthBytes: number;
  /** The read, split at grain boundaries. Empty until the read begins. */
  parts: readonly Part[];
  /** The pooled memory of the read's data, held until the answer is released. */
  readonly memories: LentMemory[];
  missing: number;
  /** Its scattered parts, of which only the first is fetching. */
  readonly scattered: Part[];
  /** True if the read starts where a recent one ended, which triggers read-ahead. */
  sequential: boolean;
  readonly answered: boolean;
  fail(fault: VolumeFault): void;
  answer(result: VolumeRead): void;
}

/** Cuts a read at grain boundaries. */
export function partsOf(read: Reading): Part[] {
  const endBytes = read.offsetBytes + read.lengthBytes;
  const firstGrain = Math.floor(read.offsetBytes / grainBytes);
  const parts = [partFrom(read, firstGrain, endBytes)];
  for (let grain = firstGrain + 1; grain * grainBytes < endBytes; grain += 1) {
    parts.push(partFrom(read, grain, endBytes));
  }
  return parts;
}

function partFrom(read: Reading, grain: number, endBytes: number): Part {
  const startBytes = grain * grainBytes;
  return {
    read,
    grain,
    firstSector: Math.max(0, (read.offsetBytes - startBytes) / sectorBytes),
    endSector: Math.min(grainBytes, endBytes - startBytes) / sectorBytes,
    isRestored: true,
    extents: noExtents,
    chunks: [],
    nextIndex: 0,
    isScattered: false,
    missing: 0,
    round: 0,
    lostKeys: null,
  };
}

/** The extents that the part overlaps. */
export function overlapping(
  { firstSector, endSector }: Part,
  extents: readonly Extent[],
): readonly Extent[] {
  return extents.filter(
    (extent) =>
      extent.firstSector < endSector && extent.firstSector + extent.sectorCount > firstSector,
  );
}

export function isAwaited({ part, index, round }: Awaited): boolean {
  return part.round === round && !part.read.answered && part.chunks[index] === undefined;
}

/** Whether both are remnants of one partly overwritten extent, so that one fetch serves them. */
export function shareFetch(a: Extent, b: Extent): boolean {
  return (
    a === b ||
    (a.firstSector - a.chunkSector === b.firstSector - b.chunkSector &&
      a.owner === b.owner &&
      a.dataFragments === b.dataFragments &&
      a.compressedSectors === b.compressedSectors &&
      keyEquals(a.key, b.key))
  );
}

/** The slices that the part needs for `first` and all that share its fetch; null for all slices. */
export function slicesOf(first: Extent, part: Part, encrypted: boolean, inBlocks: boolean) {
  const { firstSector, endSector, extents } = part;
  const last = extents.findLast((other) => shareFetch(first, other))!;
  const sectorCount = last.firstSector + last.sectorCount - first.firstSector;
  const extent = last === first ? first : { ...first, sectorCount };
  if (!encrypted) return slicesFor(extent, firstSector, endSector, inBlocks);
  const { extent: whole, wanted } = rangeToDecrypt(extent, firstSector, endSector);
  return slicesFor(whole, wanted.firstSector, wanted.endSector, inBlocks);
}

/** Sets the extents that a new map look-up returned, which makes earlier chunk requests stale. */
export function beginRound(part: Part, extents: readonly Extent[]): void {
  part.round += 1;
  part.extents = extents;
  part.chunks = new Array<ChunkBytes | undefined>(extents.length);
  part.nextIndex = 0;
}

/** Returns the indexes of the extents to fetch now, or null if the part must wait for its turn. */
export function beginBatch(part: Part): number[] | null {
  const { extents, read } = part;
  const batch: number[] = [];
  for (let batchBytes = 0; part.nextIndex < extents.length; part.nextIndex += 1) {
    const extent = extents[part.nextIndex]!;
    if (extents.findIndex((other) => shareFetch(other, extent)) < part.nextIndex) continue;
    batchBytes += extent.chunkSectors * sectorBytes;
    if (batchBytes > batchBytesMax) break;
    batch.push(part.nextIndex);
  }
  if (!part.isScattered && part.nextIndex < extents.length) {
    part.isScattered = true;
    read.scattered.push(part);
    if (read.scattered.length > 1) {
      part.nextIndex = 0;
      return null;
    }
  }
  part.missing = batch.length + 1;
  return batch;
}

/** Copies the sectors that the extent refers to, as whole encryption units if it has those. */
export function copyNeeded(part: Part, extent: Extent, found: ChunkBytes): ChunkBytes {
  const { firstSector, endSector } =
    extent.keyDomain === undefined
      ? { firstSector: extent.firstSector, endSector: extent.firstSector + extent.sectorCount }
      : rangeToDecrypt(extent, part.firstSector, part.endSector).wanted;
  const offsetOf = (sector: number) =>
    Math.max(0, (extent.chunkSector + sector - extent.firstSector) * sectorBytes - found.fromBytes);
  const needed = found.bytes.subarray(offsetOf(firstSector), offsetOf(endSector));
  const bytes = sectorCopies.take(needed.length);
  bytes.set(needed);
  return { bytes, fromBytes: found.fromBytes + offsetOf(firstSector) };
}

/**
 * Adds the part's bytes to `into`; false when an extent doesn't fit its chunk or the volume's key.
 */
export function assemble(
  part: Pick<Part, "grain" | "firstSector" | "endSector" | "extents" | "chunks">,
  cipher: VolumeCipher | null,
  into: Buffer[],
  allocate?: Allocate,
): boolean {
  let at = part.firstSector;
  for (let index = 0; index < part.extents.length; index += 1) {
    const extent = part.extents[index]!;
    const from = Math.max(at, extent.firstSector);
    const to = Math.min(part.endSector, extent.firstSector + extent.sectorCount);
    if (from > at) into.push(zeroGrain.subarray(0, (from - at) * sectorBytes));
    const { bytes, fromBytes } = part.chunks[index]!;
    at = to;
    if (cipher !== null) {
      const wanted = { firstSector: from, endSector: to };
      const plain = cipher.open(part.grain, extent, wanted, bytes, fromBytes, allocate);
      if (plain === null) return false;
      into.push(plain);
      continue;
    }
    if (extent.keyDomain !== undefined) return false;
    const start = (extent.chunkSector + from - extent.firstSector) * sectorBytes - fromBytes;
    const end = start + (to - from) * sectorBytes;
    if (start < 0 || end > bytes.length) return false;
    into.push(start === 0 && end === bytes.length ? bytes : bytes.subarray(start, end));
  }
  if (at < part.endSector) into.push(zeroGrain.subarray(0, (part.endSector - at) * sectorBytes));
  return true;
}

/** Builds the read's answer. Its `release` returns the pooled memory. */
export function resultOf({ memories }: Reading, buffers: Buffer[]): VolumeRead {
  if (memories.length === 0) return { ok: true, buffers };
  const release = () => {
    for (const memory of memories.splice(0)) memory.release();
  };
  return { ok: true, buffers, release };
}
