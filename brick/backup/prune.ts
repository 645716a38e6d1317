import { assert } from "../assert.ts";
import { formatVersions } from "../format-versions.ts";
import { grainBytes } from "../sizes.ts";
import { type BackupRecord, unfinishedFolder } from "./backup-record.ts";
import { compressed, decompressed, type Frame, packOf, packSlotsMax } from "./pack.ts";
import { inParallel, unlessDamaged } from "./pack-reader.ts";
import type { PackFolder } from "./pack-writer.ts";
import { hasBit, pageBytes, setBit } from "./page.ts";
import {
  encodeList,
  freedFolder,
  listName,
  liveBitsOf,
  liveBitsText,
  type NamedList,
  type RemovalList,
  removalsFolder,
} from "./removal-list.ts";
import { type Repository, unlessDamagedBackup } from "./repository.ts";
import { removeBackup, unlessDenied } from "./retention.ts";
import { StoreError, unlessLocked } from "./store/backup-store.ts";
import { readingStart, storeNowOrEarlierMs } from "./store-time.ts";
import { findUsage, type UsedPlaces } from "./used-places.ts";

/**
 * Garbage collection of a repository. Any number of clusters may back up and prune concurrently,
 * without locks, so unused data is freed in two steps, at least a day apart:
 *
 * 1. A prune writes removal lists of locations that no backup uses, and that are worth freeing.
 * 2. A later prune frees the locations on those lists that are still unused.
 *
 * A backup run reads all lists right before it publishes, and uploads again any of its blocks that
 * are listed. A backup published before it could see a list is visible by the time of step 2. A
 * crash at any point costs only repeated work. All times come from the store's own clock.
 *
 * In a versioned store, a replaced object keeps its space, so a prune also deletes old versions.
 * Whatever the store has locked is left for a later prune.
 *
 * `pruneNow` skips the waiting, for a repository that is full and that nobody else writes to.
 */

const hour = 3_600_000;
const waitMs = 24 * hour;
/** Pack files younger than this are kept: a running backup may not have checkpointed them yet. */
const graceMs = 24 * hour;
/** A backup run without a checkpoint for this long counts as abandoned. */
const unfinishedMsMax = 30 * 24 * hour;
/** Removal lists are kept this long, so that even an idle dedup cache sees them (backup-run.ts). */
const listMsMax = 90 * 24 * hour;
/** A pack takes up to 220 bytes of a removal list, which must stay well below `objectBytesMax`. */
const listPacksMaxDefault = 50_000;
/** Pages go first: if a crash leaves only some lists, no unlisted page may name a listed block. */
const folders = ["pages", "blocks"] as const;

export interface PruneDeps {
  readonly repository: Repository;
  /** Returns cryptographically random bytes, which are used in object names. */
  random(bytes: number): Buffer;
  /** The most packs on one removal list. A prune writes as many lists as it needs. */
  readonly listPacksMax?: number;
}

export interface Pruned {
  readonly freedBytes: number;
  /** The bytes that this prune scheduled for removal. A later prune frees them. */
  readonly laterBytes: number;
}

/**
 * Frees at once all that no complete backup uses. No backup may be running, in any cluster: its
 * data would be deleted. It first deletes whole packs, which needs no space. Dedup caches learn of
 * that when they miss those packs (backup-run.ts).
 */
export async function pruneNow(deps: PruneDeps): Promise<Pruned> {
  const { repository } = deps;
  await unlessLocked(repository.objects.remove(await repository.namesIn(unfinishedFolder)));
  const usage = await findUsage(repository);
  let freedBytes = 0;
  for (const folder of folders) {
    await inParallel(await repository.namesIn(`${folder}/`), async (name) => {
      const pack = name.slice(folder.length + 1);
      if (usage.used[folder].has(pack)) return;
      const bytes = await freePack(repository, folder, pack, noSlots);
      freedBytes += bytes;
    });
  }
  freedBytes += await freeOldVersions(repository);
  try {
    for await (const { removal } of listUnused(deps, usage, [], Number.POSITIVE_INFINITY)) {
      freedBytes += await carryOut(repository, removal, usage);
    }
  } catch (error) {
    // Compacting a partly used pack needs space for its replacement.
    if (!(error instanceof StoreError) || error.fault !== "full") throw error;
  }
  return { freedBytes, laterBytes: 0 };
}

