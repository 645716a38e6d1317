import { assert } from "../../assert.ts";
import { noOwner, type Owner, readOwner } from "../../chunk/owner.ts";
import { pooledZeros } from "../../memory/pooled-zeros.ts";
import { writeUint64 } from "../../memory/uint64.ts";
import { type BrickNumber, sectorsPerGrain } from "../../sizes.ts";
import { decodeGrain, hasChunk, holdersMax, isPart, withKeyDomain } from "../table/grain.ts";
import { type HeldChunk, partsOf, type StoredPart } from "../table/stored-parts.ts";
import { type EntryKind, entryKinds } from "./entry-kinds.ts";
import {
  type EntryTail,
  partCountOf,
  partsBytesOf,
  readTail,
  recordBytesIn,
  tailBytesMax,
  writeTail,
} from "./entry-tail.ts";
import type { MapChange } from "./group.ts";

/** One entry of a shard's log. Fields that a kind does not use are 0 or empty. */
export interface Entry extends EntryTail {
  readonly kind: EntryKind;
  readonly shard: number;
  /** The entry's position in the shard's log, counted from 1 without gaps. */
  readonly op: number;
  /** The newest view in which this replica accepted the entry. */
  view: number;
  readonly branch: number;
  /**
   * A generation, the counter that each snapshot advances. A gateway's change has the current one.
   * A fence has the one that it starts, or 0. A drop, a rehint and a rewrite have 0, because their
   * tails give the generation of each changed record.
   */
  readonly generation: number;
  /** The gateway's attachment epoch and request number. Both 0 if the shard made the entry. */
  readonly epoch: number;
  readonly sequence: number;
  /** The gateway has received the replies to all lower sequence numbers. */
  readonly lowWater: number;
  /** For a change of several grains (a group), this is the first grain. */
  readonly grain: number;
  /** How many whole grains an unmap covers; 0 if the entry covers sectors of one grain. */
  readonly grainCount: number;
  readonly firstSector: number;
  readonly sectorCount: number;
  /** Where the data starts in its chunk, and the chunk's size. A write has 0 and `sectorCount`. */
  readonly chunkSector: number;
  readonly chunkSectors: number;
  /** The chunk's 32-byte key. Null unless `kind` is write or reference. */
  readonly key: Buffer | null;
  readonly owner: Owner;
  holders: readonly BrickNumber[];
  /** For a write or a reference, the chunk's encryption key domain (see `Extent`). */
  readonly keyDomain?: number | undefined;
  readonly clusterTimeMs: number;
  readonly gcEpoch: number;
  /** The length of the inline chunk; 0 if the chunk was stored separately. */
  readonly inlineBytes: number;
  /** The inline chunk's bytes; null if they are only in the chunk store. */
  inline: Buffer | null;
  /** Caches the last encoded head: the log and all backup replicas usually get the same bytes. */
  encoded?: { view: number; commitOp: number; withInline: boolean; head: Buffer };
}

/** Every change of grains that the entry makes, whatever its kind. */
export function changesOf(entry: Entry): readonly MapChange[] {
  switch (entry.kind) {
    case "write":
    case "reference":
    case "unmap":
      return [entry];
    case "group":
      return entry.parts;
    case "fence":
    case "cancel":
    case "rehint":
    case "noop":
    case "retire":
    case "preserve":
    case "drop":
    case "rewrite":
      return [];
  }
}

/** Every chunk and fragment that the entry references, also through preserved records. */
export function chunksOf(entry: Entry): readonly StoredPart[] {
  return [...newChunksOf(entry), ...chunksIn(entry.preserved)].flatMap(partsOf);
}

function chunksIn(records: readonly { readonly record: Buffer }[]): HeldChunk[] {
  return records.flatMap(({ record }) => decodeGrain(record)!.extents.filter(hasChunk));
}

/** The chunks that the entry names, except in preserved records. A hint may name a fragment. */
export function newChunksOf(entry: Entry): readonly HeldChunk[] {
  const { key, owner, holders, parts, hints, rewritten } = entry;
  if (hints.length > 0) return hints;
  if (rewritten.length > 0) return chunksIn(rewritten);
  const chunks = key === null ? [] : [{ key, owner, holders }];
  for (const part of parts) {
    if (part.key !== null) chunks.push({ key: part.key, owner: part.owner, holders: part.holders });
  }
  return chunks;
}

