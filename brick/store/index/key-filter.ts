import { assert } from "../../assert.ts";

/**
 * With 16 bits a key and 4 probes, about two in a thousand answers are false positives. Each causes
 * a look-up in the key-value store, which doubles the cost of handling that record.
 */
const bitsPerKey = 16;
const probes = 4;
const keysMin = 16_384;
/** Enough for 15 million chunks. With more there are more false positives. */
export const keyFilterBytesMax = 32 * 1024 * 1024;

/**
 * A Bloom filter for chunk keys: says whether a key is certainly absent or possibly present. Keys
 * are hashes, so their own bytes select the bits. They are strings with one character for each
 * byte, as in the chunk index.
 */
export class KeyFilter {
  readonly #bits: Uint32Array;
  readonly #mask: number;
  readonly #keysMax: number;
  #keyCount = 0;

  /** Sizes the filter for twice `keys`. `bytesMax` must be a power of two. */
  constructor(keys: number, bytesMax = keyFilterBytesMax) {
    this.#keysMax = 2 * Math.max(keys, keysMin);
    const bits = Math.min(8 * bytesMax, 2 ** Math.ceil(Math.log2(this.#keysMax * bitsPerKey)));
    this.#bits = new Uint32Array(bits / 32);
    this.#mask = bits - 1;
  }

  get memoryBytes(): number {
    return this.#bits.byteLength;
  }

  /** Holds more keys than it was made for, so it has too many false positives. */
  get isOverfull(): boolean {
    return this.#keyCount > this.#keysMax;
  }

  add(name: string): void {
    assert(name.length >= 4 * probes);
    this.#keyCount += 1;
    for (let probe = 0; probe < probes; probe += 1) {
      const bit = wordOf(name, probe) & this.#mask;
      this.#bits[bit >>> 5]! |= 1 << (bit & 31);
    }
  }

  mayHave(name: string): boolean {
    for (let probe = 0; probe < probes; probe += 1) {
      const bit = wordOf(name, probe) & this.#mask;
      if ((this.#bits[bit >>> 5]! & (1 << (bit & 31))) === 0) return false;
    }
    return true;
  }
}

/** Four bytes of the key as a number. */
function wordOf(name: string, word: number): number {
  const at = 4 * word;
  return (
    name.charCodeAt(at) |
    (name.charCodeAt(at + 1) << 8) |
    (name.charCodeAt(at + 2) << 16) |
    (name.charCodeAt(at + 3) << 24)
  );
}