export async function prune(deps: PruneDeps): Promise<Pruned> {
  const { repository } = deps;
  const nowMs = await storeNowOrEarlierMs(repository.objects);
  await dropOld(repository, unfinishedFolder, nowMs - unfinishedMsMax);
  await dropOld(repository, readingStart, nowMs - graceMs);
  const found = await repository.removalLists();
  const lists = found.flatMap(({ name, list }) => (list === null ? [] : [{ name, list }]));
  const listedMs = new Map<string, number>();
  for await (const { name, storedMs } of repository.objects.list(removalsFolder)) {
    listedMs.set(name, storedMs);
  }
  const ageMs = ({ name }: NamedList) => nowMs - (listedMs.get(name) ?? nowMs);
  const freed = new Set<string>();
  for await (const { name } of repository.objects.list(freedFolder)) freed.add(name);
  const isDone = (list: NamedList) => freed.has(freedName(list));
  const due = lists.filter((list) => !isDone(list) && ageMs(list) >= waitMs);
  const usage = await findUsage(repository);
  for (const name of usage.spare) await unlessDenied(removeBackup(repository, name));
  const done = lists.filter((list) => isDone(list) && ageMs(list) >= waitMs);
  let freedBytes = await freeLeftovers(repository, done, usage);
  freedBytes += await freeOldVersions(repository);
  for (const list of due) freedBytes += await carryOut(repository, list, usage);
  const running = await unfinishedRuns(repository);
  // Keep a removal list until every unfinished backup has checked its blocks against it.
  const isAwaited = ({ name }: NamedList) =>
    running.some((record) => !record?.checkedLists.includes(name));
  const old = lists.filter((list) => isDone(list) && ageMs(list) >= listMsMax && !isAwaited(list));
  const others = lists.filter((list) => !old.includes(list));
  let laterBytes = 0;
  for await (const { bytes } of listUnused(deps, usage, others, nowMs - graceMs))
    laterBytes += bytes;
  // Expired removal lists can go only now that the new lists have taken over their pack files.
  for (const list of old) {
    await unlessLocked(repository.objects.remove([list.name, freedName(list)]));
  }
  // The new lists also replace the damaged lists.
  const damaged = found.filter(({ list }) => list === null).map(({ name }) => name);
  await unlessLocked(repository.objects.remove(damaged));
  return { freedBytes, laterBytes };
}

function freedName({ name }: NamedList): string {
  return freedFolder + name.slice(removalsFolder.length);
}

/** Returns the latest checkpoint of each unfinished backup run. A damaged checkpoint is null. */
async function unfinishedRuns(repository: Repository): Promise<(BackupRecord | null)[]> {
  const runs: (BackupRecord | null)[] = [];
  for (const name of await repository.namesIn(unfinishedFolder)) {
    const run = await unlessDamagedBackup(() => repository.backup(name));
    runs.push(run?.record ?? null);
  }
  return runs;
}

async function dropOld({ objects }: Repository, prefix: string, storedByMs: number): Promise<void> {
  const old = new Set<string>();
  for await (const { name, storedMs } of objects.list(prefix)) {
    if (storedMs <= storedByMs) old.add(name);
  }
  if (old.size > 0) await unlessLocked(objects.remove([...old]));
}

/** The sizes of the packs that were stored by `storedByMs`, with unused ones that are hidden. */
async function storedPacks(
  { objects }: Repository,
  folder: PackFolder,
  used: UsedPlaces,
  storedByMs: number,
): Promise<Map<string, number>> {
  // A hostile store may repeat a name without end.
  const packs = new Map<string, number>();
  for await (const { name, sizeBytes, storedMs } of objects.listVersions(`${folder}/`)) {
    const pack = name.slice(folder.length + 1);
    if (storedMs <= storedByMs && !used[folder].has(pack)) packs.set(pack, sizeBytes);
  }
  for await (const { name, sizeBytes, storedMs } of objects.list(`${folder}/`)) {
    if (storedMs <= storedByMs) packs.set(name.slice(folder.length + 1), sizeBytes);
  }
  return packs;
}

// Step 1: list the unused locations.