/** Where in the volume the entry's chunk was written. The chunk store records this with it. */
export function originOf({ branch, grain, firstSector, sequence }: Entry) {
  return { branch, grain, firstSector, sequence };
}

export const entryHeadBytes = 160;
/** The maximum size of an encoded entry, not counting its inline chunk. */
export const entryBytesMax = entryHeadBytes + tailBytesMax;
const entryVersion = 1;
const flagInlineFollows = 1;
const flagInlineStored = 2;
const grainsPerUnmapMax = 1024;

/**
 * The head of an entry, version 1, big-endian, 160 bytes, on the wire and in the log alike. Its
 * tail (entry-tail.ts) and then its inline chunk follow it:
 *
 *     0 version[1] kind[1] flags[1] zero[1]   4 shard[2] holderCount[1] zero[1]
 *     8 view[4] generation[4]   16 zero[2] op[6]   24 zero[2] commitOp[6]   32 zero[2] branch[6]
 *     40 zero[2] epoch[6]   48 zero[2] sequence[6]   56 zero[2] lowWater[6]   64 zero[2] grain[6]
 *     72 grainCount[4] firstSector[1] sectorCount[1] chunkSector[1] chunkSectors[1]
 *     80 zero[2] clusterTime[6]
 *     88 gcEpoch[4] recordBytes[4]   96 holders[8 x 2]   112 key[32]
 *     144 inlineBytes[4] partCount[2] keyDomain[2]   152 owner[8]
 *
 * flags: 1 the inline chunk follows the head; 2 it is left out, being in the chunk store.
 * `chunkSector` and `chunkSectors` are zero in all kinds but a reference, `keyDomain` in all but a
 * write and a reference, `owner` in all but a write. `commitOp` is the primary's commit point when
 * the entry was sent.
 */
export function encodeEntryHead(entry: Entry, commitOp: number, withInline: boolean): Buffer {
  const { encoded, view } = entry;
  const same = encoded?.commitOp === commitOp && encoded.withInline === withInline;
  if (same && encoded.view === view) return encoded.head;
  const head = writeEntryHead(entry, commitOp, withInline);
  entry.encoded = { view, commitOp, withInline, head };
  return head;
}

function writeEntryHead(entry: Entry, commitOp: number, withInline: boolean): Buffer {
  const partCount = partCountOf(entry);
  const recordBytes = recordBytesIn(entry);
  const tailBytes = partsBytesOf(entry.kind, partCount) + recordBytes;
  const head = pooledZeros(entryHeadBytes + tailBytes);
  head[0] = entryVersion;
  head[1] = entryKinds.indexOf(entry.kind);
  if (entry.inlineBytes > 0) head[2] = withInline ? flagInlineFollows : flagInlineStored;
  head.writeUInt16BE(entry.shard, 4);
  head[6] = entry.holders.length;
  head.writeUInt32BE(entry.view, 8);
  head.writeUInt32BE(entry.generation, 12);
  head.writeUIntBE(entry.op, 18, 6);
  head.writeUIntBE(commitOp, 26, 6);
  head.writeUIntBE(entry.branch, 34, 6);
  head.writeUIntBE(entry.epoch, 42, 6);
  head.writeUIntBE(entry.sequence, 50, 6);
  head.writeUIntBE(entry.lowWater, 58, 6);
  head.writeUIntBE(entry.grain, 66, 6);
  head.writeUInt32BE(entry.grainCount, 72);
  head[76] = entry.firstSector;
  head[77] = entry.sectorCount;
  if (entry.kind === "reference") {
    head[78] = entry.chunkSector;
    head[79] = entry.chunkSectors;
  }
  head.writeUIntBE(entry.clusterTimeMs, 82, 6);
  head.writeUInt32BE(entry.gcEpoch, 88);
  head.writeUInt32BE(recordBytes, 92);
  assert(entry.holders.length <= holdersMax);
  for (let at = 0; at < entry.holders.length; at += 1) {
    head.writeUInt16BE(entry.holders[at]!, 96 + 2 * at);
  }
  entry.key?.copy(head, 112);
  head.writeUInt32BE(entry.inlineBytes, 144);
  if (entry.keyDomain !== undefined) head.writeUInt16BE(entry.keyDomain, 150);
  head.writeUInt16BE(partCount, 148);
  writeUint64(head, entry.owner, 152);
  if (tailBytes > 0) assert(writeTail(head, entry, entryHeadBytes) === head.length);
  return head;
}

