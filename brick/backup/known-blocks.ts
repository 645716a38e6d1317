import { blake3 } from "../blake3.ts";
import { keyAfter } from "../platform/kv-key.ts";
import type { Kv, KvChange } from "../platform/platform.ts";
import type { BackupRecord } from "./backup-record.ts";
import { fanOut } from "./digest.ts";
import type { PackFolder, Stored } from "./pack-writer.ts";
import { decodePlace, type Entry, entryIn, filledBits, isZero } from "./page.ts";
import { DeadPlaces, type NamedList } from "./removal-list.ts";
import { DamagedBackupError, type Repository } from "./repository.ts";

/**
 * The deduplication index of a repository, so that no block or hash tree page is uploaded twice. It
 * is a cache on the brick's disk. If it is lost, `learn` rebuilds it from the backups. It never
 * scans `pages/`, where pages of deleted backups may point to pruned blocks. Keys and values:
 *
 *     "b" keyed hash[32] of a block -> its location[16]
 *     "p" keyed hash[32] of all bytes of a page, locations included -> its location[16]
 *     "f" location[16] of a page -> bitmap[32] of its non-zero entries
 *     "k" name of a pack file, as "blocks/ID" -> empty: the index or a reused page points into it
 *     "a" name of a backup -> empty: the backup has been indexed
 *     "l" name of a removal list -> empty: the list's locations have been evicted
 *     "t" -> wall-clock time of the last backup run, as text
 */
export class KnownBlocks {
  readonly #kv: Kv;
  readonly #secret: Buffer;

  /**
   * Hashes are keyed with `secret`, or a thief of the disk could test guesses of a volume's data.
   */
  constructor(kv: Kv, secret: Buffer) {
    this.#kv = kv;
    this.#secret = secret;
  }

  #keyed(prefix: string, hash: Buffer): Buffer {
    return keyOf(prefix, blake3([this.#secret, hash]));
  }

  block(hash: Buffer): Buffer | undefined {
    return this.#kv.get(this.#keyed("b", hash));
  }

  /** Looks up a stored hash tree page by the hash of all its bytes, and returns its location. */
  page(hash: Buffer): Buffer | undefined {
    return this.#kv.get(this.#keyed("p", hash));
  }

  /** The bitmap of non-zero entries (see `filledBits`) of the page at this location. */
  filledAt(place: Buffer): Buffer | undefined {
    return this.#kv.get(keyOf("f", place));
  }

  /** Add only blocks that are already durable in the repository. */
  addBlocks(blocks: readonly Pick<Stored, "hash" | "place">[]): void {
    const changes = blocks.map(({ hash, place }) => ({
      key: this.#keyed("b", hash),
      value: place,
    }));
    this.#write([...changes, ...this.#newPacks("blocks", blocks)]);
  }

  addPages(pages: readonly Stored[]): void {
    const changes = pages.flatMap(({ hash, place, filled }) => [
      { key: this.#keyed("p", hash), value: place },
      { key: keyOf("f", place), value: filled! },
    ]);
    this.#write([...changes, ...this.#newPacks("pages", pages)]);
  }

  /** Makes `packsMissing` cover a leaf page that is reused, even if `learn` has not indexed it. */
  addPacksOf(leaf: Entry, page: Buffer): void {
    this.#write([...this.#newPacks("pages", [leaf]), ...this.#newPacks("blocks", entriesOf(page))]);
  }

  #newPacks(folder: PackFolder, stored: readonly Pick<Stored, "place">[]): KvChange[] {
    const packs = new Set(stored.map(({ place }) => decodePlace(place).pack));
    return [...packs]
      .map((pack) => keyOf("k", Buffer.from(`${folder}/${pack}`)))
      .filter((key) => this.#kv.get(key) === undefined)
      .map((key) => ({ key, value: Buffer.alloc(0) }));
  }

  /** Returns the pack files that this cache knows but the repository's listing `names` lacks. */
  packsMissing(names: ReadonlySet<string>): string[] {
    const missing: string[] = [];
    this.#visit("k", (key) => {
      const name = key.toString("latin1", 1);
      if (!names.has(name)) missing.push(name);
    });
    return missing;
  }

  /** Indexes the backups that are not in the cache yet, such as those of other clusters. */
  async learn(repository: Repository): Promise<void> {
    const backupKey = (name: string) => keyOf("a", Buffer.from(name));
    const isNew = (name: string) => this.#kv.get(backupKey(name)) === undefined;
    for (const { name, record } of await repository.backups(isNew)) {
      if (record === null) continue;
      try {
        await this.#learnBackup(repository, record);
        this.#write([{ key: backupKey(name), value: Buffer.alloc(0) }]);
      } catch (error) {
        // A backup that is damaged or was just deleted must not block new backups.
        if (!(error instanceof DamagedBackupError)) throw error;
      }
    }
  }

  async #learnBackup(repository: Repository, record: BackupRecord): Promise<void> {
    const higher: Stored[] = [];
    const leaves = await repository.leaves(record, (entry, page) => {
      higher.push(storedPage(entry, page));
    });
    const filled = leaves.filled().map((index) => leaves.at(index));
    const unknown = filled.filter(({ place }) => this.filledAt(place) === undefined);
    for (let at = 0; at < unknown.length; at += fanOut) {
      const entries = unknown.slice(at, at + fanOut);
      const pages = await repository.readPages(entries);
      for (const page of pages) this.addBlocks(entriesOf(page));
      // Index a page only after its blocks, so that after a crash the page is scanned again.
      this.addPages(pages.map((page, index) => storedPage(entries[index]!, page)));
    }
    this.addPages(higher);
  }

