import {
  type ArchiveRecord,
  archiveName,
  archivesFolder,
  decodeArchive,
  encodeArchive,
  type NamedArchive,
  parsed,
  type RepositoryFile,
  repositoryFile,
  scoreInName,
  topOf,
} from "./backup-record.ts";
import { inParallel, PackReader } from "./pack-reader.ts";
import { decodePlace, Entries, type Entry, isZero, pageHash } from "./page.ts";
import {
  decodeList,
  isClearOf,
  type NamedList,
  type RemovalList,
  removalsFolder,
} from "./removal-list.ts";
import { fanOut, pageCounts } from "./digest.ts";
import { type ArchiveStore, DamagedObjectError, StoreError } from "./store/backup-store.ts";
import { recipientOf, SealedStore } from "./store/sealed-store.ts";

export const repositoryFileName = "repository.json";
/**
 * From a run's last look at the removal lists until its archive is there; prunes wait for a day.
 */
const publishMsMax = 60 * 60_000;

/** Something that an archive needs is damaged or gone. */
export class DamagedArchiveError extends Error {
  override readonly name = "DamagedArchiveError";
  /** The pack of pages that it is in; absent: it is something else. */
  readonly pagePack: string | undefined;
  constructor(message: string, pagePack?: string) {
    super(message);
    this.pagePack = pagePack;
  }
}

/** null: some of it is damaged or gone. */
export async function ifSound<Value>(read: () => Promise<Value>): Promise<Value | null> {
  try {
    return await read();
  } catch (error) {
    if (error instanceof DamagedArchiveError) return null;
    throw error;
  }
}

/** What became of an archive that was to be published. */
export interface Published {
  readonly archive: NamedArchive;
  /** False: another process had published the same snapshot before. */
  readonly isNew: boolean;
  /** Older ones of the same snapshot, whose blocks may be gone. */
  readonly doubtful: readonly string[];
}

/** A folder, bucket or group of rooms that holds archives of any number of clusters. */
export class Repository {
  readonly file: RepositoryFile;
  /** Its objects as plaintext. */
  readonly objects: ArchiveStore;
  readonly blocks: PackReader;
  readonly pages: PackReader;
  /** Without encryption. */
  readonly #store: ArchiveStore;

  /**
   * Begins a repository in an empty store. `identity`: "AGE-SECRET-KEY-1..."; "": nothing is to be
   * encrypted. `guide`: files that say how to read it without END.
   */
  static async create(
    store: ArchiveStore,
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

  /** Rejects with a StoreError ("wrong") if there is none, or the key is that of another one. */
  static async open(store: ArchiveStore, identity: string): Promise<Repository> {
    const found = await store.get(repositoryFileName);
    if (found === null) throw new StoreError("wrong", `there is no repository in ${store.address}`);
    const file = parsed(repositoryFile, found.bytes);
    if (file === null) {
      const what = `${repositoryFileName} in ${store.address} is damaged, or of a newer END`;
      throw new StoreError("wrong", what);
    }
    if (file.recipient === "") return new Repository(store, store, file);
    if (identity === "") {
      throw new StoreError("wrong", `${store.address} is encrypted: give the key of its card`);
    }
    if ((await recipientOf(identity)) !== file.recipient) {
      throw new StoreError("wrong", `the key is not that of the repository in ${store.address}`);
    }
    return new Repository(store, await SealedStore.open(store, identity), file);
  }

  private constructor(store: ArchiveStore, objects: ArchiveStore, file: RepositoryFile) {
    this.#store = store;
    this.file = file;
    this.objects = objects;
    this.blocks = new PackReader(objects, "blocks");
    this.pages = new PackReader(objects, "pages");
  }

  // Archives.

  /** The complete archives, in order of their names; a damaged record is null. */
  async archives(): Promise<{ name: string; record: ArchiveRecord | null }[]> {
    return this.#records(await this.namesIn(archivesFolder));
  }

  async namesIn(prefix: string): Promise<string[]> {
    const names: string[] = [];
    for await (const { name } of this.objects.list(prefix)) names.push(name);
    return names;
  }

  async #records(
    names: readonly string[],
  ): Promise<{ name: string; record: ArchiveRecord | null }[]> {
    const found = await this.#readAll(names, decodeArchive);
    return found.map(({ name, value }) => ({ name, record: value }));
  }

  /** The objects that are there, decoded; null: damaged. */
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

  /** null: there is none of that name. */
  async archive(name: string): Promise<NamedArchive | null> {
    const [found] = await this.#records([name]);
    if (found === undefined) return null;
    const { record } = found;
    if (record !== null) return { name, record };
    const score = scoreInName(name).slice(0, 8);
    const advice = `\`endisk archive delete ${score}\` removes it`;
    throw new DamagedArchiveError(`the record of archive ${score} is damaged: ${advice}`);
  }

  /**
   * From here on the archive exists. Everything that it uses must be durable, and on none of the
   * lists, which are all that there are. `unique`: random bytes.
   */
  async publish(
    record: ArchiveRecord,
    lists: readonly NamedList[],
    unique: Buffer,
  ): Promise<Published> {
    const { score, snapshot, volume } = record;
    const equal = await this.#records(await this.namesIn(`${archivesFolder}${score}/`));
    const same = equal.flatMap(({ name, record: other }) => {
      const isSame = other?.snapshot.id === snapshot.id && other.volume.uuid === volume.uuid;
      return isSame ? [{ name, record: other }] : [];
    });
    for (const archive of same) {
      const isClear = lists.every((list) => isClearOf(archive, list));
      if (isClear && (await this.isInTime(archive))) return { archive, isNew: false, doubtful: [] };
    }
    await this.#requireSame();
    const name = archiveName(record, unique);
    await this.objects.put(name, [encodeArchive(record)]);
    return { archive: { name, record }, isNew: true, doubtful: same.map((one) => one.name) };
  }

  /** Whether no prune can have freed anything of a complete archive before it saw it. */
  async isInTime({ name, record }: NamedArchive): Promise<boolean> {
    for await (const found of this.objects.list(name)) {
      if (found.name === name) return found.storedMs - (record.lookedMs ?? 0) <= publishMsMax;
    }
    return false;
  }

  /** Somebody may have begun another repository in its place, with another key. */
  async #requireSame(): Promise<void> {
    const found = await this.#store.get(repositoryFileName);
    const file = found && parsed(repositoryFile, found.bytes);
    if (file?.id === this.file.id) return;
    throw new StoreError("wrong", `there is another repository in ${this.objects.address} now`);
  }

  /** A damaged list is null. It says nothing, so any place may be on it. */
  async removalLists(): Promise<{ name: string; list: RemovalList | null }[]> {
    const found = await this.#readAll(await this.namesIn(removalsFolder), decodeList);
    return found.map(({ name, value }) => ({ name, list: value }));
  }

  // Pages.

  /** The pages, checked; rejects with a DamagedArchiveError. Entries of zeros have no page. */
  async readPages(entries: readonly Entry[]): Promise<Buffer[]> {
    const pages = await this.pages.read(entries.map(({ place }) => place));
    return pages.map((page, index) => {
      const { hash, place } = entries[index]!;
      if (page !== null && pageHash(page).equals(hash)) return page;
      const { pack } = decodePlace(place);
      throw new DamagedArchiveError(`page ${hash.toString("hex")} is damaged or gone`, pack);
    });
  }

  /** The entries of an archive's lowest pages. `onPage` sees the higher ones. */
  async leaves(
    record: Pick<ArchiveRecord, "top" | "sizeBytes">,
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
