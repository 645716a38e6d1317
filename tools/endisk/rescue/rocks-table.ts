import { zstdDecompressSync } from "node:zlib";

/**
 * Reads RocksDB's table files without RocksDB, when it cannot open them: because its list of files
 * is damaged, or a table's own index. The format is that of RocksDB 9 (`block_based_table`) with
 * XXH3 checksums.
 *
 * A table begins with its data blocks, one after the other. Each has a trailer of 5 bytes:
 *
 *     block:   pairs, the offset of each restart[4], the first of which is 0, their count[4]
 *     pair:    shared, unshared and value length as varints, the unshared end of the key, the value
 *     trailer: compression[1], checksum[4]
 *     compressed block: its length as a varint, a Zstandard frame
 *
 * A key ends in 8 bytes: type[1] and sequence[7]. All numbers are little-endian.
 */

/** One put or delete in a table. */
export interface TableChange {
  readonly key: Buffer;
  /** Null if the key was deleted. */
  readonly value: Buffer | null;
  /** RocksDB's sequence number. For each key, the change with the highest one wins. */
  readonly sequence: number;
}

/** The byte range of a block in its file, without the trailer. */
export interface BlockPlace {
  readonly atBytes: number;
  readonly endBytes: number;
}

/** The readable parts of a table. */
export interface SalvagedTable {
  /** The intact data blocks, in order. */
  readonly blocks: readonly BlockPlace[];
  /** The key ranges of damaged blocks. `end` is null if the damage reaches the table's end. */
  readonly gaps: readonly { readonly first: Buffer; readonly end: Buffer | null }[];
}

/** The lower 32 bits of the bytes' XXH3 hash. */
export type Hash = (bytes: Buffer) => number;

interface FoundBlock extends BlockPlace {
  /**
   * The per-file salt of RocksDB's checksums, recovered from this block's stored checksum. All real
   * blocks of a file give the same value; bytes that only look like a block do not.
   */
  readonly context: number;
}

const trailerBytes = 5;
const compressions = { none: 0, zstd: 7 } as const;
/** RocksDB multiplies the compression type by this factor, and mixes it into the checksum. */
const compressionFactor = 0x6b9083d9;
const zstdMagic = 0xfd2fb528;
const changeBytes = 8;
const changeTypes = { removed: 0, put: 1, removedOnce: 7 } as const;
/** The longest key that END stores. */
const keyBytesMax = 128;
/** The prefix of all table properties, and the property that holds the size of the data blocks. */
const propertyStart = "rocksdb.";
const sizeProperty = Buffer.from("rocksdb.data.size");

export function salvageTable(bytes: Buffer, hash: Hash): SalvagedTable {
  const whole = blocksIn(bytes, hash);
  const contentOf = ({ atBytes, endBytes }: BlockPlace) => bytes.subarray(atBytes, endBytes);
  const dataBytes = whole
    .map((block) => dataSizeIn(contentOf(block)))
    .find((size) => size !== null);
  const blocks: BlockPlace[] = [];
  const gaps: { first: Buffer; end: Buffer | null }[] = [];
  const noteGap = (end: Buffer | null) => {
    const changes = blocks.slice(-1).flatMap((last) => [...changesIn(contentOf(last))]);
    gaps.push({ first: changes.at(-1)?.key ?? Buffer.alloc(0), end });
  };
  let nextBytes = 0;
  let before = Buffer.alloc(0);
  for (const block of whole) {
    // Stop at the end of the data blocks: only the table's index and properties follow.
    if (dataBytes !== undefined && block.atBytes >= dataBytes) break;
    const first = changesIn(contentOf(block)).next().value;
    if (first === undefined || first.key.compare(before) <= 0) continue;
    if (block.atBytes > nextBytes) noteGap(first.key);
    blocks.push(block);
    nextBytes = block.endBytes + trailerBytes;
    before = first.key;
  }
  if (nextBytes !== dataBytes) noteGap(null);
  return { blocks, gaps };
}

/** The size of the table's data blocks, or null if this is not the properties block. */
function dataSizeIn(block: Buffer): number | null {
  if (!block.includes(propertyStart)) return null;
  for (const { key, value } of pairsIn(block)) {
    if (key.equals(sizeProperty)) return new Varints(value, 0).next();
  }
  return null;
}

/** Finds all intact blocks in order, including the metadata blocks after the data. */
function blocksIn(bytes: Buffer, hash: Hash): FoundBlock[] {
  const byContext = new Map<number, FoundBlock[]>();
  let most: FoundBlock[] = [];
  for (let at = 0; at < bytes.length;) {
    const endBytes = endOfPairs(bytes, at) ?? endOfFrame(bytes, at);
    const block = endBytes === null ? null : blockAt(bytes, at, endBytes, hash);
    const alike = block === null ? [] : (byContext.get(block.context) ?? []);
    // Skip false matches: their checksum salt differs from that of most blocks.
    if (block === null || (most.length > 1 && alike !== most)) {
      at += 1;
      continue;
    }
    alike.push(block);
    byContext.set(block.context, alike);
    if (alike.length > most.length) most = alike;
    // Until a second block has the same salt, this may be a false match that spans real blocks.
    at = alike.length > 1 ? block.endBytes + trailerBytes : at + 1;
  }
  return most.length > 1 ? most : [];
}

