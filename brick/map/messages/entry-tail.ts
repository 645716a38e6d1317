import { assert } from "../../assert.ts";
import { KiB } from "../../sizes.ts";
import { decodeGrain, grainRecordBytesMax } from "../table/grain.ts";
import { type GrainKey, uint32Max } from "../table/map-table-keys.ts";
import type { EntryKind } from "./entry-kinds.ts";
import {
  type GroupPart,
  groupPartBytes,
  groupPartsMax,
  readGroupParts,
  writeGroupParts,
} from "./group.ts";

/**
 * What follows the head of an entry: the parts of a group, the keys of a drop or the bits of an
 * unmap; then the preserved or rewritten records. The inline chunk comes last (entry.ts).
 */
export interface EntryTail {
  readonly parts: readonly GroupPart[];
  /** For a drop: the keys of the unreferenced records to remove, all in the entry's branch. */
  readonly dropped: readonly DroppedKey[];
  /** For an unmap in a clone: which grains of the origin it hides (`hidesOrigin`). */
  readonly hidden: Buffer | null;
  /** Records that the entry copies for snapshots before it changes them. */
  readonly preserved: readonly PreservedRecord[];
  /** For a rewrite: whole records of the entry's grain. */
  readonly rewritten: readonly RewrittenRecord[];
}

export type DroppedKey = Pick<GrainKey, "grain" | "generation">;

/**
 * A grain's record as it was before the entry changed it. A snapshot or clone still reads that
 * content, so it is stored as a past record under the entry's generation.
 */
export interface PreservedRecord {
  readonly grain: number;
  readonly record: Buffer;
}

export interface RewrittenRecord {
  /** The generation in a past record's key, or 0 for the current record. */
  readonly generation: number;
  readonly record: Buffer;
}

const droppedKeysMax = 1024;
/** A key of a drop: grain[6], generation[4]. */
const droppedKeyBytes = 10;
/** Bytes per unit of the head's `partCount`: a group part, a dropped key or a bitmap byte. */
const partBytes: Partial<Record<EntryKind, number>> = {
  group: groupPartBytes,
  drop: droppedKeyBytes,
  unmap: 1,
};
/** A preserved record: grain[6], length[2], record. A rewritten one has generation[6] first. */
const preservedHeadBytes = 8;
export const preservedBytesMax = 256 * KiB;
// A group preserves the records of all its grains, or none.
assert(groupPartsMax * (preservedHeadBytes + grainRecordBytesMax) <= preservedBytesMax);
export const tailBytesMax = droppedKeysMax * droppedKeyBytes + preservedBytesMax;
assert(groupPartsMax * groupPartBytes <= droppedKeysMax * droppedKeyBytes);

export const emptyTail: EntryTail = {
  parts: [],
  dropped: [],
  hidden: null,
  preserved: [],
  rewritten: [],
};

export function partCountOf({ parts, dropped, hidden }: EntryTail): number {
  return parts.length + dropped.length + (hidden?.length ?? 0);
}

/** The encoded size of a record in the tail. */
export function preservedBytesOf({ record }: { readonly record: Buffer }): number {
  return preservedHeadBytes + record.length;
}

export function recordBytesIn({ preserved, rewritten }: EntryTail): number {
  let bytes = 0;
  for (const record of preserved) bytes += preservedBytesOf(record);
  for (const record of rewritten) bytes += preservedBytesOf(record);
  return bytes;
}

/** The bytes of the tail before the preserved records. */
export function partsBytesOf(kind: EntryKind, partCount: number): number {
  return partCount * (partBytes[kind] ?? 0);
}

/** Returns the offset after the last byte written. */
export function writeTail(out: Buffer, tail: EntryTail, from: number): number {
  const { parts, dropped, hidden, preserved, rewritten } = tail;
  let at = parts.length > 0 ? writeGroupParts(out, parts, from) : from;
  for (const { grain, generation } of dropped) {
    at = out.writeUIntBE(grain, at, 6);
    at = out.writeUInt32BE(generation, at);
  }
  if (hidden !== null) at += hidden.copy(out, at);
  for (const { grain, record } of preserved) at = writeRecord(out, grain, record, at);
  for (const { generation, record } of rewritten) at = writeRecord(out, generation, record, at);
  return at;
}

function writeRecord(out: Buffer, number: number, record: Buffer, from: number): number {
  const at = out.writeUInt16BE(record.length, out.writeUIntBE(number, from, 6));
  return at + record.copy(out, at);
}

/** Decodes and copies the tail at `from`. Null if it is malformed or incomplete. */
export function readTail(
  bytes: Buffer,
  from: number,
  kind: EntryKind,
  partCount: number,
  preservedBytes: number,
): EntryTail | null {
  if (partCount === 0 && preservedBytes === 0) return emptyTail;
  const preservedAt = from + partsBytesOf(kind, partCount);
  const end = preservedAt + preservedBytes;
  if (end > bytes.length || partCount > droppedKeysMax) return null;
  const parts = kind === "group" ? readGroupParts(bytes, from, partCount) : [];
  const preserved = readPreserved(bytes.subarray(preservedAt, end));
  if (parts === null || preserved === null) return null;
  if (kind === "rewrite") {
    const rewritten = preserved.map(({ grain: generation, record }) => ({ generation, record }));
    const isInRange = rewritten.every(({ generation }) => generation <= uint32Max);
    return isInRange ? { ...emptyTail, rewritten } : null;
  }
  const dropped = kind === "drop" ? readDropped(bytes.subarray(from, preservedAt)) : [];
  const isHiding = kind === "unmap" && partCount > 0;
  const hidden = isHiding ? Buffer.from(bytes.subarray(from, preservedAt)) : null;
  return { parts, dropped, hidden, preserved, rewritten: emptyTail.rewritten };
}

function readDropped(bytes: Buffer): DroppedKey[] {
  const keys: DroppedKey[] = [];
  for (let at = 0; at < bytes.length; at += droppedKeyBytes) {
    keys.push({ grain: bytes.readUIntBE(at, 6), generation: bytes.readUInt32BE(at + 6) });
  }
  return keys;
}

function readPreserved(bytes: Buffer): PreservedRecord[] | null {
  const records: PreservedRecord[] = [];
  for (let at = 0; at < bytes.length; ) {
    if (bytes.length - at < preservedHeadBytes) return null;
    const recordAt = at + preservedHeadBytes;
    const end = recordAt + bytes.readUInt16BE(at + 6);
    // Copied: a slice would keep the whole received buffer in memory.
    const record = Buffer.from(bytes.subarray(recordAt, end));
    if (end > bytes.length || decodeGrain(record) === null) return null;
    records.push({ grain: bytes.readUIntBE(at, 6), record });
    at = end;
  }
  return records;
}
