import type { Kv, KvRange } from "../../host/host.ts";
import { decodeBatch } from "../../host/kv-batch.ts";
import type { KvLookUps } from "../../host/kv-look-ups.ts";

/**
 * Stands in for the key-value store while `MapTable.read` runs a query. It answers from what it has
 * fetched. Anything else it reports as empty, and notes for the next `fetch`.
 */
export class StoredReads {
  readonly #values = new Map<string, Buffer | undefined>();
  readonly #ranges = new Map<string, [Buffer, Buffer][]>();
  #missingKeys: Buffer[] = [];
  #missingRanges: KvRange[] = [];

  /** False if an answer since the last `fetch` was made up. The query's result is then void. */
  get isComplete(): boolean {
    return this.#missingKeys.length === 0 && this.#missingRanges.length === 0;
  }

  get(key: Buffer): Buffer | undefined {
    const name = key.toString("latin1");
    if (!this.#values.has(name)) {
      this.#values.set(name, undefined);
      this.#missingKeys.push(key);
    }
    return this.#values.get(name);
  }

  range(start: Buffer, end: Buffer, limit: number): [Buffer, Buffer][] {
    const range = { start, end, limit };
    const name = nameOf(range);
    if (!this.#ranges.has(name)) {
      this.#ranges.set(name, []);
      this.#missingRanges.push(range);
    }
    return this.#ranges.get(name)!;
  }

  /** Reads everything that was missing, in parallel and on other threads. */
  async fetch(kv: Kv, lookUps: KvLookUps): Promise<void> {
    const keys = this.#missingKeys;
    const ranges = this.#missingRanges;
    const [values, ...pages] = await Promise.all([
      keys.length === 0 ? [] : lookUps.read(keys),
      ...ranges.map((range) => kv.scan(range)),
    ]);
    for (const [at, key] of keys.entries()) this.#values.set(key.toString("latin1"), values[at]);
    for (const [at, range] of ranges.entries()) {
      const pairs = this.#ranges.get(nameOf(range))!;
      for (const { key, value } of decodeBatch(pages[at]!)) pairs.push([key, value!]);
    }
    this.#missingKeys = [];
    this.#missingRanges = [];
  }
}

function nameOf({ start, end, limit }: KvRange): string {
  return `${start.toString("hex")} ${end.toString("hex")} ${limit}`;
}
