import { assert } from "../../../brick/assert.ts";
import { chunkKey, chunkKeyBytes } from "../../../brick/chunk/key.ts";
import { grainBytes, sectorBytes } from "../../../brick/sizes.ts";

/** An odd number, so that multiplying by it permutes the chunks, and its inverse modulo 2^32. */
const step = 0x9e3779b1;
const stepBack = 0x0e8b2f51;
const readableGrainsMax = 2 ** 18;

/**
 * The chunks of a made-up volume, numbered in the order of their addresses. Their keys look random,
 * but can be listed in sorted order without sorting. Only a sample of the chunks has any bytes.
 */
export class SparseVolume {
  readonly grains: number;
  readonly chunksPerGrain: number;
  readonly chunks: number;
  /** One grain in so many begins with a chunk of one sector that can be read. */
  readonly readableEvery: number;

  /** Both counts are powers of two. */
  constructor(grains: number, chunksPerGrain = 1) {
    this.grains = grains;
    this.chunksPerGrain = chunksPerGrain;
    this.chunks = grains * chunksPerGrain;
    assert(this.chunks < 2 ** 31 && (this.chunks & (this.chunks - 1)) === 0);
    this.readableEvery = Math.max(8, grains / readableGrainsMax);
  }

  isReadable(chunk: number): boolean {
    return chunk % (this.chunksPerGrain * this.readableEvery) === 0;
  }

  lengthBytesOf(chunk: number): number {
    return this.isReadable(chunk) ? sectorBytes : grainBytes / this.chunksPerGrain;
  }

  /** The bytes of a readable chunk. */
  contentOf(chunk: number): Buffer {
    const content = Buffer.allocUnsafe(sectorBytes).fill(1);
    content.writeUInt32LE(chunk, 0);
    return content;
  }

  keyOf(chunk: number): Buffer {
    if (this.isReadable(chunk)) return chunkKey(this.contentOf(chunk));
    const rank = Math.imul(chunk, step) & (this.chunks - 1);
    const width = 2 ** 32 / this.chunks;
    const key = Buffer.allocUnsafe(chunkKeyBytes);
    key.writeUInt32BE(rank * width + (mix(rank) % width), 0);
    for (let at = 4; at < chunkKeyBytes; at += 4) key.writeUInt32BE(mix(mix(rank + 1) + at), at);
    return key;
  }

  /** All chunks, in the order of their keys. */
  *byKey(): IterableIterator<{ key: Buffer; chunk: number }> {
    const readable = Array.from({ length: this.grains / this.readableEvery }, (_, nth) => {
      const chunk = nth * this.readableEvery * this.chunksPerGrain;
      const key = this.keyOf(chunk);
      return { key, chunk, first: key.readUInt32BE(0) };
    }).sort((a, b) => b.first - a.first);
    for (let rank = 0; rank < this.chunks; rank += 1) {
      const chunk = Math.imul(rank, stepBack) & (this.chunks - 1);
      if (this.isReadable(chunk)) continue;
      const key = this.keyOf(chunk);
      while (readable.length > 0 && readable.at(-1)!.first < key.readUInt32BE(0)) {
        yield readable.pop()!;
      }
      yield { key, chunk };
    }
    yield* readable.reverse();
  }
}

/** The finaliser of MurmurHash3. */
function mix(word: number): number {
  let mixed = Math.imul(word ^ (word >>> 16), 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return (mixed ^ (mixed >>> 16)) >>> 0;
}
