import {
  type BackupRecord,
  backupIdOf,
  backupIdStart,
  backupsFolder,
  decodeBackup,
  encodeBackup,
  type ListedBackup,
  locksFolder,
  type NamedBackup,
  topOf,
} from "./backup-record.ts";
import { fanOut, pageCounts } from "./digest.ts";
import { inParallel, PackReader } from "./pack-reader.ts";
import { decodePlace, Entries, type Entry, pageBytes, pageHash } from "./page.ts";
import type { RecordCache } from "./record-cache.ts";
import {
  decodeList,
  isClearOf,
  type NamedList,
  type RemovalList,
  removalsFolder,
} from "./removal-list.ts";
import { readRepositoryFile, repositoryFileName } from "./repository-file.ts";
import {
  type BackupStore,
  DamagedObjectError,
  ObjectVersionError,
  type StoredObject,
  StoreError,
} from "./store/backup-store.ts";
import { type SealDeps, SealedStore } from "./store/sealed-store.ts";

/** A backup must be published this soon after checking for pending prunes, which wait a day. */
const publishMsMax = 60 * 60_000;

/** Something that a backup needs is damaged or gone. */
export class DamagedBackupError extends Error {
  override readonly name = "DamagedBackupError";
  /** The pack files with damaged hash tree pages. Empty if the damage is elsewhere. */
  readonly pagePacks: readonly string[];
  constructor(message: string, pagePacks: readonly string[] = []) {
    super(message);
    this.pagePacks = pagePacks;
  }
}

/** The error for one or more damaged hash tree pages. Its message names the first. */
export function damagedPagesError(pages: readonly Entry[]): DamagedBackupError {
  const packs = new Set(pages.map(({ place }) => decodePlace(place).pack));
  const message = `page ${pages[0]!.hash.toString("hex")} is damaged or gone`;
  return new DamagedBackupError(message, [...packs]);
}

/** Runs the read, and returns null if it hits damaged or missing backup data. */
export async function unlessDamagedBackup<Value>(
  read: () => Promise<Value>,
): Promise<Value | null> {
  try {
    return await read();
  } catch (error) {
    if (error instanceof DamagedBackupError) return null;
    throw error;
  }
}

/** The result of publishing a backup. */
export interface Published {
  readonly backup: NamedBackup;
  /** False if another process had already published a backup of the same snapshot. */
  readonly isNew: boolean;
  /** Older backups of the same snapshot, whose blocks may have been pruned. */
  readonly doubtful: readonly string[];
}

interface RepositoryDeps extends SealDeps {
  /** Without a cache, each listing reads all records. */
  openRecords?(): Promise<RecordCache | undefined>;
}

/** A folder, bucket or group of backup servers that holds backups of any number of clusters. */
export class Repository {
  /** The store, through which only authentic objects can be read, listed and deleted. */
  readonly objects: SealedStore;
  readonly blocks: PackReader;
  readonly pages: PackReader;
  /** The raw store, for the files that need no key. */
  readonly store: BackupStore;
  readonly #deps: RepositoryDeps;

  /** Does not contact the store. Throws a StoreError if the recovery key is mistyped. */
  constructor(store: BackupStore, deps: RepositoryDeps) {
    this.store = store;
    this.#deps = deps;
    this.objects = new SealedStore(store, deps);
    this.blocks = new PackReader(this.objects, "blocks");
    this.pages = new PackReader(this.objects, "pages");
  }

  /**
   * Rejects with a StoreError ("wrong") unless the store has a repository with this key. A backup
   * proves that as well as `repository.json` does, so a store gains nothing by changing that file.
   */
  static async open(store: BackupStore, deps: RepositoryDeps): Promise<Repository> {
    const repository = new Repository(store, deps);
    await repository.#requirePresent();
    return repository;
  }

  async #requirePresent(): Promise<void> {
    const { address } = this.store;
    const file = await readRepositoryFile(this.store, this.#deps.identity);
    if (typeof file !== "string") return;
    if (await this.hasBackups()) {
      const what = file === "missing" ? "is missing" : "is damaged, or was changed";
      this.#deps.onDamage?.(`${repositoryFileName} in ${address} ${what}`);
      return;
    }
    if (file === "missing") {
      const advice = address.startsWith("/") ? "is its file system mounted?" : "check the address";
      throw new StoreError("wrong", `there is no repository in ${address}: ${advice}`);
    }
    const text = `the key is not that of the repository in ${address}`;
    throw new StoreError("wrong", `${text}, or its ${repositoryFileName} was changed`);
  }

