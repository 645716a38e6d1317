import type { BackupGrain, DataProgress } from "../cluster/snapshot-source.ts";
import { grainBytes } from "../sizes.ts";
import { type BackupRecord, topOf } from "./backup-record.ts";
import { blockHash, fanOut, pageCounts } from "./digest.ts";
import { inParallel } from "./pack-reader.ts";
import { type Entries, type Entry, entryIn, isZero, pageOf, unknownEntry } from "./page.ts";
import { DamagedBackupError, type Repository, unlessDamagedBackup } from "./repository.ts";

/** How many leaf pages of the backup's hash tree are cached (3 MiB in total). */
const pagesMax = 256;

/** Reads a volume from a backup, and verifies every block against the backup's digest. */
export class BackupReader {
  readonly record: BackupRecord;
  readonly #repository: Repository;
  readonly #leaves: Entries;
  /** The leaf pages that list data, in ascending order. */
  readonly filledLeaves: readonly number[];
  readonly #pages = new Map<number, Promise<Buffer>>();
  #totalBytes: number | null = null;

  /** Rejects with a DamagedBackupError if the top page is damaged, so that nothing can be read. */
  static async open(repository: Repository, record: BackupRecord): Promise<BackupReader> {
    const top = topOf(record);
    const unknownPage = () => pageOf(new Array(fanOut).fill(unknownEntry));
    const readSound = (entries: readonly Entry[]) =>
      repository.readPages(entries, entries[0]!.hash.equals(top.hash) ? undefined : unknownPage);
    const leaves = await repository.leaves(record, undefined, readSound);
    return new BackupReader(repository, record, leaves);
  }

  private constructor(repository: Repository, record: BackupRecord, leaves: Entries) {
    this.#repository = repository;
    this.record = record;
    this.#leaves = leaves;
    this.filledLeaves = leaves.filled();
  }

  get sizeBytes(): number {
    return this.record.sizeBytes;
  }

  async nextData(grain: number): Promise<number> {
    const leaf = this.filledLeaves[this.#filledBefore(grain)];
    return leaf === undefined ? this.sizeBytes / grainBytes : Math.max(grain, leaf * fanOut);
  }

  /** The bytes that are not zeros in these leaves. Those under a damaged page do not count. */
  async dataBytesIn(leaves: readonly number[]): Promise<number> {
    let grainCount = 0;
    await inParallel(leaves, async (leaf) => {
      const page = await unlessDamagedBackup(() => this.#page(leaf));
      if (page === null) return;
      for (let at = 0; at < fanOut; at += 1) if (!isZero(entryIn(page, at))) grainCount += 1;
    });
    return grainCount * grainBytes;
  }

  /** Takes the leaves for equally full. Beyond `pagesMax` of them, a sample gives the total. */
  async progressAt(grain: number): Promise<DataProgress> {
    const { length } = this.filledLeaves;
    if (this.#totalBytes === null) {
      const step = Math.ceil(length / pagesMax);
      const sample = this.filledLeaves.filter((_, at) => at % step === 0);
      const sampledBytes = await this.dataBytesIn(sample);
      this.#totalBytes = Math.round((sampledBytes * length) / (sample.length || 1));
    }
    const doneBytes = Math.floor(this.#totalBytes * (this.#filledBefore(grain) / (length || 1)));
    return { doneBytes, totalBytes: this.#totalBytes };
  }

  /** The number of leaves with data that end at `grain` or before it. */
  #filledBefore(grain: number): number {
    let [low, high] = [0, this.filledLeaves.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.filledLeaves[middle]! + 1) * fanOut <= grain) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Rejects with a DamagedBackupError if a block is damaged or gone. */
  async read(firstGrain: number, count: number): Promise<(Buffer | null)[]> {
    const blocks = await this.readSound(firstGrain, count);
    return blocks.map((block, at) => {
      if (block !== "damaged") return block;
      const what = `the block at ${(firstGrain + at) * grainBytes} of ${this.record.volume.name}`;
      const where = this.#repository.objects.address;
      throw new DamagedBackupError(`${what} is damaged or gone in ${where}`);
    });
  }

  /** Like `read`, but marks unreadable blocks as "damaged" instead of rejecting. */
  async readSound(firstGrain: number, count: number): Promise<BackupGrain[]> {
    const grains: BackupGrain[] = [];
    while (grains.length < count) {
      const first = firstGrain + grains.length;
      const inLeaf = Math.min(count - grains.length, fanOut - (first % fanOut));
      grains.push(...(await this.#readInLeaf(first, inLeaf)));
    }
    return grains;
  }

  async #readInLeaf(firstGrain: number, count: number): Promise<BackupGrain[]> {
    const entries = await unlessDamagedBackup(() => this.entries(firstGrain, count));
    if (entries === null) return new Array(count).fill("damaged");
    const filled = entries.filter((entry) => !isZero(entry));
    const blocks = await this.#repository.blocks.read(filled.map(({ place }) => place));
    let next = 0;
    return entries.map((entry) => {
      if (isZero(entry)) return null;
      const block = blocks[next]!;
      next += 1;
      return block !== null && blockHash(block).equals(entry.hash) ? block : "damaged";
    });
  }

  async entries(firstGrain: number, count: number): Promise<Entry[]> {
    const entries: Entry[] = [];
    for (let grain = firstGrain; grain < firstGrain + count; grain += 1) {
      const leaf = Math.floor(grain / fanOut);
      const entry = this.#leaves.at(leaf);
      entries.push(isZero(entry) ? entry : entryIn(await this.#page(leaf), grain % fanOut));
    }
    return entries;
  }

  #page(leaf: number): Promise<Buffer> {
    const known = this.#pages.get(leaf);
    if (known !== undefined) return known;
    const page = this.#readLeaf(leaf);
    if (this.#pages.size >= pagesMax) this.#pages.delete(this.#pages.keys().next().value!);
    this.#pages.set(leaf, page);
    page.catch(() => this.#pages.delete(leaf));
    return page;
  }

  /** A leaf below a damaged page is looked up from the top, since that page may be back. */
  async #readLeaf(leaf: number): Promise<Buffer> {
    const read = async (entry: Entry) =>
      isZero(entry) ? pageOf([]) : (await this.#repository.readPages([entry]))[0]!;
    const known = this.#leaves.at(leaf);
    if (!known.hash.equals(unknownEntry.hash)) return read(known);
    let page = await read(topOf(this.record));
    for (let level = pageCounts(this.sizeBytes).length - 2; level >= 0; level -= 1) {
      page = await read(entryIn(page, Math.floor(leaf / fanOut ** level) % fanOut));
    }
    return page;
  }
}
