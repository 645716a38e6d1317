import { assert } from "../assert.ts";
import { blake3 } from "../blake3.ts";
import { ReedSolomon } from "../codes/reed-solomon.ts";
import type { LentMemory } from "../memory/lent-memory.ts";
import { joined, totalBytes } from "../memory/parts.ts";
import { pooledIn } from "../memory/pooled-results.ts";
import { KiB, sectorBytes } from "../sizes.ts";
import {
  chunkBytesMax,
  chunkKey,
  chunkKeyBytes,
  keyEquals,
  newChunkKey,
  type OutboardKeeper,
} from "./key.ts";
import { hashSliceBytes, isSliced, outboardBytes, outboardOf } from "./outboard.ts";

/**
 * Copies of cold data take too much space. So a chunk can be cut into k data fragments and some
 * parity fragments, of which any k give it back. A brick stores a fragment like a chunk, under a
 * name that follows from the chunk's key. No record lists them, and no chunk depends on another.
 *
 * Name: the chunk's key, with byte 30 inverted and byte 31 replaced by 16 k + index.
 *
 * Fragment, version 1, big-endian:
 *
 *     hash of what follows[32] key[32] version[1] = 1 k[1] index[1] zero[1] chunk length[4]
 *     piece[chunk length / k] outboard
 *
 * The data pieces are consecutive parts of the chunk. If they are whole slices, each carries the
 * chunk's outboard, which proves a small read. The length is never a multiple of a sector, so no
 * host can write a chunk that passes for a fragment.
 */

const version = 1;
const keyAt = 32;
const versionAt = 64;
export const fragmentHeaderBytes = 72;
const parityMax = 4;

/** The values of k. */
export const dataFragmentCounts = [2, 4] as const;
/** Shorter chunks stay in copies. */
export const codedBytesMin = 4 * KiB;

/** Says which of a chunk's fragments this is. Those with an index below k hold its data. */
export interface FragmentPlace {
  readonly dataFragments: number;
  readonly index: number;
}

export interface Fragment extends FragmentPlace {
  readonly key: Buffer;
  readonly chunkBytes: number;
  readonly piece: Buffer;
}

/** The most fragments that a chunk has with this k. */
export function fragmentsMax(dataFragments: number): number {
  return dataFragments + parityMax;
}

function isPlace({ dataFragments, index }: FragmentPlace): boolean {
  const isKnown = dataFragmentCounts.some((count) => count === dataFragments);
  return isKnown && index < fragmentsMax(dataFragments);
}

/** The name under which a brick stores a fragment of the chunk `key`. It never equals the key. */
export function fragmentName(key: Buffer, dataFragments: number, index: number): Buffer {
  assert(isPlace({ dataFragments, index }), "no such fragment");
  const name = Buffer.from(key);
  name[30] = ~key[30]!;
  name[31] = 16 * dataFragments + index;
  return name;
}

/** What a fragment's name says, or null if it is none. One chunk key in 18 looks like a name. */
export function placeOfName(name: Buffer): FragmentPlace | null {
  const place = { dataFragments: name[31]! >> 4, index: name[31]! & 15 };
  return isPlace(place) ? place : null;
}

/** The names of all fragments that the chunk `key` can have with this k, by index. */
export function fragmentNames(key: Buffer, dataFragments: number): Buffer[] {
  const length = fragmentsMax(dataFragments);
  return Array.from({ length }, (_, index) => fragmentName(key, dataFragments, index));
}

/** The `fragmentNames` of the chunk that has this fragment. Naming twice restores byte 30. */
export function siblingNames(name: Buffer, { dataFragments }: FragmentPlace): Buffer[] {
  return fragmentNames(fragmentName(name, dataFragments, 0), dataFragments);
}

/** Whether a stored item of this length is a fragment, and not a chunk. */
export function isFragmentLength(lengthBytes: number): boolean {
  return lengthBytes % sectorBytes !== 0;
}

/** The length of the outboard at the end of a data fragment; 0 if it has none. */
export function carriedOutboardBytes(chunkBytes: number, dataFragments: number): number {
  const isCarried = isSliced(chunkBytes) && (chunkBytes / dataFragments) % hashSliceBytes === 0;
  return isCarried ? outboardBytes(chunkBytes) : 0;
}

/**
 * Where slices [first, first + count) of a stored fragment's piece begin, and the length of the
 * outboard at its end. Null if it has no such slices.
 */
export function slicesInFragment(name: Buffer, lengthBytes: number, first: number, count: number) {
  const place = placeOfName(name);
  if (place === null || place.index >= place.dataFragments) return null;
  const tailBytesPerSlice = outboardBytes(place.dataFragments * hashSliceBytes);
  const slices = (lengthBytes - fragmentHeaderBytes) / (hashSliceBytes + tailBytesPerSlice);
  if (!Number.isInteger(slices) || first + count > slices) return null;
  const fromBytes = fragmentHeaderBytes + first * hashSliceBytes;
  return { fromBytes, tailBytes: slices * tailBytesPerSlice };
}

/** The length of a fragment as it is stored. */
export function fragmentBytes(chunkBytes: number, { dataFragments, index }: FragmentPlace): number {
  const tailBytes = index < dataFragments ? carriedOutboardBytes(chunkBytes, dataFragments) : 0;
  return fragmentHeaderBytes + chunkBytes / dataFragments + tailBytes;
}

