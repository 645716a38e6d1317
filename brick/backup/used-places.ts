import {
  type BackupRecord,
  backupsFolder,
  type NamedBackup,
  unfinishedFolder,
} from "./backup-record.ts";
import { fanOut } from "./digest.ts";
import { packSlotsMax } from "./pack.ts";
import { inParallel } from "./pack-reader.ts";
import type { PackFolder } from "./pack-writer.ts";
import { decodePlace, type Entry, entryIn, hasBit, isZero, setBit } from "./page.ts";
import { DamagedBackupError, ifSound, type Repository } from "./repository.ts";

/** Pages read at a time. */
const pagesAtOnce = 64;

/** The places of a repository that some backups use, one bit each. */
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
   * Damaged backups of snapshots that another backup has as well. A brick that stood still for
   * days may have published one, after another brick had taken its run over.
   */
  readonly spare: readonly string[];
  /** The complete backups that were looked at. */
  readonly backups: readonly string[];
}

/** Gets blocks that were not known to be used. */
type Visit = (blocks: readonly Entry[]) => Promise<void>;
const visitNothing = async () => {};

/**
 * Walks the pages of all backups. Those of unfinished ones come first: a run publishes its backup
 * before it removes the unfinished one, so none can be missed. Rejects with a DamagedBackupError
 * when a page of a complete one cannot be read: what that names would be taken for unused. Only
 * those that nobody needs may lack something.
 */
export async function findUsage(repository: Repository): Promise<Usage> {
  const used = new UsedPlaces();
  for (const name of await repository.namesIn(unfinishedFolder)) {
    // A run that stood still may have saved pages that are gone by now. It makes them anew.
    await ifSound(() => walkBackup(repository, name, used));
  }
  const backups: string[] = [];
  const damaged: { name: string; error: DamagedBackupError }[] = [];
  for (const name of await repository.namesIn(backupsFolder)) {
    try {
      if (await walkBackup(repository, name, used)) backups.push(name);
    } catch (error) {
      if (!(error instanceof DamagedBackupError)) throw error;
      damaged.push({ name, error });
    }
  }
  for (const { name, error } of damaged) {
    if (!(await hasTwin(repository, name, backups))) throw error;
  }
  return { backups, used, spare: damaged.map(({ name }) => name) };
}

/** Whether one of these backups is of the same snapshot of the same volume. */
async function hasTwin(
  repository: Repository,
  name: string,
  backups: readonly string[],
): Promise<boolean> {
  const backup = await repository.backup(name);
  if (backup === null) return true;
  const { snapshot, volume } = backup.record;
  const folder = name.slice(0, name.lastIndexOf("/") + 1);
  for (const other of backups.filter((one) => one.startsWith(folder))) {
    const twin = (await repository.backup(other))?.record;
    if (twin?.snapshot.id === snapshot.id && twin.volume.uuid === volume.uuid) return true;
  }
  return false;
}

/** The objects with everything that the backup needs besides its record. */
export async function packsOf(repository: Repository, { name }: NamedBackup): Promise<string[]> {
  const used = new UsedPlaces();
  await walkBackup(repository, name, used);
  return [
    ...[...used.blocks.keys()].map((pack) => `blocks/${pack}`),
    ...[...used.pages.keys()].map((pack) => `pages/${pack}`),
  ];
}

/** Adds the places that a backup uses. false: it has been deleted since it was listed. */
export async function walkBackup(
  repository: Repository,
  name: string,
  used: UsedPlaces,
  visit: Visit = visitNothing,
): Promise<boolean> {
  for (;;) {
    const backup = await repository.backup(name);
    if (backup === null) return false;
    try {
      await walkPages(repository, backup.record, used, visit);
      return true;
    } catch (error) {
      if (!(error instanceof DamagedBackupError)) throw error;
      // Its pages are gone rightly if it was deleted, or its run has saved a newer state.
      const now = await repository.backup(name);
      if (now?.record.top.place === backup.record.top.place) throw error;
    }
  }
}

/** A page counts as known only once it was read, and all that it names is in `used`. */
async function walkPages(
  repository: Repository,
  record: BackupRecord,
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
