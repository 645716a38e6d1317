import { assert } from "../../assert.ts";
import { type OwnedKey, ownedKeyBytes, readOwnedKey, writeOwnedKey } from "../../chunk/owner.ts";
import { type BrickNumber, KiB } from "../../sizes.ts";
import {
  decodeGrain,
  grainRecordBytesMax,
  holdersMax,
  readHolders,
  writeHolders,
  zeroKey,
} from "../table/grain.ts";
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
 * The variable-length part of a log entry, between its fixed head and its inline chunk (entry.ts).
 * It holds a group's parts, a drop's keys, a rehint's hints or an unmap's bitmap, and then whole
 * map records.
 */
export interface EntryTail {
  readonly parts: readonly GroupPart[];
  /** Only in a `drop` entry: the keys of the unreferenced map records that it removes. */
  readonly dropped: readonly DroppedKey[];
  /** Only in a `rehint` entry. */
  readonly hints: readonly Hint[];
  /** Only in a clone's unmap: a bitmap of the grains whose origin data must now read as zeros. */
  readonly hidden: Buffer | null;
  /** The old map records that this entry saves for snapshots before it overwrites them. */
  readonly preserved: readonly PreservedRecord[];
  /** Only in a `rewrite` entry: the new map records that replace those of the entry's grain. */
  readonly rewritten: readonly RewrittenRecord[];
}

export type DroppedKey = Pick<GrainKey, "grain" | "generation">;

/** The bricks that hold a chunk, for the record with this key in the entry's branch. */
export interface Hint extends Pick<GrainKey, "grain" | "generation">, OwnedKey {
  readonly holders: readonly BrickNumber[];
}

/**
 * A grain's map record as it was before a log entry changed it. A snapshot or clone still reads
 * that content, so a copy (a "past record") is stored under the entry's snapshot generation.
 */
export interface PreservedRecord {
  readonly grain: number;
  readonly record: Buffer;
}

export interface RewrittenRecord {
  /** 0 for the grain's live record; else the generation in the key of a snapshot's record. */
  readonly generation: number;
  readonly record: Buffer;
}

export const droppedKeysMax = 1024;
/** The encoded size of a dropped record's key: grain[6], generation[4]. */
const droppedKeyBytes = 10;
/** The most hints in one `rehint` entry. */
export const hintsMax = 128;
/** The encoded size of a hint: grain[6], generation[4], holders[8 x 2], key[32], owner[8]. */
const hintBytes = droppedKeyBytes + 2 * holdersMax + ownedKeyBytes;
/** The size of each item that `partCount` counts. Those of an unmap are its bitmap's bytes. */
const partBytes: Partial<Record<EntryKind, number>> = {
  group: groupPartBytes,
  drop: droppedKeyBytes,
  rehint: hintBytes,
  unmap: 1,
};
/** The header of a preserved record: grain[6], length[2]. Rewritten ones prepend generation[6]. */
const preservedHeadBytes = 8;
export const preservedBytesMax = 288 * KiB;
// An atomic group cannot be split, so the old records of all its grains must fit one entry.
assert(groupPartsMax * (preservedHeadBytes + grainRecordBytesMax) <= preservedBytesMax);
export const tailBytesMax = droppedKeysMax * droppedKeyBytes + preservedBytesMax;
assert(groupPartsMax * groupPartBytes <= droppedKeysMax * droppedKeyBytes);
assert(hintsMax * hintBytes <= droppedKeysMax * droppedKeyBytes);

export const emptyTail: EntryTail = {
  parts: [],
  dropped: [],
  hints: [],
  hidden: null,
  preserved: [],
  rewritten: [],
};

export function partCountOf({ parts, dropped, hints, hidden }: EntryTail): number {
  return parts.length + dropped.length + hints.length + (hidden?.length ?? 0);
}

export function preservedBytesOf({ record }: { readonly record: Buffer }): number {
  return preservedHeadBytes + record.length;
}

export function recordBytesIn({ preserved, rewritten }: EntryTail): number {
  let bytes = 0;
  for (const record of preserved) bytes += preservedBytesOf(record);
  for (const record of rewritten) bytes += preservedBytesOf(record);
  return bytes;
}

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
  for (const hint of tail.hints) {
    const { grain, generation, holders } = hint;
    at = writeHolders(out, holders, out.writeUInt32BE(generation, out.writeUIntBE(grain, at, 6)));
    at = writeOwnedKey(out, hint, at);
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
  if (kind === "rehint") {
    const isValid = partCount <= hintsMax && preserved.length === 0;
    const hints = isValid ? readHints(Buffer.from(bytes.subarray(from, preservedAt))) : null;
    return hints && { ...emptyTail, hints };
  }
  const dropped = kind === "drop" ? readDropped(bytes.subarray(from, preservedAt)) : [];
  const isHiding = kind === "unmap" && partCount > 0;
  const hidden = isHiding ? Buffer.from(bytes.subarray(from, preservedAt)) : null;
  const { hints, rewritten } = emptyTail;
  return { parts, dropped, hints, hidden, preserved, rewritten };
}

function readDropped(bytes: Buffer): DroppedKey[] {
  const keys: DroppedKey[] = [];
  for (let at = 0; at < bytes.length; at += droppedKeyBytes) {
    keys.push({ grain: bytes.readUIntBE(at, 6), generation: bytes.readUInt32BE(at + 6) });
  }
  return keys;
}

function readHints(bytes: Buffer): Hint[] | null {
  const hints: Hint[] = [];
  for (let at = 0; at < bytes.length; at += hintBytes) {
    const holders = readHolders(bytes, at + droppedKeyBytes);
    const chunk = readOwnedKey(bytes, at + hintBytes - ownedKeyBytes);
    if (holders === null || chunk === null || chunk.key.equals(zeroKey)) return null;
    const [grain, generation] = [bytes.readUIntBE(at, 6), bytes.readUInt32BE(at + 6)];
    hints.push({ grain, generation, holders, ...chunk });
  }
  return hints;
}

function readPreserved(bytes: Buffer): PreservedRecord[] | null {
  const records: PreservedRecord[] = [];
  for (let at = 0; at < bytes.length;) {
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
