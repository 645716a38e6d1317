import {
  type BackupRecord,
  backupName,
  backupsFolder,
  decodeBackup,
  digestInName,
  encodeBackup,
  type NamedBackup,
  parsed,
  type RepositoryFile,
  repositoryFile,
  topOf,
} from "./backup-record.ts";
import { fanOut, pageCounts } from "./digest.ts";
import { inParallel, PackReader } from "./pack-reader.ts";
import { decodePlace, Entries, type Entry, isZero, pageHash } from "./page.ts";
import {
  decodeList,
  isClearOf,
  type NamedList,
  type RemovalList,
  removalsFolder,
} from "./removal-list.ts";
import { type BackupStore, DamagedObjectError, StoreError } from "./store/backup-store.ts";
import { recipientOf, SealedStore } from "./store/sealed-store.ts";

const repositoryFileName = "repository.json";
/** A backup must be published this soon after checking for pending prunes, which wait a day. */
const publishMsMax = 60 * 60_000;

/** Something that a backup needs is damaged or gone. */
export class DamagedBackupError extends Error {
  override readonly name = "DamagedBackupError";
  /** The pack file with the damaged hash tree page. Undefined if the damage is elsewhere. */
  readonly pagePack: string | undefined;
  constructor(message: string, pagePack?: string) {
    super(message);
    this.pagePack = pagePack;
  }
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

/** A folder, bucket or group of backup servers that holds backups of any number of clusters. */
export class Repository {
  readonly file: RepositoryFile;
  /** The store, with transparent encryption and decryption. */
  readonly objects: BackupStore;
  readonly blocks: PackReader;
  readonly pages: PackReader;
  /** The raw store, which bypasses encryption. */
  readonly #store: BackupStore;

  /**
   * Creates a repository in an empty store. `identity` is "AGE-SECRET-KEY-1...", or "" for no
   * encryption. `guide` holds files that explain how to read the repository without END.
   */
  static async create(
    store: BackupStore,
    identity: string,
    about: { readonly id: string; readonly madeMs: number },
    guide: ReadonlyMap<string, Buffer>,
  ): Promise<Repository> {
    if ((await store.get(repositoryFileName)) !== null) {
      const advice = "give its key to use it, or choose another address";
      throw new StoreError("wrong", `there is a repository in ${store.address} already: ${advice}`);
    }
    const recipient = identity === "" ? "" : await recipientOf(identity);
    const file: RepositoryFile = { version: 1, ...about, recipient };
    for (const [name, bytes] of guide) await store.put(name, [bytes]);
    await store.put(repositoryFileName, [Buffer.from(`${JSON.stringify(file, null, 2)}\n`)]);
    return Repository.open(store, identity);
  }

  /** Rejects with a StoreError ("wrong") if there is no repository or the key does not match. */
  static async open(store: BackupStore, identity: string): Promise<Repository> {
    const found = await store.get(repositoryFileName);
    if (found === null) throw new StoreError("wrong", `there is no repository in ${store.address}`);
    const file = parsed(repositoryFile, found.bytes);
    if (file === null) {
      const what = `${repositoryFileName} in ${store.address} is damaged, or of a newer END`;
      throw new StoreError("wrong", what);
    }
    if (file.recipient === "") return new Repository(store, store, file);
    if (identity === "") {
      throw new StoreError("wrong", `${store.address} is encrypted: give its recovery file`);
    }
    if ((await recipientOf(identity)) !== file.recipient) {
      throw new StoreError("wrong", `the key is not that of the repository in ${store.address}`);
    }
    return new Repository(store, await SealedStore.open(store, identity), file);
  }

  private constructor(store: BackupStore, objects: BackupStore, file: RepositoryFile) {
    this.#store = store;
    this.file = file;
    this.objects = objects;
    this.blocks = new PackReader(objects, "blocks");
    this.pages = new PackReader(objects, "pages");
  }

  // Backups.

  /** The complete backups, in order of their names; a damaged record is null. */
  async backups(): Promise<{ name: string; record: BackupRecord | null }[]> {
    return this.#records(await this.namesIn(backupsFolder));
  }

