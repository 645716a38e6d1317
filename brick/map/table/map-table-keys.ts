import { assert } from "../../assert.ts";
import { keyAfter } from "../../platform/kv-key.ts";

/**
 * The key of a map record. `branch` is one line of a volume's history; `generation` is the counter
 * that snapshots advance. A grain's live record has generation 0. An old version kept for snapshots
 * (a past record) is stored under `pastBranch(branch)` and the generation that overwrote it.
 */
export interface GrainKey {
  branch: number;
  grain: number;
  generation: number;
}

/** Every replica has a base table. While it catches up, new entries go to an overlay table. */
export type TableKind = "base" | "overlay";

/** Identifies one of a brick's map tables. */
export interface TableName {
  readonly kind: TableKind;
  readonly shard: number;
  readonly incarnation: number;
}

/** A key or record of the map in the key-value store is damaged. The brick must not serve it. */
export class MapTableError extends Error {
  override readonly name = "MapTableError";
}

const noteNameBytesMax = 64;

/**
 * Keys of the map in the key-value store, big-endian:
 *
 *     record: 0x02, kind[1] (1 base, 2 overlay), shard[2], incarnation[4], branch[6], grain[6],
 *             generation[4]; the value is a grain record (grain.ts)
 *     state:  0x02, 3, shard[2]; the value is the replica's part of the checkpoint
 *     note:   0x02, 4, name[up to 64]
 */
export const keyPrefix = 2;
export const kindByte = { base: 1, overlay: 2 } as const;
export const stateByte = 3;
export const noteByte = 4;
export const tablePrefixBytes = 8;
const recordKeyBytes = 24;
export const uint32Max = 2 ** 32 - 1;
export const uint48Max = 2 ** 48 - 1;

/** Whether a table can be scanned for these grains: the grain after them needs a key too. */
export function isScannable(firstGrain: number, grainCount: number): boolean {
  return firstGrain + grainCount <= uint48Max;
}

/** Appended to a table's prefix, this sorts after all of the table's records. */
const aboveRecords = Buffer.alloc(recordKeyBytes - tablePrefixBytes + 1, 0xff);
export const recordsEnd = Buffer.from([keyPrefix, stateByte]);

export function tablePrefix(kind: TableKind, shard: number, incarnation: number): Buffer {
  const prefix = Buffer.allocUnsafe(tablePrefixBytes);
  writePrefix(prefix, kind, shard, incarnation);
  return prefix;
}

function writePrefix(out: Buffer, kind: TableKind, shard: number, incarnation: number): void {
  out[0] = keyPrefix;
  out[1] = kindByte[kind];
  out.writeUInt16BE(shard, 2);
  out.writeUInt32BE(incarnation, 4);
}

function writeKey(out: Buffer, branch: number, grain: number, generation: number): void {
  assert(branch <= uint48Max && grain <= uint48Max && generation <= uint32Max);
  let at = out.writeUIntBE(branch, tablePrefixBytes, 6);
  at = out.writeUIntBE(grain, at, 6);
  at = out.writeUInt32BE(generation, at);
  assert(at === recordKeyBytes);
}

export function recordKey(table: TableName, { branch, grain, generation }: GrainKey): Buffer {
  const out = Buffer.allocUnsafe(recordKeyBytes);
  writePrefix(out, table.kind, table.shard, table.incarnation);
  writeKey(out, branch, grain, generation);
  return out;
}

export function keyIn(prefix: Buffer, key: GrainKey): Buffer {
  const out = Buffer.allocUnsafe(recordKeyBytes);
  prefix.copy(out);
  writeKey(out, key.branch, key.grain, key.generation);
  return out;
}

/** The range of a table's keys after `after` and up to `last`. Null means the table's edge. */
export function keysBetween(prefix: Buffer, after: GrainKey | null, last: GrainKey | null) {
  return {
    start: after === null ? prefix : keyAfter(keyIn(prefix, after)),
    end: last === null ? Buffer.concat([prefix, aboveRecords]) : keyAfter(keyIn(prefix, last)),
  };
}

/** A table, and a range of its keys in the store. */
export interface TableRange extends TableName {
  start: Buffer;
  readonly end: Buffer;
}

/** The whole table to which a record's key, or a table's prefix, belongs. */
export function tableOfKey(key: Buffer): TableRange {
  const range = keysBetween(key.subarray(0, tablePrefixBytes), null, null);
  const kind = key[1] === kindByte.base ? "base" : "overlay";
  return { kind, shard: key.readUInt16BE(2), incarnation: key.readUInt32BE(4), ...range };
}

export function parseKey(key: Buffer): GrainKey {
  if (key.length !== recordKeyBytes) throw new MapTableError("a key in the map table is damaged");
  return {
    branch: key.readUIntBE(tablePrefixBytes, 6),
    grain: key.readUIntBE(tablePrefixBytes + 6, 6),
    generation: key.readUInt32BE(tablePrefixBytes + 12),
  };
}

/** The order of the keys in the store. */
export function compareKeys(a: GrainKey, b: GrainKey): number {
  return a.branch - b.branch || a.grain - b.grain || a.generation - b.generation;
}

export function stateKey(shard: number): Buffer {
  const key = Buffer.from([keyPrefix, stateByte, 0, 0]);
  key.writeUInt16BE(shard, 2);
  return key;
}

export function noteKey(name: string): Buffer {
  const key = Buffer.concat([Buffer.from([keyPrefix, noteByte]), Buffer.from(name)]);
  assert(key.length > 2 && key.length <= 2 + noteNameBytesMax);
  return key;
}