function isCodable(chunkBytes: number): boolean {
  const isInRange = chunkBytes >= codedBytesMin && chunkBytes <= chunkBytesMax;
  return isInRange && chunkBytes % sectorBytes === 0;
}

const codes: ReedSolomon[] = [];

/** A parity fragment is the same whatever the number of others, so a code can gain one later. */
function reedSolomonOf(dataFragments: number, count: number): ReedSolomon {
  codes[16 * dataFragments + count] ??= new ReedSolomon(dataFragments, count - dataFragments);
  return codes[16 * dataFragments + count]!;
}

/** Makes the first `count` fragments, at least k, of the chunk that has this key. */
export function cutChunk(
  key: Buffer,
  chunk: Buffer,
  dataFragments: number,
  count: number,
  memory: LentMemory | null = null,
) {
  assert(isCodable(chunk.length) && isPlace({ dataFragments, index: count - 1 }));
  const pieceBytes = chunk.length / dataFragments;
  const data = Array.from({ length: dataFragments }, (_, index) =>
    chunk.subarray(index * pieceBytes, (index + 1) * pieceBytes),
  );
  const outboard = carriedOutboardBytes(chunk.length, dataFragments) ? outboardOf(chunk) : null;
  // Each parity piece is made beside its fragment, and then copied into it.
  const bytesEach = fragmentBytes(chunk.length, { dataFragments, index: 0 });
  const allocate = pooledIn(memory, (2 * count - dataFragments) * bytesEach);
  return [...data, ...reedSolomonOf(dataFragments, count).parity(data, allocate)].map(
    (piece, index): Buffer => {
      const out = allocate(fragmentBytes(chunk.length, { dataFragments, index }));
      key.copy(out, keyAt);
      out.set([version, dataFragments, index, 0], versionAt);
      let at = out.writeUInt32BE(chunk.length, versionAt + 4);
      at += piece.copy(out, at);
      if (outboard !== null && index < dataFragments) at += outboard.copy(out, at);
      assert(at === out.length);
      blake3(out.subarray(keyAt)).copy(out);
      return out;
    },
  );
}

/** Returns null if the bytes are malformed. It checks no hash, and the result shares `bytes`. */
function parseFragment(bytes: Buffer): Fragment | null {
  if (bytes.length < fragmentHeaderBytes || bytes[versionAt] !== version) return null;
  const place = { dataFragments: bytes[versionAt + 1]!, index: bytes[versionAt + 2]! };
  const chunkBytes = bytes.readUInt32BE(versionAt + 4);
  if (bytes[versionAt + 3] !== 0 || !isPlace(place) || !isCodable(chunkBytes)) return null;
  if (bytes.length !== fragmentBytes(chunkBytes, place)) return null;
  const { dataFragments, index } = place;
  const key = bytes.subarray(keyAt, keyAt + chunkKeyBytes);
  const endAt = fragmentHeaderBytes + chunkBytes / dataFragments;
  const piece = bytes.subarray(fragmentHeaderBytes, endAt);
  return { dataFragments, index, key, chunkBytes, piece };
}

/** Whether `bytes` are the undamaged chunk or fragment that has this name. */
export function isIntact(
  name: Buffer,
  bytes: Buffer | readonly Buffer[],
  keeper: OutboardKeeper | null = null,
): boolean {
  const isWhole = Buffer.isBuffer(bytes);
  const lengthBytes = totalBytes(bytes);
  const whole = !isFragmentLength(lengthBytes) ? null : isWhole ? bytes : joined(bytes);
  const fragment = whole && parseFragment(whole);
  if (whole === null || fragment === null) return keyEquals(newChunkKey(bytes, keeper), name);
  return (
    keyEquals(fragmentName(fragment.key, fragment.dataFragments, fragment.index), name) &&
    keyEquals(blake3(whole.subarray(keyAt)), whole.subarray(0, keyAt))
  );
}

/**
 * The chunk that these fragments were cut from, in new memory. They may come in any order. Returns
 * null unless k of them are distinct and give bytes that match the key.
 */
export function joinFragments(key: Buffer, fragments: readonly Buffer[]): Buffer | null {
  const parsed = fragments.flatMap((bytes) => parseFragment(bytes) ?? []);
  if (parsed.length === 0) return null;
  const { dataFragments, chunkBytes } = parsed[0]!;
  const count = fragmentsMax(dataFragments);
  const pieces = new Array<Buffer | null>(count).fill(null);
  for (const fragment of parsed) {
    if (fragment.dataFragments !== dataFragments || fragment.chunkBytes !== chunkBytes) return null;
    pieces[fragment.index] = fragment.piece;
  }
  if (pieces.filter((piece) => piece !== null).length < dataFragments) return null;
  const chunk = Buffer.concat(reedSolomonOf(dataFragments, count).restore(pieces));
  return keyEquals(chunkKey(chunk), key) ? chunk : null;
}

/** Makes the fragment `name` from k others of its chunk. Null if they do not give it. */
export function rebuildFragment(name: Buffer, others: readonly Buffer[]): Buffer | null {
  const place = placeOfName(name);
  const key = others[0] && parseFragment(others[0])?.key;
  if (place === null || key === undefined) return null;
  const { dataFragments, index } = place;
  if (!keyEquals(fragmentName(key, dataFragments, index), name)) return null;
  const chunk = joinFragments(key, others);
  return chunk && cutChunk(key, chunk, dataFragments, Math.max(dataFragments, index + 1))[index]!;
}