/**
 * Writes lists of the unused locations in packs that were stored by `storedByMs`. Yields each list
 * once it is stored, with the bytes that it schedules for removal.
 */
async function* listUnused(
  { repository, random, listPacksMax = listPacksMaxDefault }: PruneDeps,
  { used, backups }: { used: UsedPlaces; backups: readonly string[] },
  others: readonly NamedList[],
  storedByMs: number,
): AsyncIterable<{ removal: NamedList; bytes: number }> {
  const found: { folder: PackFolder; pack: string; kept: string; bytes: number }[] = [];
  for (const folder of folders) {
    const packs = await storedPacks(repository, folder, used, storedByMs);
    await inParallel([...packs], async ([pack, sizeBytes]) => {
      const live = used[folder].get(pack) ?? noSlots;
      const isListed = (bits: Buffer) =>
        others.some((earlier) => isCovered(earlier.list[folder][pack], bits));
      if (isListed(live)) return;
      const isEmpty = live.equals(noSlots);
      // An erasure-coded store cannot compact a partly used pack, so its blocks stay reusable.
      if (!isEmpty && repository.objects.isInFragments) return;
      const frames = isEmpty ? [] : await repository[folder].frames(pack);
      // Leave a damaged pack alone: verification reports the backups that need it.
      if (frames === null) return;
      // Every unused page is listed, or a cache would still trust it when its blocks are gone.
      const kept = isEmpty || folder === "pages" ? live : keptOf(frames, live);
      if (isListed(kept) || (!isEmpty && frames.every((_, slot) => hasBit(kept, slot)))) return;
      const bytes = isEmpty ? sizeBytes : deadBytes(frames, kept);
      found.push({ folder, pack, kept: liveBitsText(kept), bytes });
    });
  }
  for (let first = 0; first < found.length; first += listPacksMax) {
    const version = formatVersions["removal list"];
    const list: RemovalList = { version, backups: [...backups], blocks: {}, pages: {} };
    const batch = found.slice(first, first + listPacksMax);
    for (const { folder, pack, kept } of batch) list[folder][pack] = kept;
    const name = listName(await storeNowOrEarlierMs(repository.objects), random(4));
    await repository.objects.put(name, [encodeList(list)]);
    yield { removal: { name, list }, bytes: batch.reduce((sum, { bytes }) => sum + bytes, 0) };
  }
}

const noSlots = Buffer.alloc(packSlotsMax / 8);

/** A block that a compaction has replaced with zeros compresses to less than this. */
const freedFrameBytesMax = 32;

/**
 * The slots that a list leaves usable. Unused blocks stay so until they are over half of the pack.
 * Otherwise scattered overwrites would put nearly every pack on every list.
 */
function keptOf(frames: readonly Frame[], live: Buffer): Buffer {
  if (2 * deadBytes(frames, live) > deadBytes(frames, noSlots)) return live;
  const kept = Buffer.from(live);
  for (const [slot, { lengthBytes }] of frames.entries())
    if (lengthBytes > freedFrameBytesMax) setBit(kept, slot);
  return kept;
}

/** Whether an earlier removal list already includes every unused block of a pack file. */
function isCovered(listed: string | undefined, live: Buffer): boolean {
  if (listed === undefined) return false;
  const listedLive = liveBitsOf(listed);
  return listedLive.every((bits, at) => (bits & ~live[at]!) === 0);
}

function deadBytes(frames: readonly Frame[], live: Buffer): number {
  let bytes = 0;
  for (const [slot, frame] of frames.entries()) if (!hasBit(live, slot)) bytes += frame.lengthBytes;
  return bytes;
}

// Step 2: free the listed locations.

/** Frees the list's locations that are still unused, and returns the bytes freed. */
async function carryOut(
  repository: Repository,
  removal: NamedList,
  { used }: { used: UsedPlaces },
): Promise<number> {
  let freedBytes = 0;
  for (const folder of folders) {
    await inParallel(Object.entries(removal.list[folder]), async ([pack, listed]) => {
      const live = liveBitsOf(listed);
      for (const [at, bits] of (used[folder].get(pack) ?? noSlots).entries()) live[at]! |= bits;
      const bytes = await freePack(repository, folder, pack, live);
      freedBytes += bytes;
    });
  }
  await unlessLocked(repository.objects.put(freedName(removal), [Buffer.from("carried out\n")]));
  return freedBytes;
}

