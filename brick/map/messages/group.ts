import { assert } from "../../assert.ts";
import { type BrickNumber, grainBytes, MiB } from "../../sizes.ts";
import {
  type Extent,
  extentBytes,
  hasChunk,
  nothingKey,
  readExtents,
  writeExtent,
  zeroKey,
} from "../table/grain.ts";

/** A change that an entry makes in one grain. An unmap may cover several whole grains. */
export interface MapChange {
  readonly grain: number;
  /** Whole grains of an unmap; 0 when sectors of one grain are meant. */
  readonly grainCount: number;
  readonly firstSector: number;
  readonly sectorCount: number;
  readonly chunkSector: number;
  readonly chunkSectors: number;
  /** null: the sectors become unmapped. */
  readonly key: Buffer | null;
  /**
   * Only for an unmap in a clone. A bit for each grain, from the first on: 1 if its origin has data
   * there, which must be hidden.
   */
  readonly hidden?: Buffer | null;
  readonly holders: readonly BrickNumber[];
  /** As in an extent. */
  readonly keyDomain?: number | undefined;
  /** The grain belongs to another shard, and is to be handed off to it (branch-numbers.ts). */
  readonly isHandoff?: boolean;
}

/** One grain's part of a group. One entry makes all changes of a group, or none. */
export interface GroupPart extends MapChange {
  readonly grainCount: 0;
  readonly isHandoff: boolean;
}

/** The longest write that is one entry. */
export const groupBytesMax = 1 * MiB;
/** Such a write has the most parts when it begins and ends inside a grain. */
export const groupPartsMax = groupBytesMax / grainBytes + 1;
/** A part in the log and in messages: grain[6], handoff[1], zero[1], an extent (grain.ts). */
export const groupPartBytes = 8 + extentBytes;

/** Whether these can be the parts of one group: in order, one for each grain, within one write. */
export function isGroup(parts: readonly GroupPart[]): boolean {
  const [first] = parts;
  if (first === undefined) return false;
  return parts.every(({ grain }, at) => {
    const isNext = at === 0 || grain > parts[at - 1]!.grain;
    return isNext && grain - first.grain < groupPartsMax;
  });
}

/** Whether the change, which is an unmap, hides what the origin has in this grain. */
export function hidesOrigin({ grain: first, hidden }: MapChange, grain: number): boolean {
  const at = grain - first;
  return hidden != null && (hidden[at >>> 3]! & (0x80 >>> (at & 7))) !== 0;
}

/** The bits of an unmap within one grain whose origin has data. */
export const oneHidden = Buffer.of(0x80);

/** An unmap is stored as explicit zeros, or as "nothing" if it hides what the origin has. */
export function writeGroupParts(out: Buffer, parts: readonly GroupPart[], at: number): number {
  assert(isGroup(parts), "parts that are no group");
  let end = at;
  for (const part of parts) {
    end = out.writeUIntBE(part.grain, end, 6);
    end = out.writeUInt8(part.isHandoff ? 1 : 0, end);
    end = out.writeUInt8(0, end);
    const unmapped = hidesOrigin(part, part.grain) ? nothingKey : zeroKey;
    end = writeExtent(out, { ...part, key: part.key ?? unmapped }, end);
  }
  return end;
}

/** The parts from `at` on, with their keys copied; null: malformed, or no group. */
export function readGroupParts(bytes: Buffer, at: number, count: number): GroupPart[] | null {
  if (count > groupPartsMax || bytes.length < at + count * groupPartBytes) return null;
  const parts: GroupPart[] = [];
  for (let from = at; parts.length < count; from += groupPartBytes) {
    const extents = readExtents(bytes, from + 8, 1);
    const isHandoff = bytes[from + 6]!;
    if (extents === null || isHandoff > 1 || bytes[from + 7] !== 0) return null;
    parts.push(groupPart(bytes.readUIntBE(from, 6), extents[0]!, isHandoff === 1));
  }
  return isGroup(parts) ? parts : null;
}

function groupPart(grain: number, extent: Extent, isHandoff: boolean): GroupPart {
  // Copied: a slice would keep the whole received buffer in memory.
  const key = hasChunk(extent) ? Buffer.from(extent.key) : null;
  const part = { grain, grainCount: 0 as const, ...extent, key, isHandoff };
  return extent.key === nothingKey ? { ...part, hidden: oneHidden } : part;
}
