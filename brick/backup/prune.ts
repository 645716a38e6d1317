import { grainBytes } from "../sizes.ts";
import { type BackupRecord, unfinishedFolder } from "./backup-record.ts";
import { removeBackup, unlessDenied } from "./keeping.ts";
import { compressed, decompressed, type Frame, packOf, packSlotsMax } from "./pack.ts";
import { inParallel, unlessDamaged } from "./pack-reader.ts";
import type { PackFolder } from "./pack-writer.ts";
import { hasBit, pageBytes } from "./page.ts";
import {
  encodeList,
  freedFolder,
  liveBitsOf,
  liveBitsText,
  type NamedList,
  type RemovalList,
  removalsFolder,
} from "./removal-list.ts";
import { ifSound, type Repository } from "./repository.ts";
import { StoreError } from "./store/backup-store.ts";
import { storeNowMs } from "./store-time.ts";
import { findUsage, type UsedPlaces } from "./used-places.ts";

/**
 * Frees what no backup uses. It takes two steps, at least a day apart:
 *
 * 1. A removal list names the places that nobody uses.
 * 2. A day later, what backups use by then is taken off the list, and the rest is freed.
 *
 * A run looks at all lists right before it publishes a backup, and stores anew what it has on
 * one. A backup that was published without a look at some list is there when that is carried out.
 * So any number of clusters can write and prune at the same time, and a crash at any moment costs
 * only repeated work. All times are those of the store's own clock.
 */

const hour = 3_600_000;
const waitMs = 24 * hour;
/** Younger packs may belong to a run that has not saved its progress yet. */
const graceMs = 24 * hour;
/** A run that has not saved for this long is given up. */
const unfinishedMsMax = 30 * 24 * hour;
/** After it was written, at least. Caches of known blocks are dropped before (backup-run.ts). */
const listMsMax = 90 * 24 * hour;
const folders = ["blocks", "pages"] as const;

export interface PruneDeps {
  readonly repository: Repository;
  /** Unpredictable bytes, for names. */
  random(bytes: number): Buffer;
}

export interface Pruned {
  readonly freedBytes: number;
  /** What this prune has put on a list. */
  readonly laterBytes: number;
}

export async function prune(deps: PruneDeps): Promise<Pruned> {
  const { repository } = deps;
  const nowMs = await storeNowMs(repository.objects);
  await dropAbandoned(repository, nowMs);
  const found = await repository.removalLists();
  const lists = found.flatMap(({ name, list }) => (list === null ? [] : [{ name, list }]));
  const listedMs = new Map<string, number>();
  for await (const { name, storedMs } of repository.objects.list(removalsFolder)) {
    listedMs.set(name, storedMs);
  }
  const ageMs = ({ name }: NamedList) => nowMs - (listedMs.get(name) ?? nowMs);
  const freed = new Set<string>();
  for await (const { name } of repository.objects.list(freedFolder)) freed.add(name);
  const isDone = (one: NamedList) => freed.has(freedName(one));
  const due = lists.filter((one) => !isDone(one) && ageMs(one) >= waitMs);
  const usage = await findUsage(repository);
  for (const name of usage.spare) await unlessDenied(removeBackup(repository, name));
  let freedBytes = 0;
  for (const one of due) freedBytes += await carryOut(repository, one, usage);
  const running = await unfinishedRuns(repository);
  // A run that began before the list was written still has to look at it.
  const isAwaited = ({ name }: NamedList) =>
    running.some((record) => !record?.checkedLists.includes(name));
  const old = lists.filter((one) => isDone(one) && ageMs(one) >= listMsMax && !isAwaited(one));
  const others = lists.filter((one) => !old.includes(one));
  const laterBytes = await listUnused(deps, usage, others, nowMs);
  // Last: what they have of packs that are still there is on the new one.
  for (const one of old) await repository.objects.remove([one.name, freedName(one)]);
  // What was on damaged lists is on the new one now.
  const damaged = found.filter(({ list }) => list === null).map(({ name }) => name);
  await repository.objects.remove(damaged);
  return { freedBytes, laterBytes };
}

function freedName({ name }: NamedList): string {
  return freedFolder + name.slice(removalsFolder.length);
}

/** Their newest saved state; null: it is damaged. */
async function unfinishedRuns(repository: Repository): Promise<(BackupRecord | null)[]> {
  const runs: (BackupRecord | null)[] = [];
  for (const name of await repository.namesIn(unfinishedFolder)) {
    const run = await ifSound(() => repository.backup(name));
    runs.push(run?.record ?? null);
  }
  return runs;
}

async function dropAbandoned(repository: Repository, nowMs: number): Promise<void> {
  const abandoned: string[] = [];
  for await (const { name, storedMs } of repository.objects.list(unfinishedFolder)) {
    if (nowMs - storedMs >= unfinishedMsMax) abandoned.push(name);
  }
  await repository.objects.remove(abandoned);
}

