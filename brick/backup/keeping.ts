import { type KeepRule, keptBy } from "../cluster/keep-rule.ts";
import { backupsFolder, type NamedBackup } from "./backup-record.ts";
import { DamagedBackupError, type Repository } from "./repository.ts";
import { StoreError } from "./store/backup-store.ts";
import { storeNowMs } from "./store-time.ts";
import { packsOf } from "./used-places.ts";

/** Which backups are kept: locks, retention and deletion. All times are those of the store. */

const locksFolder = "locks/";
const reserveMs = 3 * 24 * 3_600_000;

/** Complete backups, newest first; damaged records are left out. */
export async function listBackups(repository: Repository): Promise<NamedBackup[]> {
  const backups = await repository.backups();
  return backups
    .flatMap(({ name, record }) => (record === null ? [] : [{ name, record }]))
    .sort((a, b) => b.record.snapshot.takenMs - a.record.snapshot.takenMs);
}

/** By the backups' names: until when nobody can delete them. */
export async function locksIn(repository: Repository): Promise<Map<string, number>> {
  const locks = await lockObjects(repository);
  return new Map(Array.from(locks, ([backup, { untilMs }]) => [backup, untilMs]));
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
    const backup = backupsFolder + name.slice(locksFolder.length, end);
    const lock = locks.get(backup) ?? { untilMs: 0, names: [] };
    lock.untilMs = Math.max(lock.untilMs, Date.parse(name.slice(end + 1)) || 0);
    lock.names.push(name);
    locks.set(backup, lock);
  }
  return locks;
}

async function putLock({ objects }: Repository, backup: string, untilMs: number): Promise<void> {
  const until = new Date(untilMs).toISOString();
  const name = `${locksFolder}${backup.slice(backupsFolder.length)}/${until}`;
  await objects.put(name, [Buffer.from("The backup stays until then.\n")]);
}

/**
 * Nobody can delete the backup before that time, ms since 1970; a longer lock stays as it is.
 * Where the store itself can lock objects, it protects everything that the backup needs. Answers
 * whether it does.
 */
export async function lockBackup(
  repository: Repository,
  name: string,
  untilMs: number,
): Promise<boolean> {
  const { objects } = repository;
  const backup = await repository.backup(name);
  if (backup === null) throw new StoreError("wrong", `${name} does not exist any more`);
  const known = (await locksIn(repository)).get(name) ?? 0;
  if (untilMs > known) await putLock(repository, name, untilMs);
  try {
    // Also if it was locked before: the last try may have ended halfway.
    for (const one of [name, ...(await packsOf(repository, backup))]) {
      await objects.lock(one, Math.max(untilMs, known));
    }
    return true;
  } catch (error) {
    if (error instanceof StoreError && error.fault === "unsupported") return false;
    throw error;
  }
}

/**
 * Nobody deletes the backup for the next days, because a volume is being restored from it, perhaps
 * in a cluster that the others do not know.
 */
export async function reserveBackup(repository: Repository, name: string): Promise<void> {
  const untilMs = (await storeNowMs(repository.objects)) + reserveMs;
  if (((await locksIn(repository)).get(name) ?? 0) < untilMs) {
    await putLock(repository, name, untilMs);
  }
}

/** Rejects with a StoreError ("locked") while the backup is locked, for anybody. */
export async function removeBackup(repository: Repository, name: string): Promise<void> {
  const { untilMs, names } = (await lockObjects(repository)).get(name) ?? { untilMs: 0, names: [] };
  if (untilMs > (await storeNowMs(repository.objects))) {
    const until = new Date(untilMs).toISOString();
    throw new StoreError("locked", `the backup is locked until ${until}, and nobody can delete it`);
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
 * Deletes the backups that schedules have made of a volume, and that the rule does not keep. The
 * newest one of all, locked ones and those that are in use always stay.
 */
export async function expireBackups(
  repository: Repository,
  volume: { readonly clusterId: string; readonly uuid: string },
  { keep, used }: { readonly keep: KeepRule; readonly used: readonly string[] },
): Promise<void> {
  const backups = (await listBackups(repository)).filter(
    ({ record }) => record.clusterId === volume.clusterId && record.volume.uuid === volume.uuid,
  );
  const taken = backups
    .filter(({ record }) => record.isScheduled)
    .map(({ name, record: { snapshot } }) => ({
      name,
      takenMs: snapshot.takenMs,
      id: snapshot.id,
    }));
  // There may be several of a snapshot, and perhaps only one of them is whole.
  const kept = new Set([
    backups[0]?.record.snapshot.id,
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

/** The backup whose digest begins with these digits. Rejects if there is none, or several. */
export function backupWithDigest(backups: readonly NamedBackup[], digits: string): NamedBackup {
  const found = backups.filter(({ record }) => record.digest.startsWith(digits));
  const digests = new Set(found.map(({ record }) => record.digest));
  if (digests.size === 1) return found[0]!;
  const what = digests.size === 0 ? "no backup has" : `${digests.size} backups have`;
  throw new DamagedBackupError(`${what} a digest that begins with ${digits}`);
}