export interface DecodedEntry {
  entry: Entry;
  commitOp: number;
  /** The offset of the first byte after this entry. */
  endBytes: number;
}

/** Decodes the entry at `at`, or returns null if it is malformed. `inline` is not copied. */
export function decodeEntry(bytes: Buffer, at: number): DecodedEntry | null {
  if (bytes.length - at < entryHeadBytes) return null;
  const head = bytes.subarray(at, at + entryHeadBytes);
  const kind = entryKinds[head[1]!];
  const holderCount = head[6]!;
  const inlineBytes = head.readUInt32BE(144);
  const flags = head[2]!;
  if (kind === undefined || holderCount > holdersMax) return null;
  if (head[0] !== entryVersion) return null;
  if (head[3] !== 0 || head[7] !== 0) return null;
  if (flags !== 0 && flags !== flagInlineFollows && flags !== flagInlineStored) return null;
  if ((flags === 0) !== (inlineBytes === 0)) return null;
  const firstSector = head[76]!;
  const sectorCount = head[77]!;
  if (firstSector + sectorCount > sectorsPerGrain) return null;
  const partCount = head.readUInt16BE(148);
  const isOfParts = kind === "group";
  const mustHaveParts = isOfParts || kind === "drop" || kind === "rehint";
  if (partCount === 0 ? mustHaveParts : !mustHaveParts && kind !== "unmap") return null;
  const recordBytes = head.readUInt32BE(92);
  const tail = readTail(bytes, at + entryHeadBytes, kind, partCount, recordBytes);
  if (tail === null) return null;
  const inlineAt = at + entryHeadBytes + partsBytesOf(kind, partCount) + recordBytes;
  const follows = flags === flagInlineFollows ? inlineBytes : 0;
  const endBytes = inlineAt + follows;
  if (endBytes > bytes.length) return null;
  const holders = new Array<BrickNumber>(holderCount);
  for (let index = 0; index < holderCount; index += 1) {
    holders[index] = head.readUInt16BE(96 + 2 * index);
  }
  const refers = kind === "reference";
  const keyDomain = head.readUInt16BE(150);
  if (keyDomain !== 0 && kind !== "write" && !refers) return null;
  const owner = readOwner(head, 152);
  if (owner === null || (owner !== noOwner && kind !== "write")) return null;
  const hasKey = kind === "write" || refers;
  const part = refers
    ? { chunkSector: head[78]!, chunkSectors: head[79]! }
    : { chunkSector: 0, chunkSectors: kind === "write" ? sectorCount : 0 };
  const grainCount = head.readUInt32BE(72);
  if ((kind === "write" || refers) && (sectorCount === 0 || grainCount !== 0)) return null;
  if (refers && (inlineBytes > 0 || !isPart(part, sectorCount))) return null;
  if (kind === "unmap" && (sectorCount === 0) === (grainCount === 0)) return null;
  if (grainCount > grainsPerUnmapMax) return null;
  if (tail.hidden !== null && partCount !== Math.ceil(Math.max(1, grainCount) / 8)) return null;
  // In a multi-grain entry (a group) these head fields must be 0: each part has its own.
  const isBare = holderCount + sectorCount + firstSector + grainCount + inlineBytes === 0;
  if (isOfParts && (!isBare || head.readUIntBE(66, 6) !== tail.parts[0]!.grain)) return null;
  const entry: Entry = {
    kind,
    shard: head.readUInt16BE(4),
    op: head.readUIntBE(18, 6),
    view: head.readUInt32BE(8),
    branch: head.readUIntBE(34, 6),
    generation: head.readUInt32BE(12),
    epoch: head.readUIntBE(42, 6),
    sequence: head.readUIntBE(50, 6),
    lowWater: head.readUIntBE(58, 6),
    grain: head.readUIntBE(66, 6),
    grainCount,
    firstSector,
    sectorCount,
    chunkSector: part.chunkSector,
    chunkSectors: part.chunkSectors,
    // Copied: a slice would keep the whole received buffer in memory.
    key: hasKey ? Buffer.from(head.subarray(112, 144)) : null,
    owner,
    holders,
    ...tail,
    clusterTimeMs: head.readUIntBE(82, 6),
    gcEpoch: head.readUInt32BE(88),
    inlineBytes,
    inline: follows > 0 ? bytes.subarray(inlineAt, endBytes) : null,
  };
  return { entry: withKeyDomain(entry, keyDomain), commitOp: head.readUIntBE(26, 6), endBytes };
}
