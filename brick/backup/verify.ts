import { isZero } from "../is-zero.ts";
import type { ListedBackup } from "./backup-record.ts";
import { blockHash } from "./digest.ts";
import { decodePlace, type Entry } from "./page.ts";
import { DeadPlaces, encodeList, listName, listOfPacks } from "./removal-list.ts";
import { DamagedBackupError, type Repository } from "./repository.ts";
import { isRefusal } from "./store/backup-store.ts";
import { storeNowMs } from "./store-time.ts";
import { UsedPlaces, walkBackup } from "./used-places.ts";

/** Blocks compared at a time: 2 MiB. */
const blocksAtOnce = 32;

export interface Verified {
  /** The number of plaintext bytes that were read and checked against their hashes. */
  readonly readBytes: number;
  /** The names of the backups that cannot be fully restored. */
  readonly damaged: readonly string[];
  /** The backups that were checked, whether sound or damaged. A store may have hidden others. */
  readonly checked: readonly ListedBackup[];
}

/**
 * Checks a repository for damage. It reads every backup's hash tree, checks that every pack file
 * exists, and verifies the used blocks in a sample of the packs. `share` is the fraction to sample
 * and `turn` is where the sample starts, both from 0 to 1. Damaged packs are scheduled for removal,
 * so later backups upload their blocks again. While a backup uses them, they are in every sample.
 */
export async function verifyBackups(
  repository: Repository,
  share: number,
  turn: number,
  random: (bytes: number) => Buffer,
): Promise<Verified> {
  const backups = await repository.backups();
  const damaged = new Set(backups.filter(({ record }) => record === null).map(({ name }) => name));
  const listed = await listedPlaces(repository);
  const used = new UsedPlaces();
  const bad = new Set<string>();
  /** A prune replaces unused blocks with zeros, which does not harm the rest of their pack. */
  const pruned = new UsedPlaces();
  let readBytes = 0;
  const compare = async (blocks: readonly Entry[]) => {
    const chosen = blocks.filter(({ place }) => {
      const { pack } = decodePlace(place);
      return isChosen(pack, share, turn) || listed.hasPack(`blocks/${pack}`);
    });
    for (let at = 0; at < chosen.length; at += blocksAtOnce) {
      const some = chosen.slice(at, at + blocksAtOnce);
      const found = await repository.blocks.read(some.map(({ place }) => place));
      for (const [index, block] of found.entries()) {
        readBytes += block?.length ?? 0;
        const { hash, place } = some[index]!;
        const isSound = block !== null && blockHash(block).equals(hash);
        if (isSound) continue;
        if (block !== null && isZero(block)) pruned.add("blocks", place);
        else bad.add(`blocks/${decodePlace(place).pack}`);
      }
    }
  };
  const deleted = new Set<string>();
  for (const { name } of backups.filter(({ name }) => !damaged.has(name))) {
    const outcome = await outcomeOf(repository, name, used, compare);
    if (outcome === "deleted") deleted.add(name);
    if (typeof outcome === "string") continue;
    damaged.add(name);
    for (const pack of outcome.pagePacks) bad.add(`pages/${pack}`);
  }
  for (const name of await missingPacks(repository, used)) bad.add(name);
  const result = () => {
    const checked = backups.filter(({ name }) => !deleted.has(name));
    return { readBytes, damaged: [...damaged], checked };
  };
  if (bad.size + pruned.blocks.size === 0) return result();
  const packs = [...bad, ...Array.from(pruned.blocks.keys(), (pack) => `blocks/${pack}`)];
  // The result also counts if the store is full or read-only, and takes no removal list.
  await listDamaged(repository, packs, random).catch((error: unknown) => {
    if (!isRefusal(error)) throw error;
  });
  for (const { name } of backups.filter(({ name }) => !damaged.has(name) && !deleted.has(name))) {
    const own = new UsedPlaces();
    const outcome = await outcomeOf(repository, name, own, async () => {});
    // Report every backup that uses a damaged pack, even if it may not need the damaged block.
    const isBad = ([pack, slots]: [string, Buffer]) =>
      bad.has(`blocks/${pack}`) || pruned.blocks.get(pack)?.some((bits, at) => bits & slots[at]!);
    if (outcome === "deleted") deleted.add(name);
    else if (outcome !== "read" || [...own.blocks].some(isBad)) damaged.add(name);
  }
  return result();
}

async function listedPlaces(repository: Repository): Promise<DeadPlaces> {
  const found = await repository.removalLists();
  return new DeadPlaces(found.flatMap(({ name, list }) => (list ? [{ name, list }] : [])));
}

/** Schedules damaged pack files for removal, unless they are already on a removal list. */
export async function listDamaged(
  repository: Repository,
  packs: Iterable<string>,
  random: (bytes: number) => Buffer,
): Promise<void> {
  const known = await listedPlaces(repository);
  const news = [...packs].filter((name) => !known.hasPack(name));
  if (news.length === 0) return;
  const name = listName(await storeNowMs(repository.objects), random(4));
  await repository.objects.put(name, [encodeList(listOfPacks(news))]);
}

/** Walks a backup's pages and returns the error if one is damaged. */
async function outcomeOf(
  repository: Repository,
  name: string,
  used: UsedPlaces,
  visit: (blocks: readonly Entry[]) => Promise<void>,
): Promise<DamagedBackupError | "read" | "deleted"> {
  try {
    return (await walkBackup(repository, name, used, visit)) ? "read" : "deleted";
  } catch (error) {
    if (error instanceof DamagedBackupError) return error;
    throw error;
  }
}

/** Returns the names of the pack files that backups need but the repository lacks. */
async function missingPacks(repository: Repository, used: UsedPlaces): Promise<Set<string>> {
  const missing = new Set<string>();
  for (const folder of ["blocks", "pages"] as const) {
    const there = new Set(await repository.namesIn(`${folder}/`));
    for (const pack of used[folder].keys()) {
      if (!there.has(`${folder}/${pack}`)) missing.add(`${folder}/${pack}`);
    }
  }
  return missing;
}

/** Whether a pack file is in the sample to verify. Its id is random, so it needs no hashing. */
function isChosen(pack: string, share: number, turn: number): boolean {
  const position = Number.parseInt(pack.slice(0, 8), 16) / 2 ** 32;
  return (position + turn) % 1 < share;
}