  /** Evicts the locations that `lists` schedule for pruning. Each list is processed only once. */
  forgetListed(lists: readonly NamedList[]): void {
    const news = lists.filter(
      ({ name }) => this.#kv.get(keyOf("l", Buffer.from(name))) === undefined,
    );
    if (news.length === 0) return;
    this.forgetPlaces(new DeadPlaces(news));
    this.#write(
      news.map(({ name }) => ({ key: keyOf("l", Buffer.from(name)), value: Buffer.alloc(0) })),
    );
  }

  forgetPlaces(dead: DeadPlaces): void {
    this.#removeWhere("b", (_key, place) => dead.has("blocks", place));
    this.#removeWhere("p", (_key, place) => dead.has("pages", place));
    this.#removeWhere("f", (key) => dead.has("pages", key.subarray(1)));
    this.#removeWhere("k", (key) => dead.hasPack(key.toString("latin1", 1)));
  }

  forgetAll(): void {
    for (const prefix of ["b", "p", "f", "k", "a", "l", "t"]) this.#removeWhere(prefix, () => true);
  }

  /** When the cache was last used, by the wall clock; 0 if never. */
  get usedMs(): number {
    return Number(this.#kv.get(Buffer.from("t"))?.toString() ?? 0);
  }

  set usedMs(wallMs: number) {
    this.#write([{ key: Buffer.from("t"), value: Buffer.from(String(wallMs)) }]);
  }

  #removeWhere(prefix: string, isGone: (key: Buffer, value: Buffer) => boolean): void {
    const gone: KvChange[] = [];
    this.#visit(prefix, (key, value) => {
      if (isGone(key, value)) gone.push({ key, value: null });
      if (gone.length >= rangePairs) this.#write(gone.splice(0));
    });
    this.#write(gone);
  }

  #visit(prefix: string, visit: (key: Buffer, value: Buffer) => void): void {
    let start: Buffer = Buffer.from(prefix);
    const end = Buffer.from([start[0]! + 1]);
    for (;;) {
      const pairs = this.#kv.range(start, end, rangePairs);
      for (const [key, value] of pairs) visit(key, value);
      if (pairs.length < rangePairs) return;
      start = keyAfter(pairs.at(-1)![0]);
    }
  }

  #write(changes: readonly KvChange[]): void {
    // No sync: entries lost in a power failure are indexed again, or their blocks are sent twice.
    if (changes.length > 0) this.#kv.write(changes, { sync: false });
  }
}

const rangePairs = 4096;

function keyOf(prefix: string, name: Buffer): Buffer {
  return Buffer.concat([Buffer.from(prefix), name]);
}

function storedPage({ place }: Entry, page: Buffer): Stored {
  return { hash: blake3(page), place: Buffer.from(place), filled: filledBits(page) };
}

function entriesOf(page: Buffer): Entry[] {
  const entries = Array.from({ length: fanOut }, (_, index) => entryIn(page, index));
  return entries.filter((entry) => !isZero(entry));
}