  async namesIn(prefix: string): Promise<string[]> {
    const names: string[] = [];
    for await (const { name } of this.objects.list(prefix)) names.push(name);
    return names;
  }

  async #records(
    names: readonly string[],
  ): Promise<{ name: string; record: BackupRecord | null }[]> {
    const found = await this.#readAll(names, decodeBackup);
    return found.map(({ name, value }) => ({ name, record: value }));
  }

  /** Reads and decodes objects, skipping missing ones. A damaged object's value is null. */
  async #readAll<Value>(
    names: readonly string[],
    decode: (bytes: Buffer) => Value | null,
  ): Promise<{ name: string; value: Value | null }[]> {
    const found = new Map<string, Value | null>();
    await inParallel(names, async (name) => {
      try {
        const object = await this.objects.get(name);
        if (object !== null) found.set(name, decode(object.bytes));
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
    const digest = digestInName(name).slice(0, 8);
    const advice = `\`endisk backup delete ${digest}\` removes it`;
    throw new DamagedBackupError(`the record of backup ${digest} is damaged: ${advice}`);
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
    const { digest, snapshot, volume } = record;
    const equal = await this.#records(await this.namesIn(`${backupsFolder}${digest}/`));
    const same = equal.flatMap(({ name, record: other }) => {
      const isSame = other?.snapshot.id === snapshot.id && other.volume.uuid === volume.uuid;
      return isSame ? [{ name, record: other }] : [];
    });
    for (const backup of same) {
      const isClear = lists.every((list) => isClearOf(backup, list));
      if (isClear && (await this.isInTime(backup))) return { backup, isNew: false, doubtful: [] };
    }
    await this.#requireSame();
    const name = backupName(record, unique);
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

  /** Fails if the repository was replaced by a new one, which may have another key. */
  async #requireSame(): Promise<void> {
    const found = await this.#store.get(repositoryFileName);
    const file = found && parsed(repositoryFile, found.bytes);
    if (file?.id === this.file.id) return;
    throw new StoreError("wrong", `there is another repository in ${this.objects.address} now`);
  }

  /** Reads all removal lists. A damaged list is null, and any location may have been on it. */
  async removalLists(): Promise<{ name: string; list: RemovalList | null }[]> {
    const found = await this.#readAll(await this.namesIn(removalsFolder), decodeList);
    return found.map(({ name, value }) => ({ name, list: value }));
  }

  // Reading the pages of a backup's hash tree.

  /** Reads and verifies non-zero hash tree pages, or rejects with a DamagedBackupError. */
  async readPages(entries: readonly Entry[]): Promise<Buffer[]> {
    const pages = await this.pages.read(entries.map(({ place }) => place));
    return pages.map((page, index) => {
      const { hash, place } = entries[index]!;
      if (page !== null && pageHash(page).equals(hash)) return page;
      const { pack } = decodePlace(place);
      throw new DamagedBackupError(`page ${hash.toString("hex")} is damaged or gone`, pack);
    });
  }

  /** Returns the leaf entries of a backup's hash tree. Calls `onPage` for each inner page. */
  async leaves(
    record: Pick<BackupRecord, "top" | "sizeBytes">,
    onPage: (entry: Entry, page: Buffer) => void = () => {},
  ): Promise<Entries> {
    const counts = pageCounts(record.sizeBytes);
    let level = new Entries(1);
    level.set(0, topOf(record));
    for (const count of counts.slice(0, -1).reverse()) {
      const below = new Entries(count);
      const filled = Array.from({ length: level.count }, (_, index) => index).filter(
        (index) => !isZero(level.at(index)),
      );
      for (let at = 0; at < filled.length; at += fanOut) {
        const some = filled.slice(at, at + fanOut);
        const entries = some.map((index) => level.at(index));
        for (const [position, page] of (await this.readPages(entries)).entries()) {
          onPage(entries[position]!, page);
          below.setPage(some[position]! * fanOut, page);
        }
      }
      level = below;
    }
    return level;
  }
}
