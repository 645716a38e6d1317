import { assert } from "../../assert.ts";
import { noOwner, type Owner } from "../../chunk/owner.ts";
import { type BrickNumber, grainBytes, MiB } from "../../sizes.ts";
import {
  type Extent,
  extentBytes,
  hasChunk,
  isAsWritten,
  nothingKey,
  readExtents,
  writeExtent,
  zeroKey,
} from "../table/grain.ts";

/** A change that an entry makes in one grain. An unmap may cover several whole grains. */
export interface MapChange {
  readonly grain: number;
  /** How many whole grains an unmap covers; 0 if the change covers sectors of one grain. */
  readonly grainCount: number;
  readonly firstSector: number;
  readonly sectorCount: number;
  readonly chunkSector: number;
  readonly chunkSectors: number;
  /** The chunk's key, or null for an unmap. */
  readonly key: Buffer | null;
  readonly owner: Owner;
  /**
   * Only for an unmap in a clone: a bitmap with one bit per grain. A bit is set if the clone's
   * origin has data in that grain, which the unmap must hide.
   */
  readonly hidden?: Buffer | null;
  readonly holders: readonly BrickNumber[];
  /** The chunk's encryption key domain (see `Extent`). */
  readonly keyDomain?: number | undefined;
  /** True if this shard only holds the change until it is forwarded to the grain's own shard. */
  readonly isHandoff?: boolean;
}

/** One grain's part of a multi-grain change (a group). All parts commit in one log entry. */
export interface GroupPart extends MapChange {
  readonly grainCount: 0;
  readonly isHandoff: boolean;
}

/** The longest write that commits as a single entry. */
export const groupBytesMax = 1 * MiB;
/** The longest write touches one extra grain if it is not aligned to grains. */
export const groupPartsMax = groupBytesMax / grainBytes + 1;
/** The encoded size of a `GroupPart`: grain[6], handoff[1], zero[1], an extent (grain.ts). */
export const groupPartBytes = 8 + extentBytes;

/** Whether the parts are in grain order, one per grain, and span at most `groupPartsMax` grains. */
function isGroup(parts: readonly GroupPart[]): boolean {
  const [first] = parts;
  if (first === undefined) return false;
  return parts.every(({ grain }, at) => {
    const isNext = at === 0 || grain > parts[at - 1]!.grain;
    return isNext && grain - first.grain < groupPartsMax;
  });
}

/** Whether this unmap hides the data that the clone's origin has in `grain`. */
export function hidesOrigin({ grain: first, hidden }: MapChange, grain: number): boolean {
  const at = grain - first;
  return hidden != null && (hidden[at >>> 3]! & (0x80 >>> (at & 7))) !== 0;
}

/** The `hidden` bitmap for an unmap within a single grain whose origin has data. */
const oneHidden = Buffer.of(0x80);

/** An unmap is encoded with `zeroKey`, or with `nothingKey` if it hides the origin's data. */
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

/** Decodes the parts at `at`, copying their keys. Null if malformed or not a valid group. */
export function readGroupParts(bytes: Buffer, at: number, count: number): GroupPart[] | null {
  if (count > groupPartsMax || bytes.length < at + count * groupPartBytes) return null;
  const parts: GroupPart[] = [];
  for (let from = at; parts.length < count; from += groupPartBytes) {
    const extents = readExtents(bytes, from + 8, 1);
    const isHandoff = bytes[from + 6]!;
    if (extents === null || isHandoff > 1 || bytes[from + 7] !== 0) return null;
    if (!isAsWritten(extents[0]!) || (isHandoff && extents[0]!.owner !== noOwner)) return null;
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