/** Deletes the unused packs that outlasted their lists, because they were locked or only hidden. */
async function freeLeftovers(
  repository: Repository,
  done: readonly NamedList[],
  { used }: { used: UsedPlaces },
): Promise<number> {
  let freedBytes = 0;
  for (const folder of done.length > 0 ? folders : []) {
    const isLeft = (pack: string) =>
      !used[folder].has(pack) && done.some(({ list }) => isCovered(list[folder][pack], noSlots));
    const packs = await storedPacks(repository, folder, used, Number.POSITIVE_INFINITY);
    await inParallel([...packs.keys()].filter(isLeft), async (pack) => {
      const bytes = await freePack(repository, folder, pack, noSlots);
      freedBytes += bytes;
    });
  }
  return freedBytes;
}

/** Deletes the versions that checkpoints, readings of the clock and cut-off compactions leave. */
async function freeOldVersions(repository: Repository): Promise<number> {
  const { objects } = repository;
  const replaced = new Set<string>();
  let previous = "";
  for await (const { name } of objects.listVersions("")) {
    if (name === previous) replaced.add(name);
    previous = name;
  }
  let freedBytes = 0;
  await inParallel([...replaced], async (name) => {
    const bytes = await freedBy(repository, name, async () => {
      await objects.removeReplaced(name);
      return 0;
    });
    freedBytes += bytes;
  });
  return freedBytes;
}

/**
 * Changes an object unless it is locked. `change` returns the bytes that it frees in a store
 * without versions. In other stores they are measured.
 */
async function freedBy(
  { objects }: Repository,
  name: string,
  change: (isMeasured: boolean) => Promise<number>,
): Promise<number> {
  const before = await objects.usageOf(name);
  // A versioned store would accept a compacted pack, and keep the locked one as well.
  if (before?.isLocked) return 0;
  const bytes = await unlessLocked(change(before !== null));
  if (before === null) return bytes ?? 0;
  return Math.max(0, before.sizeBytes - (await objects.usageOf(name))!.sizeBytes);
}

/**
 * Deletes a fully unused pack file, or compacts one that is more than half unused. Packs in
 * erasure-coded stores are never compacted, because an interrupted replacement could lose them.
 */
async function freePack(
  repository: Repository,
  folder: PackFolder,
  pack: string,
  live: Buffer,
): Promise<number> {
  assert(live.length === noSlots.length, "each slot of a pack is known as used or unused");
  const { objects } = repository;
  const name = `${folder}/${pack}`;
  if (live.equals(noSlots)) {
    return freedBy(repository, name, async (isMeasured) => {
      const found = isMeasured ? null : await unlessDamaged(objects.get(name, { lastBytes: 1 }));
      await objects.remove([name]);
      return found?.sizeBytes ?? 0;
    });
  }
  if (objects.isInFragments) return 0;
  return freedBy(repository, name, () => compactPack(repository, folder, pack, live));
}

async function compactPack(
  repository: Repository,
  folder: PackFolder,
  pack: string,
  live: Buffer,
): Promise<number> {
  const name = `${folder}/${pack}`;
  // Read data and seek table together: another prune may have just rewritten the pack.
  const whole = await repository[folder].whole(pack);
  if (whole === null) return 0;
  const { bytes: packBytes, frames } = whole;
  const dead = deadBytes(frames, live);
  if (dead * 2 <= packBytes.length) return 0;
  // Replace dead blocks with zeros, so that live blocks keep their slot numbers.
  const plainBytes = folder === "blocks" ? grainBytes : pageBytes;
  const zeros = { bytes: compressed(Buffer.alloc(plainBytes)), plainBytes };
  const kept = frames.map((frame, slot) => {
    if (!hasBit(live, slot)) return zeros;
    const bytes = packBytes.subarray(frame.fromBytes, frame.fromBytes + frame.lengthBytes);
    return { bytes, plainBytes };
  });
  // Do not rewrite a pack that contains a damaged live block.
  if (kept.some((frame) => decompressed(frame.bytes, plainBytes) === null)) return 0;
  await repository.objects.put(name, packOf(kept));
  await repository.objects.removeReplaced(name);
  return dead;
}
