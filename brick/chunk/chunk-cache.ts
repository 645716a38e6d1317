import { allocateForRead } from "../memory/lent-memory.ts";
import { KiB, MiB } from "../sizes.ts";
import { chunkKeyBytes } from "./key.ts";

/** The cache allocates and evicts memory in slabs ("pieces") of 1/16 its size, at least 64 KiB. */
const pieceShare = 1 / 16;
const pieceBytesMin = 64 * KiB;
const pieceBytesMax = MiB;
/** The cache needs at least three slabs: two in use, so that one can be evicted, and a spare. */
const piecesMin = 3;
const entriesMin = 64;
/** Hash table buckets per entry. */
const tableShare = 2;
/** The number of slots, per cache entry, for remembering keys that were seen only once. */
const firstVisitsShare = 4;

/** A part number says what an entry holds: a whole chunk, its outboard or some blocks. */
export const wholePart = 0;
export const outboardPart = 1;
/** Upper bound for the number of blocks in a chunk. */
const blocksMax = 256;

/** The number that identifies the cache entry for blocks [first, first + count) of a chunk. */
export function blocksPart(first: number, count: number): number {
  return outboardPart + 1 + first * blocksMax + count;
}

const noEntry = -1;

/**
 * Caches chunks and parts of chunks by key. It uses at most `bytesMax`, including its tables.
 *
 * Entries are appended to slabs of memory ("pieces"). A full cache reuses its oldest slab, after
 * moving the entries that were read to the newest. Once full, it admits a chunk only on its second
 * put, so that a scan does not evict everything. Outboards (a chunk's slice hashes) are always
 * admitted, because they are small and serve every read of their chunk.
 *
 * Data is copied in and out: thousands of long-lived buffers would fragment the C library's heap,
 * and evicted ones would stay until a garbage collection. The tables are flat arrays, because a Map
 * with string keys costs several CPU cache misses per look-up, and a read makes three.
 *
 * Without it, small reads of 4 MiB of data take 137 % more CPU time. Without a holder's cache of
 * outboards, small reads from the disk take 12 % more.
 */