// Step 1.

/** Writes a removal list, and returns how many bytes are on it. */
async function listUnused(
  { repository, random }: PruneDeps,
  { used, backups }: { used: UsedPlaces; backups: readonly string[] },
  others: readonly NamedList[],
  nowMs: number,
): Promise<number> {
  const list: RemovalList = {
    version: 1,
    backups: [...backups],
    blocks: {},
    pages: {},
  };
  let laterBytes = 0;
  for (const folder of folders) {
    const packs: { pack: string; sizeBytes: number }[] = [];
    for await (const { name, sizeBytes, storedMs } of repository.objects.list(`${folder}/`)) {
      if (nowMs - storedMs >= graceMs)
        packs.push({ pack: name.slice(folder.length + 1), sizeBytes });
    }
    await inParallel(packs, async ({ pack, sizeBytes }) => {
      const live = used[folder].get(pack) ?? noSlots;
      if (others.some((one) => isCovered(one.list[folder][pack], live))) return;
      const isEmpty = live.equals(noSlots);
      // There a pack is freed only as a whole, so its blocks may be used again until then.
      if (!isEmpty && repository.objects.isInFragments) return;
      const frames = isEmpty ? [] : await repository[folder].frames(pack);
      // A damaged pack stays: verifying names the backups that need it.
      if (frames === null || (!isEmpty && frames.every((_, slot) => hasBit(live, slot)))) return;
      list[folder][pack] = liveBitsText(live);
      laterBytes += isEmpty ? sizeBytes : deadBytes(frames, live);
    });
  }
  if (Object.keys(list.blocks).length + Object.keys(list.pages).length === 0) return 0;
  const name = `${removalsFolder}${new Date(nowMs).toISOString()}-${random(4).toString("hex")}`;
  await repository.objects.put(name, [encodeList(list)]);
  return laterBytes;
}

const noSlots = Buffer.alloc(packSlotsMax / 8);

/** Whether a list has all that is dead in a pack. */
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

// Step 2.

/** Frees what is still unused, and returns how many bytes that gave. */
async function carryOut(
  repository: Repository,
  one: NamedList,
  { used }: { used: UsedPlaces },
): Promise<number> {
  let freedBytes = 0;
  for (const folder of folders) {
    await inParallel(Object.entries(one.list[folder]), async ([pack, listed]) => {
      const live = liveBitsOf(listed);
      for (const [at, bits] of (used[folder].get(pack) ?? noSlots).entries()) live[at]! |= bits;
      freedBytes += await freePack(repository, folder, pack, live);
    });
  }
  await repository.objects.put(freedName(one), [Buffer.from("carried out\n")]);
  return freedBytes;
}

/** False: the store has locked it. The next list has it again. */
async function isRemoved(repository: Repository, name: string): Promise<boolean> {
  try {
    await repository.objects.remove([name]);
    return true;
  } catch (error) {
    if (error instanceof StoreError && error.fault === "locked") return false;
    throw error;
  }
}

/**
 * Deletes a pack that is wholly dead, and rewrites one that is more than half dead, unless the
 * store could lose it that way.
 */
async function freePack(
  repository: Repository,
  folder: PackFolder,
  pack: string,
  live: Buffer,
): Promise<number> {
  const name = `${folder}/${pack}`;
  if (live.equals(noSlots)) {
    const size = await unlessDamaged(repository.objects.get(name, { lastBytes: 1 }));
    return (await isRemoved(repository, name)) ? (size?.sizeBytes ?? 0) : 0;
  }
  if (repository.objects.isInFragments) return 0;
  // The frames are those of the same bytes: another prune may have rewritten the pack just now.
  const whole = await repository[folder].whole(pack);
  if (whole === null) return 0;
  const { bytes: packBytes, frames } = whole;
  const dead = deadBytes(frames, live);
  if (dead * 2 <= packBytes.length) return 0;
  // Zeros take the place of dead blocks, so that the others keep theirs.
  const plainBytes = folder === "blocks" ? grainBytes : pageBytes;
  const zeros = { bytes: compressed(Buffer.alloc(plainBytes)), plainBytes };
  const kept = frames.map((frame, slot) => {
    if (!hasBit(live, slot)) return zeros;
    const bytes = packBytes.subarray(frame.fromBytes, frame.fromBytes + frame.lengthBytes);
    return { bytes, plainBytes };
  });
  // A damaged block stays as it is, and whatever else is in its pack.
  if (kept.some((frame) => decompressed(frame.bytes, plainBytes) === null)) return 0;
  try {
    await repository.objects.put(name, packOf(kept));
  } catch (error) {
    if (error instanceof StoreError && error.fault === "locked") return 0;
    throw error;
  }
  return dead;
}
