import { type KeepRule, keptBy } from "../cluster/keep-rule.ts";
import { archivesFolder, type NamedArchive } from "./backup-record.ts";
import { DamagedArchiveError, type Repository } from "./repository.ts";
import { StoreError } from "./store/backup-store.ts";
import { storeNowMs } from "./store-time.ts";
import { packsOf } from "./used-places.ts";

/** Which archives are kept: locks, retention and deletion. All times are those of the store. */

const locksFolder = "locks/";
const reserveMs = 3 * 24 * 3_600_000;

/** Complete archives, newest first; damaged records are left out. */
export async function listArchives(repository: Repository): Promise<NamedArchive[]> {
  const archives = await repository.archives();
  return archives
    .flatMap(({ name, record }) => (record === null ? [] : [{ name, record }]))
    .sort((a, b) => b.record.snapshot.takenMs - a.record.snapshot.takenMs);
}

/** By the archives' names: until when nobody can delete them. */
export async function locksIn(repository: Repository): Promise<Map<string, number>> {
  const locks = await lockObjects(repository);
  return new Map(Array.from(locks, ([archive, { untilMs }]) => [archive, untilMs]));
}

/**
 * Locks are never changed: each is an object of its own, whose name has the time, and the last one
 * counts. So none can shorten another, even if two are made at once.
 */
async function lockObjects({
  objects,
}: Repository): Promise<Map<string, { untilMs: number; names: string[] }>> {
  const locks = new Map<string, { untilMs: number; names: string[] }>();
  for await (const { name } of objects.list(locksFolder)) {
    const end = name.lastIndexOf("/");
    const archive = archivesFolder + name.slice(locksFolder.length, end);
    const lock = locks.get(archive) ?? { untilMs: 0, names: [] };
    lock.untilMs = Math.max(lock.untilMs, Date.parse(name.slice(end + 1)) || 0);
    lock.names.push(name);
    locks.set(archive, lock);
  }
  return locks;
}

async function putLock({ objects }: Repository, archive: string, untilMs: number): Promise<void> {
  const until = new Date(untilMs).toISOString();
  const name = `${locksFolder}${archive.slice(archivesFolder.length)}/${until}`;
  await objects.put(name, [Buffer.from("The archive stays until then.\n")]);
}

/**
 * Nobody can delete the archive before that time, ms since 1970; a longer lock stays as it is.
 * Where the store itself can lock objects, it protects everything that the archive needs. Answers
 * whether it does.
 */
export async function lockArchive(
  repository: Repository,
  name: string,
  untilMs: number,
): Promise<boolean> {
  const { objects } = repository;
  const archive = await repository.archive(name);
  if (archive === null) throw new StoreError("wrong", `${name} does not exist any more`);
  const known = (await locksIn(repository)).get(name) ?? 0;
  if (untilMs > known) await putLock(repository, name, untilMs);
  try {
    // Also if it was locked before: the last try may have ended halfway.
    for (const one of [name, ...(await packsOf(repository, archive))]) {
      await objects.lock(one, Math.max(untilMs, known));
    }
    return true;
  } catch (error) {
    if (error instanceof StoreError && error.fault === "unsupported") return false;
    throw error;
  }
}

/**
 * Nobody deletes the archive for the next days, because a volume is being restored from it, perhaps
 * in a cluster that the others do not know.
 */
export async function reserveArchive(repository: Repository, name: string): Promise<void> {
  const untilMs = (await storeNowMs(repository.objects)) + reserveMs;
  if (((await locksIn(repository)).get(name) ?? 0) < untilMs) {
    await putLock(repository, name, untilMs);
  }
}

/** Rejects with a StoreError ("locked") while the archive is locked, for anybody. */
export async function removeArchive(repository: Repository, name: string): Promise<void> {
  const { untilMs, names } = (await lockObjects(repository)).get(name) ?? { untilMs: 0, names: [] };
  if (untilMs > (await storeNowMs(repository.objects))) {
    const until = new Date(untilMs).toISOString();
    throw new StoreError(
      "locked",
      `the archive is locked until ${until}, and nobody can delete it`,
    );
  }
  await repository.objects.remove([name, ...names]);
}

/** The store may refuse it: that does no harm. */
export async function unlessDenied(change: Promise<void>): Promise<void> {
  try {
    await change;
  } catch (error) {
    const isRefused = error instanceof StoreError && ["denied", "locked"].includes(error.fault);
    if (!isRefused) throw error;
  }
}

/**
 * Deletes the archives that schedules have made of a volume, and that the rule does not keep. The
 * newest one of all, locked ones and those that are in use always stay.
 */
export async function expireArchives(
  repository: Repository,
  volume: { readonly clusterId: string; readonly uuid: string },
  { keep, used }: { readonly keep: KeepRule; readonly used: readonly string[] },
): Promise<void> {
  const archives = (await listArchives(repository)).filter(
    ({ record }) => record.clusterId === volume.clusterId && record.volume.uuid === volume.uuid,
  );
  const taken = archives
    .filter(({ record }) => record.isScheduled)
    .map(({ name, record: { snapshot } }) => ({
      name,
      takenMs: snapshot.takenMs,
      id: snapshot.id,
    }));
  // There may be several of a snapshot, and perhaps only one of them is whole.
  const kept = new Set([
    archives[0]?.record.snapshot.id,
    ...keptBy(keep, taken).map(({ id }) => id),
  ]);
  const expired = taken.filter(({ name, id }) => !kept.has(id) && !used.includes(name));
  if (expired.length === 0) return;
  const locks = await lockObjects(repository);
  const nowMs = await storeNowMs(repository.objects);
  const free = expired.filter(({ name }) => (locks.get(name)?.untilMs ?? 0) <= nowMs);
  const names = free.flatMap(({ name }) => [name, ...(locks.get(name)?.names ?? [])]);
  await repository.objects.remove(names);
}

/** The archive whose score begins with these digits. Rejects if there is none, or several. */
export function archiveWithScore(archives: readonly NamedArchive[], digits: string): NamedArchive {
  const found = archives.filter(({ record }) => record.score.startsWith(digits));
  const scores = new Set(found.map(({ record }) => record.score));
  if (scores.size === 1) return found[0]!;
  const what = scores.size === 0 ? "no archive has" : `${scores.size} archives have`;
  throw new DamagedArchiveError(`${what} a score that begins with ${digits}`);
}
