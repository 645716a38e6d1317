import {
  type ArchiveRecord,
  archivesFolder,
  type NamedArchive,
  unfinishedFolder,
} from "./backup-record.ts";
import { packSlotsMax } from "./pack.ts";
import { inParallel } from "./pack-reader.ts";
import type { PackFolder } from "./pack-writer.ts";
import { decodePlace, type Entry, entryIn, hasBit, isZero, setBit } from "./page.ts";
import { DamagedArchiveError, ifSound, type Repository } from "./repository.ts";
import { fanOut } from "./digest.ts";

/** Pages read at a time. */
const pagesAtOnce = 64;

/** The places of a repository that some archives use, one bit each. */
export class UsedPlaces {
  /** The live slots of each pack. */
  readonly blocks = new Map<string, Buffer>();
  readonly pages = new Map<string, Buffer>();

  has(folder: PackFolder, place: Buffer): boolean {
    const { pack, slot } = decodePlace(place);
    const bits = this[folder].get(pack);
    return bits !== undefined && hasBit(bits, slot);
  }

  /** False if it was there already. */
  add(folder: PackFolder, place: Buffer): boolean {
    const { pack, slot } = decodePlace(place);
    let bits = this[folder].get(pack);
    if (bits === undefined) {
      bits = Buffer.alloc(packSlotsMax / 8);
      this[folder].set(pack, bits);
    }
    if (hasBit(bits, slot)) return false;
    setBit(bits, slot);
    return true;
  }
}

export interface Usage {
  readonly used: UsedPlaces;
  /**
   * Damaged archives of snapshots that another archive has as well. A brick that stood still for
   * days may have published one, after another brick had taken its run over.
   */
  readonly spare: readonly string[];
  /** The complete archives that were looked at. */
  readonly archives: readonly string[];
}

/** Gets blocks that were not known to be used. */
type Visit = (blocks: readonly Entry[]) => Promise<void>;
const visitNothing = async () => {};

/**
 * Walks the pages of all archives. Those of unfinished ones come first: a run publishes its archive
 * before it removes the unfinished one, so none can be missed. Rejects with a DamagedArchiveError
 * when a page of a complete one cannot be read: what that names would be taken for unused. Only
 * those that nobody needs may lack something.
 */
export async function findUsage(repository: Repository): Promise<Usage> {
  const used = new UsedPlaces();
  for (const name of await repository.namesIn(unfinishedFolder)) {
    // A run that stood still may have saved pages that are gone by now. It makes them anew.
    await ifSound(() => walkArchive(repository, name, used));
  }
  const archives: string[] = [];
  const damaged: { name: string; error: DamagedArchiveError }[] = [];
  for (const name of await repository.namesIn(archivesFolder)) {
    try {
      if (await walkArchive(repository, name, used)) archives.push(name);
    } catch (error) {
      if (!(error instanceof DamagedArchiveError)) throw error;
      damaged.push({ name, error });
    }
  }
  for (const { name, error } of damaged) {
    if (!(await hasTwin(repository, name, archives))) throw error;
  }
  return { archives, used, spare: damaged.map(({ name }) => name) };
}

/** Whether one of these archives is of the same snapshot of the same volume. */
async function hasTwin(
  repository: Repository,
  name: string,
  archives: readonly string[],
): Promise<boolean> {
  const archive = await repository.archive(name);
  if (archive === null) return true;
  const { snapshot, volume } = archive.record;
  const folder = name.slice(0, name.lastIndexOf("/") + 1);
  for (const other of archives.filter((one) => one.startsWith(folder))) {
    const twin = (await repository.archive(other))?.record;
    if (twin?.snapshot.id === snapshot.id && twin.volume.uuid === volume.uuid) return true;
  }
  return false;
}

/** The objects with everything that the archive needs besides its record. */
export async function packsOf(repository: Repository, { name }: NamedArchive): Promise<string[]> {
  const used = new UsedPlaces();
  await walkArchive(repository, name, used);
  return [
    ...[...used.blocks.keys()].map((pack) => `blocks/${pack}`),
    ...[...used.pages.keys()].map((pack) => `pages/${pack}`),
  ];
}

/** Adds the places that an archive uses. false: it has been deleted since it was listed. */
export async function walkArchive(
  repository: Repository,
  name: string,
  used: UsedPlaces,
  visit: Visit = visitNothing,
): Promise<boolean> {
  for (;;) {
    const archive = await repository.archive(name);
    if (archive === null) return false;
    try {
      await walkPages(repository, archive.record, used, visit);
      return true;
    } catch (error) {
      if (!(error instanceof DamagedArchiveError)) throw error;
      // Its pages are gone rightly if it was deleted, or its run has saved a newer state.
      const now = await repository.archive(name);
      if (now?.record.top.place === archive.record.top.place) throw error;
    }
  }
}

/** A page counts as known only once it was read, and all that it names is in `used`. */
async function walkPages(
  repository: Repository,
  record: ArchiveRecord,
  used: UsedPlaces,
  visit: Visit,
): Promise<void> {
  const news: Entry[] = [];
  const leaves = await repository.leaves(record, ({ place }) => used.add("pages", place));
  for (let index = 0; index < leaves.count; index += 1) {
    const entry = leaves.at(index);
    if (!isZero(entry) && !used.has("pages", entry.place)) news.push(entry);
  }
  const groups = Array.from({ length: Math.ceil(news.length / pagesAtOnce) }, (_, at) =>
    news.slice(at * pagesAtOnce, (at + 1) * pagesAtOnce),
  );
  await inParallel(groups, async (entries) => {
    for (const [position, page] of (await repository.readPages(entries)).entries()) {
      const blocks = Array.from({ length: fanOut }, (_, at) => entryIn(page, at)).filter(
        (entry) => !isZero(entry) && used.add("blocks", entry.place),
      );
      used.add("pages", entries[position]!.place);
      if (blocks.length > 0) await visit(blocks);
    }
  });
}