function blockAt(bytes: Buffer, atBytes: number, endBytes: number, hash: Hash): FoundBlock | null {
  if (endBytes + trailerBytes > bytes.length) return null;
  const sum = hash(bytes.subarray(atBytes, endBytes));
  const computed = sum ^ Math.imul(bytes[endBytes]!, compressionFactor);
  const difference = bytes.readUInt32LE(endBytes + 1) - computed;
  // No table reaches 4 GiB, so the offset's upper half can be ignored.
  return { atBytes, endBytes, context: (difference ^ atBytes) >>> 0 };
}

/** The end of the uncompressed block that starts at `atBytes`, or null if none starts there. */
function endOfPairs(bytes: Buffer, atBytes: number): number | null {
  // The first key of a block shares no prefix, and is not empty.
  if (bytes[atBytes] !== 0 || bytes[atBytes + 1] === 0) return null;
  const varints = new Varints(bytes, atBytes);
  let keyBytes = 0;
  // The entries end at the restart array, which starts with four zero bytes. No entry does.
  while (varints.at + 4 <= bytes.length && bytes.readUInt32LE(varints.at) !== 0) {
    const shared = varints.next();
    const unshared = varints.next();
    const valueBytes = varints.next();
    if (shared > keyBytes || shared + unshared > keyBytesMax) return null;
    keyBytes = shared + unshared;
    varints.at += unshared + valueBytes;
  }
  let before = 0;
  for (let count = 1, at = varints.at + 4; at + 5 <= bytes.length; count += 1, at += 4) {
    const value = bytes.readUInt32LE(at);
    if (value === count) return bytes[at + 4] === compressions.none ? at + 4 : null;
    if (value <= before) return null;
    before = value;
  }
  return null;
}

/** The end of the Zstandard block (RFC 8878) that starts at `atBytes`, or null if there is none. */
function endOfFrame(bytes: Buffer, atBytes: number): number | null {
  const varints = new Varints(bytes, atBytes);
  varints.next();
  const { at } = varints;
  if (at + 5 > bytes.length || bytes.readUInt32LE(at) !== zstdMagic) return null;
  const flags = bytes[at + 4]!;
  const isSingle = (flags & 32) !== 0;
  const dictionaryBytes = [0, 1, 2, 4][flags & 3]!;
  const sizeBytes = [isSingle ? 1 : 0, 2, 4, 8][flags >> 6]!;
  let blockAt = at + 5 + (isSingle ? 0 : 1) + dictionaryBytes + sizeBytes;
  while (blockAt + 3 <= bytes.length) {
    const header = bytes.readUIntLE(blockAt, 3);
    const isRepeated = ((header >> 1) & 3) === 1;
    blockAt += 3 + (isRepeated ? 1 : header >> 3);
    if ((header & 1) === 0) continue;
    const endBytes = blockAt + ((flags & 4) === 0 ? 0 : 4);
    return bytes[endBytes] === compressions.zstd ? endBytes : null;
  }
  return null;
}

/** The changes in a data block, sorted by key, then newest first. */
export function* changesIn(block: Buffer): IterableIterator<TableChange> {
  for (const { key, value } of pairsIn(block)) {
    const keyEnd = key.length - changeBytes;
    const type = key[keyEnd];
    const isRemoved = type === changeTypes.removed || type === changeTypes.removedOnce;
    if (type !== changeTypes.put && !isRemoved) return;
    const sequence = key.readUIntLE(keyEnd + 1, 6);
    yield { key: key.subarray(0, keyEnd), value: isRemoved ? null : value, sequence };
  }
}

function* pairsIn(block: Buffer): IterableIterator<{ key: Buffer; value: Buffer }> {
  let bytes = block;
  if (block[0] !== 0) {
    const varints = new Varints(block, 0);
    varints.next();
    bytes = zstdDecompressSync(block.subarray(varints.at));
  }
  const endBytes = bytes.length - 4 - 4 * bytes.readUInt32LE(bytes.length - 4);
  const varints = new Varints(bytes, 0);
  let before = Buffer.alloc(0);
  while (varints.at < endBytes) {
    const shared = varints.next();
    const unshared = varints.next();
    const valueBytes = varints.next();
    const valueAt = varints.at + unshared;
    const key = Buffer.allocUnsafe(shared + unshared);
    before.copy(key, 0, 0, shared);
    bytes.copy(key, shared, varints.at, valueAt);
    varints.at = valueAt + valueBytes;
    yield { key, value: bytes.subarray(valueAt, varints.at) };
    before = key;
  }
}

class Varints {
  readonly #bytes: Buffer;
  at: number;

  constructor(bytes: Buffer, at: number) {
    this.#bytes = bytes;
    this.at = at;
  }

  /** Reads the next varint. Bytes beyond the end of the buffer count as zeros. */
  next(): number {
    let value = 0;
    for (let factor = 1; factor <= 2 ** 28; factor *= 128) {
      const byte = this.#bytes[this.at] ?? 0;
      this.at += 1;
      value += (byte % 128) * factor;
      if (byte < 128) break;
    }
    return value;
  }
}
