import {
  type BackupRecord,
  backupIdStart,
  backupsFolder,
  type NamedBackup,
  unfinishedFolder,
} from "./backup-record.ts";
import { fanOut } from "./digest.ts";
import { packSlotsMax } from "./pack.ts";
import { inParallel } from "./pack-reader.ts";
import type { PackFolder } from "./pack-writer.ts";
import { decodePlace, type Entry, entryIn, hasBit, isZero, pageOf, setBit } from "./page.ts";
import {
  DamagedBackupError,
  damagedPagesError,
  type Repository,
  unlessDamagedBackup,
} from "./repository.ts";

/** How many hash tree pages are read in one batch. */
const pagesAtOnce = 64;

/** The repository locations that backups use, as one bitmap per pack file. */
export class UsedPlaces {
  /** For each pack file, a bitmap of the blocks in it that are in use. */
  readonly blocks = new Map<string, Buffer>();
  readonly pages = new Map<string, Buffer>();

  has(folder: PackFolder, place: Buffer): boolean {
    const { pack, slot } = decodePlace(place);
    const bits = this[folder].get(pack);
    return bits !== undefined && hasBit(bits, slot);
  }

  /** Marks a location as used. Returns false if it was already marked. */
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
   * Damaged backups that can be ignored because their snapshot also has an intact backup. A brick
   * that stalled for days may publish such a backup after another brick took over its job.
   */
  readonly spare: readonly string[];
  /** The complete backups that were scanned. */
  readonly backups: readonly string[];
}

/** Called with the blocks that were newly marked as used. */
type Visit = (blocks: readonly Entry[]) => Promise<void>;
const visitNothing = async () => {};

/**
 * The mark phase of a prune: marks every location that a backup uses. Unfinished backups are
 * scanned first, so that one that completes meanwhile is not missed. Rejects with a
 * DamagedBackupError if a complete backup's hash tree is unreadable, since its blocks would look
 * unused, unless the same snapshot also has an intact backup.
 */
export async function findUsage(repository: Repository): Promise<Usage> {
  const used = new UsedPlaces();
  for (const name of await repository.namesIn(unfinishedFolder)) {
    // Ignore damage: a stalled run's checkpoint may point to pruned pages, which it will recreate.
    await unlessDamagedBackup(() => walkBackup(repository, name, used));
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
  const start = backupsFolder + backupIdStart(snapshot.id, volume.uuid);
  return backups.some((other) => other.startsWith(start));
}

/** The object names of all packs that the backup needs. */
export async function packsOf(repository: Repository, { name }: NamedBackup): Promise<string[]> {
  const used = new UsedPlaces();
  await walkBackup(repository, name, used);
  return [
    ...[...used.blocks.keys()].map((pack) => `blocks/${pack}`),
    ...[...used.pages.keys()].map((pack) => `pages/${pack}`),
  ];
}

/** Marks the locations that a backup uses. Returns false if the backup has been deleted. */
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
      // Missing pages are expected if the backup was deleted or has a newer checkpoint.
      const now = await repository.backup(name);
      if (now?.record.top.place === backup.record.top.place) throw error;
    }
  }
}

/**
 * Marks a leaf page as used only after it was read and all its blocks are marked. It goes on past
 * damaged pages and rejects at the end, so that a verification checks all blocks it can reach.
 */
async function walkPages(
  repository: Repository,
  record: BackupRecord,
  used: UsedPlaces,
  visit: Visit,
): Promise<void> {
  const news: Entry[] = [];
  const damaged = new Set<Entry>();
  const read = (entries: readonly Entry[]) =>
    repository.readPages(entries, (entry) => {
      damaged.add(entry);
      return pageOf([]);
    });
  const markPage = (entry: Entry) => {
    if (!damaged.has(entry)) used.add("pages", entry.place);
  };
  const leaves = await repository.leaves(record, markPage, read);
  for (const index of leaves.filled()) {
    const entry = leaves.at(index);
    if (!used.has("pages", entry.place)) news.push(entry);
  }
  const groups = Array.from({ length: Math.ceil(news.length / pagesAtOnce) }, (_, at) =>
    news.slice(at * pagesAtOnce, (at + 1) * pagesAtOnce),
  );
  await inParallel(groups, async (entries) => {
    for (const [position, page] of (await read(entries)).entries()) {
      const blocks = Array.from({ length: fanOut }, (_, at) => entryIn(page, at)).filter(
        (entry) => !isZero(entry) && used.add("blocks", entry.place),
      );
      markPage(entries[position]!);
      if (blocks.length > 0) await visit(blocks);
    }
  });
  if (damaged.size > 0) throw damagedPagesError([...damaged]);
}