  async hasBackups(): Promise<boolean> {
    // A folder without a marker refuses to be listed.
    const names = await this.namesIn(backupsFolder).catch((error: unknown) => {
      if (error instanceof StoreError && error.fault === "wrong") return [];
      throw error;
    });
    return names.length > 0;
  }

  // Backups.

  /** Reads the complete backups from the store, in order of their names. */
  async backups(isWanted = (_name: string) => true): Promise<ListedBackup[]> {
    return this.#records((await this.namesIn(backupsFolder)).filter(isWanted));
  }

  /** Like `backups`, but it reads only the records that the cache lacks. */
  async cachedBackups(isWanted = (_name: string) => true): Promise<ListedBackup[]> {
    const found = await this.#readCached(isWanted, decodeBackup);
    return found.map(({ name, value }) => ({ name, record: value }));
  }

  /** Like `cachedBackups`, but an unknown version is no error. Base no deletion on it. */
  async backupsOfAnyVersion(isWanted = (_name: string) => true): Promise<ListedBackup[]> {
    const found = await this.#readCached(isWanted, (bytes) => {
      try {
        return { record: decodeBackup(bytes) };
      } catch (error) {
        if (error instanceof ObjectVersionError) return { isUnknownVersion: true } as const;
        throw error;
      }
    });
    return found.map(({ name, value }) => ({ name, record: null, ...value }));
  }

  async #readCached<Value>(
    isWanted: (name: string) => boolean,
    decode: (bytes: Buffer) => Value | null,
  ) {
    const cache = await this.#deps.openRecords?.();
    const listed = await this.#listing(backupsFolder);
    cache?.keepOnly(new Set(listed.keys()));
    return this.#readAll([...listed.keys()].filter(isWanted), decode, async (name) => {
      const object = listed.get(name);
      const known = object && cache?.get(object);
      if (known) return known;
      const bytes = await this.#read(name);
      if (object && bytes) cache?.put(object, bytes);
      return bytes;
    });
  }

  async namesIn(prefix: string): Promise<string[]> {
    return [...(await this.#listing(prefix)).keys()];
  }

  /** A map, because a store may list a name more than once. A hidden object is null. */
  async #listing(prefix: string): Promise<Map<string, StoredObject | null>> {
    const listed = new Map<string, StoredObject | null>();
    for await (const object of this.objects.list(prefix)) listed.set(object.name, object);
    if (!prefix.startsWith(backupsFolder) && prefix !== locksFolder) return listed;
    // END deletes all versions. So somebody else has hidden a backup or lock that has any left.
    for await (const { name } of this.objects.listVersions(prefix)) listed.getOrInsert(name, null);
    return new Map([...listed].sort(([a], [b]) => (a < b ? -1 : 1)));
  }

  async #read(name: string): Promise<Buffer | undefined> {
    return (await this.objects.get(name))?.bytes;
  }

  /** Reads past the cache. That forgets what has rotted, so that listings show the damage too. */
  async #records(names: readonly string[]): Promise<ListedBackup[]> {
    const found = await this.#readAll(names, decodeBackup);
    const sound = new Set(found.filter(({ value }) => value !== null).map(({ name }) => name));
    const others = names.filter((name) => name.startsWith(backupsFolder) && !sound.has(name));
    if (others.length > 0) (await this.#deps.openRecords?.())?.evict(others);
    return found.map(({ name, value }) => ({ name, record: value }));
  }

  /** Reads and decodes objects, skipping missing ones. A damaged object's value is null. */
  async #readAll<Value>(
    names: readonly string[],
    decode: (bytes: Buffer) => Value | null,
    read = (name: string) => this.#read(name),
  ): Promise<{ name: string; value: Value | null }[]> {
    const found = new Map<string, Value | null>();
    await inParallel(names, async (name) => {
      try {
        const bytes = await read(name);
        if (bytes !== undefined) found.set(name, decode(bytes));
      } catch (error) {
        if (!(error instanceof DamagedObjectError)) throw error;
        found.set(name, null);
      }
    });
    return names.flatMap((name) => {
      const value = found.get(name);
      return value === undefined ? [] : [{ name, value }];
    });
  }

  /** Returns null if no backup has that name. */
  async backup(name: string): Promise<NamedBackup | null> {
    const [found] = await this.#records([name]);
    if (found === undefined) return null;
    const { record } = found;
    if (record !== null) return { name, record };
    const id = backupIdOf(name);
    const advice = `\`endisk backup delete ${id}\` removes it`;
    throw new DamagedBackupError(`the record of backup ${id} is damaged: ${advice}`);
  }

  /**
   * Commits a backup by writing its record. Its data must be durable, and must not be scheduled for
   * pruning by `lists` (all current removal lists). `unique` is random bytes for the name.
   */
  async publish(
    record: BackupRecord,
    lists: readonly NamedList[],
    unique: Buffer,
  ): Promise<Published> {
    const start = backupsFolder + backupIdStart(record.snapshot.id, record.volume.uuid);
    const same = (await this.#records(await this.namesIn(start))).flatMap(
      ({ name, record: other }) =>
        other?.digest === record.digest ? [{ name, record: other }] : [],
    );
    for (const backup of same) {
      const isClear = lists.every((list) => isClearOf(backup, list));
      if (isClear && (await this.isInTime(backup))) return { backup, isNew: false, doubtful: [] };
    }
    // The store may have been emptied, or given to another repository, during the run.
    await this.#requirePresent();
    const name = start + unique.toString("hex");
    await this.objects.put(name, [encodeBackup(record)]);
    return { backup: { name, record }, isNew: true, doubtful: same.map((twin) => twin.name) };
  }

  /** Whether the backup was published soon enough that no prune can have freed its blocks. */
  async isInTime({ name, record }: NamedBackup): Promise<boolean> {
    for await (const found of this.objects.list(name)) {
      if (found.name === name) return found.storedMs - (record.lookedMs ?? 0) <= publishMsMax;
    }
    return false;
  }

  /** Reads all removal lists. A damaged list is null, and any location may have been on it. */
  async removalLists(): Promise<{ name: string; list: RemovalList | null }[]> {
    const found = await this.#readAll(await this.namesIn(removalsFolder), decodeList);
    return found.map(({ name, value }) => ({ name, list: value }));
  }

  // Reading the pages of a backup's hash tree.

  /**
   * Reads and verifies non-zero hash tree pages. A damaged one is replaced by what `substitute`
   * returns. Without that function, it rejects with a DamagedBackupError.
   */
  async readPages(
    entries: readonly Entry[],
    substitute?: (damaged: Entry) => Buffer,
  ): Promise<Buffer[]> {
    const pages = await this.pages.read(entries.map(({ place }) => place));
    return pages.map((page, index) => {
      const entry = entries[index]!;
      if (page?.length === pageBytes && pageHash(page).equals(entry.hash)) return page;
      if (substitute === undefined) throw damagedPagesError([entry]);
      return substitute(entry);
    });
  }

  /**
   * Returns the leaf entries of a backup's hash tree. Calls `onPage` for each inner page. Rejects
   * as `read` does.
   */
  async leaves(
    record: Pick<BackupRecord, "top" | "sizeBytes">,
    onPage: (entry: Entry, page: Buffer) => void = () => {},
    read = (entries: readonly Entry[]) => this.readPages(entries),
  ): Promise<Entries> {
    const counts = pageCounts(record.sizeBytes);
    let level = new Entries(1);
    level.set(0, topOf(record));
    for (const count of counts.slice(0, -1).reverse()) {
      const below = new Entries(count);
      const filled = level.filled();
      for (let at = 0; at < filled.length; at += fanOut) {
        const some = filled.slice(at, at + fanOut);
        const entries = some.map((index) => level.at(index));
        for (const [position, page] of (await read(entries)).entries()) {
          onPage(entries[position]!, page);
          below.setPage(some[position]! * fanOut, page);
        }
      }
      level = below;
    }
    return level;
  }
}
