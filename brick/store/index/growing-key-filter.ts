import { KeyFilter, keyFilterBytesMax } from "./key-filter.ts";

/** The filter is rebuilt once it holds this many keys for each chunk that still exists. */
const staleFactor = 3;
/** A filter with fewer keys is never rebuilt. */
const staleKeysMin = 32_768;

/**
 * A Bloom filter that grows. When a layer is full, further keys go to a new layer of twice its
 * size. Rebuilding the filter instead would cost as much as writing all the chunks did.
 */
export class GrowingKeyFilter {
  readonly #bytesMax: number;
  /** New keys go to the last layer. */
  readonly #layers: KeyFilter[];
  #keyCount = 0;

  constructor(keys: number, bytesMax = keyFilterBytesMax) {
    this.#bytesMax = bytesMax;
    this.#layers = [new KeyFilter(keys, bytesMax)];
  }

  get memoryBytes(): number {
    return this.#layers.reduce((sum, { memoryBytes }) => sum + memoryBytes, 0);
  }

  add(name: string): void {
    let top = this.#layers.at(-1)!;
    if (top.isOverfull) {
      const leftBytes = this.#bytesMax - this.memoryBytes;
      if (leftBytes >= top.memoryBytes) {
        top = new KeyFilter(this.#keyCount, 2 ** Math.floor(Math.log2(leftBytes)));
        this.#layers.push(top);
      }
    }
    this.#keyCount += 1;
    top.add(name);
  }

  mayHave(name: string): boolean {
    return this.#layers.some((layer) => layer.mayHave(name));
  }

  /** True if the filter is full and cannot grow, or most of its keys have been deleted. */
  needsRebuild(liveKeys: number): boolean {
    if (this.#keyCount <= staleFactor * liveKeys && !this.#layers.at(-1)!.isOverfull) return false;
    return this.#keyCount > Math.max(staleKeysMin, 2 * liveKeys);
  }
}