export class ChunkCache {
  readonly #bytesMax: number;
  readonly #pieceBytes: number;
  /** The memory slabs, oldest first. Only the first `#usedBytes` of the last slab are in use. */
  readonly #pieces: Buffer[] = [];
  #usedBytes = 0;
  /** The most recently evicted slab, kept for reuse. */
  #spare: Buffer | null = null;
  /** The sequence number of the oldest slab. It wraps around at 2^32. */
  #firstPiece = 0;
  /** A hash table with open addressing: each bucket holds an entry's number, or `noEntry`. */
  #table = new Int32Array(entriesMin * tableShare).fill(noEntry);
  /** The entries form a ring buffer in insertion order. This is the index of the oldest. */
  #first = 0;
  #count = 0;
  // The following arrays hold one element per cache entry, indexed by entry number.
  #keys = new Uint8Array(entriesMin * chunkKeyBytes);
  #hashes = new Uint32Array(entriesMin);
  #parts = new Uint32Array(entriesMin);
  #piecesOf = new Uint32Array(entriesMin);
  #offsets = new Uint32Array(entriesMin);
  #lengths = new Uint32Array(entriesMin);
  /** A flag per entry, set on a cache hit, which lets the entry survive an eviction. */
  #used = new Uint8Array(entriesMin);
  /** Fingerprints of keys seen only once. Null until the cache has been full. */
  #firstVisits: Uint32Array | null = null;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
    this.#pieceBytes = Math.floor(
      Math.max(pieceBytesMin, Math.min(pieceBytesMax, bytesMax * pieceShare)),
    );
  }

  get bytes(): number {
    if (this.#pieces.length === 0) return 0;
    return this.#keptBytes + (this.#spare?.length ?? 0);
  }

  /** Whether the whole chunk is cached. Does not count as a use. */
  has(key: Buffer): boolean {
    return this.#find(key, wholePart, hashOf(key, wholePart)) !== noEntry;
  }

  /** Returns a copy of the cached bytes, or of a range of them. `giveBack` frees a large copy. */
  get(
    key: Buffer,
    part = wholePart,
    fromBytes = 0,
    lengthBytes = Number.POSITIVE_INFINITY,
  ): Buffer | undefined {
    const entry = this.#find(key, part, hashOf(key, part));
    if (entry === noEntry) return undefined;
    this.#used[entry] = 1;
    const bytes = this.#bytesOf(entry).subarray(fromBytes, fromBytes + lengthBytes);
    const copy = allocateForRead(bytes.length);
    copy.set(bytes);
    return copy;
  }

  /** Caches a copy of verified bytes. A full cache admits a chunk only on its second put. */
  put(key: Buffer, bytes: Buffer, part = wholePart): void {
    if (bytes.length > this.#pieceBytes || this.#bytesMax < piecesMin * this.#pieceBytes) return;
    const hash = hashOf(key, part);
    // Equal keys mean equal bytes, so an existing entry is never replaced.
    if (this.#find(key, part, hash) !== noEntry) return;
    if (part !== outboardPart && !this.#isSecondVisit(key, part, hash)) return;
    this.#add(key, part, hash, bytes);
    // Leave room for one slab, because an evicted slab stays allocated until it is reused.
    const keptBytesMax = this.#bytesMax - this.#pieceBytes;
    while (this.#keptBytes > keptBytesMax && this.#pieces.length > 1) this.#dropOldest();
  }

  clear(): void {
    this.#table.fill(noEntry);
    this.#pieces.length = 0;
    this.#spare = null;
    this.#first = 0;
    this.#count = 0;
  }

  /** The memory taken by the slabs in use and by the look-up tables. */
  get #keptBytes(): number {
    const tables = this.#hashes.length * entryTableBytes + (this.#firstVisits?.byteLength ?? 0);
    return this.#pieces.length * this.#pieceBytes + tables;
  }

  #bytesOf(entry: number): Buffer {
    const from = this.#offsets[entry]!;
    const piece = this.#pieces[(this.#piecesOf[entry]! - this.#firstPiece) >>> 0]!;
    return piece.subarray(from, from + this.#lengths[entry]!);
  }

  #find(key: Buffer, part: number, hash: number): number {
    const mask = this.#table.length - 1;
    for (let at = hash & mask; ; at = (at + 1) & mask) {
      const entry = this.#table[at]!;
      if (entry === noEntry) return noEntry;
      if (this.#hashes[entry] !== hash || this.#parts[entry] !== part) continue;
      if (this.#isKeyOf(entry, key)) return entry;
    }
  }

  #isKeyOf(entry: number, key: Buffer): boolean {
    const keys = this.#keys;
    const from = entry * chunkKeyBytes;
    for (let at = 0; at < chunkKeyBytes; at += 1) if (keys[from + at] !== key[at]) return false;
    return true;
  }

  #add(key: Uint8Array, part: number, hash: number, bytes: Buffer): void {
    if (this.#count === this.#hashes.length) this.#grow();
    if (this.#pieces.length === 0 || this.#usedBytes + bytes.length > this.#pieceBytes) {
      this.#pieces.push(this.#spare ?? Buffer.allocUnsafeSlow(this.#pieceBytes));
      this.#spare = null;
      this.#usedBytes = 0;
    }
    const entry = (this.#first + this.#count) & (this.#hashes.length - 1);
    this.#count += 1;
    bytes.copy(this.#pieces.at(-1)!, this.#usedBytes);
    this.#keys.set(key, entry * chunkKeyBytes);
    this.#hashes[entry] = hash;
    this.#parts[entry] = part;
    this.#piecesOf[entry] = this.#firstPiece + this.#pieces.length - 1;
    this.#offsets[entry] = this.#usedBytes;
    this.#lengths[entry] = bytes.length;
    this.#used[entry] = 0;
    this.#usedBytes += bytes.length;
    this.#insertIntoTable(entry);
  }

  #insertIntoTable(entry: number): void {
    const mask = this.#table.length - 1;
    let at = this.#hashes[entry]! & mask;
    while (this.#table[at] !== noEntry) at = (at + 1) & mask;
    this.#table[at] = entry;
  }

  /** Doubles the tables when the ring is full, keeping the entries in order. */
  #grow(): void {
    const first = this.#first;
    this.#keys = unrolled(this.#keys, first * chunkKeyBytes, Uint8Array);
    this.#hashes = unrolled(this.#hashes, first, Uint32Array);
    this.#parts = unrolled(this.#parts, first, Uint32Array);
    this.#piecesOf = unrolled(this.#piecesOf, first, Uint32Array);
    this.#offsets = unrolled(this.#offsets, first, Uint32Array);
    this.#lengths = unrolled(this.#lengths, first, Uint32Array);
    this.#used = unrolled(this.#used, first, Uint8Array);
    this.#first = 0;
    this.#table = new Int32Array(this.#hashes.length * tableShare).fill(noEntry);
    for (let entry = 0; entry < this.#count; entry += 1) this.#insertIntoTable(entry);
  }

  #removeFromTable(entry: number): void {
    const mask = this.#table.length - 1;
    let gap = this.#hashes[entry]! & mask;
    while (this.#table[gap] !== entry) gap = (gap + 1) & mask;
    // Linear probing: shift later entries into the gap, so that look-ups still find them.
    for (let at = (gap + 1) & mask; this.#table[at] !== noEntry; at = (at + 1) & mask) {
      const home = this.#hashes[this.#table[at]!]! & mask;
      if (((at - home) & mask) < ((at - gap) & mask)) continue;
      this.#table[gap] = this.#table[at]!;
      gap = at;
    }
    this.#table[gap] = noEntry;
  }

  #isSecondVisit(key: Buffer, part: number, hash: number): boolean {
    if (this.#firstVisits === null) return true;
    const at = hash & (this.#firstVisits.length - 1);
    const word = (key.readUInt32LE(4) ^ part) >>> 0;
    if (this.#firstVisits[at] === word) return true;
    this.#firstVisits[at] = word;
    return false;
  }

  #dropOldest(): void {
    this.#firstVisits ??= new Uint32Array(this.#hashes.length * firstVisitsShare);
    while (this.#count > 0 && this.#piecesOf[this.#first] === this.#firstPiece) {
      const entry = this.#first;
      const bytes = this.#bytesOf(entry);
      this.#removeFromTable(entry);
      this.#first = (entry + 1) & (this.#hashes.length - 1);
      this.#count -= 1;
      // Keep recently read entries, but at most half a slab of them, or eviction might never end.
      if (this.#used[entry] === 0 || this.#usedBytes + bytes.length > this.#pieceBytes / 2)
        continue;
      const from = entry * chunkKeyBytes;
      const key = this.#keys.slice(from, from + chunkKeyBytes);
      this.#add(key, this.#parts[entry]!, this.#hashes[entry]!, bytes);
    }
    this.#spare = this.#pieces.shift()!;
    this.#firstPiece = (this.#firstPiece + 1) >>> 0;
  }
}

/** Table memory for one entry: key, five numbers, a flag, and its hash buckets. */
const entryTableBytes = chunkKeyBytes + 5 * 4 + 1 + tableShare * 4;

function hashOf(key: Buffer, part: number): number {
  const word = key[0]! | (key[1]! << 8) | (key[2]! << 16) | (key[3]! << 24);
  return (word ^ Math.imul(part, 0x9e37_79b1)) >>> 0;
}

/** Copies a full ring buffer, oldest element (`first`) first, into an array of twice the size. */
function unrolled<T extends Uint8Array | Uint32Array>(
  ring: T,
  first: number,
  Table: new (length: number) => T,
): T {
  const table = new Table(ring.length * 2);
  table.set(ring.subarray(first));
  table.set(ring.subarray(0, first), ring.length - first);
  return table;
}
