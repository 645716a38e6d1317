import { decodeBatch } from "../platform/kv-batch.ts";
import { KvLookUps } from "../platform/kv-look-ups.ts";
import type { Kv, KvRange } from "../platform/platform.ts";
import type { MapTable, StoredReads } from "./table/map-table.ts";

/** A query that still lacks records after this many fetches reads the rest synchronously. */
const fetchesMax = 8;

/**
 * Runs queries of the map table, which is synchronous, without blocking the thread. A query is run
 * until it lacks no stored record, and those that it lacked are fetched in between.
 */
export class TableQueries {
  readonly #table: MapTable;
  readonly #kv: Kv;
  readonly #lookUps: KvLookUps;
  #isClosed = false;

  constructor(table: MapTable, kv: Kv) {
    this.#table = table;
    this.#kv = kv;
    this.#lookUps = new KvLookUps(kv);
  }

  /** False while reads of the table tend to wait for the disk. Use `read` then. */
  mayBlock(): boolean {
    return this.#kv.mayBlock() || this.#lookUps.isFull;
  }

  /** The query must change nothing. `done` gets its result in the same turn as its last run. */
  async read<T>(query: () => T, done: (result: T) => void): Promise<void> {
    let reads = new FetchedReads();
    for (let fetches = 0; !this.#isClosed; fetches += 1) {
      if (fetches === fetchesMax) return done(query());
      const result = this.#table.runOver(reads, query);
      if (reads.isComplete) return done(result);
      const version = this.#table.storedVersion;
      await reads.fetch(this.#kv, this.#lookUps);
      // A checkpoint lets the cache evict changes that are newer than what was fetched.
      if (version !== this.#table.storedVersion) reads = new FetchedReads();
    }
  }

  /** Gives up the waiting queries, because the key-value store is about to close. */
  close(): void {
    this.#isClosed = true;
    this.#lookUps.dropWaiting();
  }
}

/** Answers from what it has fetched. The rest it reports as empty, and notes for `fetch`. */
class FetchedReads implements StoredReads {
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
