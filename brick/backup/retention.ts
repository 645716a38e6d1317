import type { WithCalendar } from "../cluster/records/calendar.ts";
import {
  type Aged,
  type KeepRule,
  retainedBy,
  type WithGrace,
} from "../cluster/records/keep-rule.ts";
import { backupIdOf, backupsFolder, locksFolder, type NamedBackup } from "./backup-record.ts";
import type { Repository } from "./repository.ts";
import { repositoryFileName, scriptName } from "./repository-file.ts";
import { isForked, type KnownSeries } from "./series.ts";
import { canReadVersions, StoreError, unlessLocked } from "./store/backup-store.ts";
import { storeNowMs, storeNowOrEarlierMs } from "./store-time.ts";
import { packsOf } from "./used-places.ts";

/** Which backups are kept: locks, retention and deletion. Locks go by the time of the store. */

const reserveMs = 3 * 24 * 3_600_000;
/** No lock can be shortened, so a reservation trusts a store's date only this far ahead. */
const storeAheadMsMax = 30 * 24 * 3_600_000;

/**
 * Complete backups, newest first; damaged records are left out. Those of an `earlier` list are
 * taken over, and not read again.
 */
export async function listBackups(
  repository: Repository,
  earlier: readonly NamedBackup[] = [],
): Promise<NamedBackup[]> {
  const names = new Set(earlier.map(({ name }) => name));
  const others = await repository.cachedBackups((name) => !names.has(name));
  return [...earlier, ...others]
    .flatMap(({ name, record }) => (record === null ? [] : [{ name, record }]))
    .sort((a, b) => b.record.snapshot.takenMs - a.record.snapshot.takenMs);
}

/** Returns the expiry time of each locked backup's lock, by backup name. */
export async function locksIn(repository: Repository): Promise<Map<string, number>> {
  const locks = await lockObjects(repository);
  return new Map(Array.from(locks, ([backup, { untilMs }]) => [backup, untilMs]));
}

/**
 * Each lock is an immutable object with its expiry time in its name, and the latest expiry applies.
 * So no lock can shorten another, even if two are created concurrently.
 */
async function lockObjects(
  repository: Repository,
): Promise<Map<string, { untilMs: number; names: string[] }>> {
  const locks = new Map<string, { untilMs: number; names: string[] }>();
  for (const name of await repository.namesIn(locksFolder)) {
    const end = name.lastIndexOf("-");
    const backup = backupsFolder + name.slice(locksFolder.length, end);
    const lock = locks.get(backup) ?? { untilMs: 0, names: [] };
    lock.untilMs = Math.max(lock.untilMs, Number(name.slice(end + 1)));
    lock.names.push(name);
    locks.set(backup, lock);
  }
  return locks;
}

/** Returns the name of the lock's object. */
async function putLock({ objects }: Repository, backup: string, untilMs: number): Promise<string> {
  const name = `${locksFolder}${backupIdOf(backup)}-${Math.ceil(untilMs)}`;
  await objects.put(name, [Buffer.from("The backup stays until the time in this name.\n")]);
  return name;
}

/**
 * Prevents deletion of the backup until `untilMs` (since 1970). A longer lock is kept. Returns true
 * if the store protects every object that the backup needs, and END can read those when hidden.
 */
export async function lockBackup(
  repository: Repository,
  name: string,
  untilMs: number,
): Promise<boolean> {
  const { objects } = repository;
  const backup = await repository.backup(name);
  if (backup === null) throw new StoreError("wrong", `${name} does not exist any more`);
  // This rejects if the backup is damaged, so it must come before any change.
  const packs = await packsOf(repository, backup);
  const known = (await lockObjects(repository)).get(name) ?? { untilMs: 0, names: [] };
  const latestMs = Math.max(untilMs, known.untilMs);
  const locks = untilMs > known.untilMs ? [await putLock(repository, name, untilMs)] : known.names;
  let isEnforced = true;
  // An object that keeps somebody else's weaker lock must not leave the others without any.
  const noteWeakerLock = (error: unknown) => {
    if (!(error instanceof StoreError && error.fault === "locked")) throw error;
    isEnforced = false;
  };
  try {
    // Lock the objects even if the backup already has a lock: that call may have been interrupted.
    for (const objectName of [name, ...locks, ...packs]) {
      await objects.lock(objectName, latestMs).catch(noteWeakerLock);
    }
    for (const fileName of [repositoryFileName, scriptName]) {
      const isThere = (await repository.store.get(fileName, { lastBytes: 1 })) !== null;
      if (isThere) await repository.store.lock(fileName, latestMs).catch(noteWeakerLock);
    }
    return isEnforced && (await canReadVersions(repository.store, objects.storedName(name)));
  } catch (error) {
    if (error instanceof StoreError && error.fault === "unsupported") return false;
    throw error;
  }
}

/**
 * Locks the backup for a few days while a volume is being restored from it. The lock is in the
 * repository because the restoring cluster may be unknown to the other clusters.
 */
export async function reserveBackup(
  repository: Repository,
  name: string,
  wallMs: number,
): Promise<void> {
  const storeMs = await storeNowMs(repository.objects);
  const untilMs = Math.min(storeMs, wallMs + storeAheadMsMax) + reserveMs;
  if (((await locksIn(repository)).get(name) ?? 0) < untilMs) {
    await putLock(repository, name, untilMs);
  }
}

/** Deletes a backup. Rejects with a StoreError ("locked") while the backup is locked. */
export async function removeBackup(repository: Repository, name: string): Promise<void> {
  const { untilMs, names } = (await lockObjects(repository)).get(name) ?? { untilMs: 0, names: [] };
  if (untilMs > 0 && untilMs > (await storeNowOrEarlierMs(repository.objects))) {
    const until = new Date(untilMs).toISOString();
    throw new StoreError("locked", `the backup is locked until ${until}, and nobody can delete it`);
  }
  await repository.objects.remove([name, ...names]);
}

/** Awaits an optional change, ignoring "denied" and "locked" errors. */
export async function unlessDenied(change: Promise<void>): Promise<void> {
  try {
    await change;
  } catch (error) {
    const isRefused = error instanceof StoreError && ["denied", "locked"].includes(error.fault);
    if (!isRefused) throw error;
  }
}

export interface Retention extends WithGrace, WithCalendar {
  readonly keep: KeepRule;
  /** The cluster's time. */
  readonly nowMs?: number;
  /** The cluster's date. */
  readonly dateMs?: number;
  /** What the cluster knows of each volume's backups, by uuid. Nothing else expires. */
  readonly known?: { readonly [uuid: string]: KnownSeries };
  /** The id of the selector schedule that has this rule. Absent for one that names volumes. */
  readonly schedule?: string | undefined;
  /** The backups that volumes are being restored from. */
  readonly used: readonly string[];
  /** The ids of the only backups that may be deleted now. Absent: all that have expired. */
  readonly only?: readonly string[] | undefined;
}

/** The ids of each `known` volume's backups after an expiry. */
export type BackupsLeft = readonly {
  readonly uuid: string;
  readonly found: readonly string[];
  /** Those that have expired too, and that `only` has spared. */
  readonly due: readonly string[];
}[];

interface VolumeChoice {
  readonly clusterId: string;
  readonly uuids: readonly string[];
}

/**
 * Deletes the backups that a schedule has made of these volumes, and no longer keeps. The backup of
 * a volume that was made last, locked backups and backups in use are never deleted.
 */
export async function expireBackups(
  repository: Repository,
  volumes: VolumeChoice,
  retention: Retention,
): Promise<BackupsLeft> {
  return expireListed(repository, await listBackups(repository), volumes, retention);
}

async function expireListed(
  repository: Repository,
  listed: readonly NamedBackup[],
  { clusterId, uuids }: VolumeChoice,
  retention: Retention,
): Promise<BackupsLeft> {
  const leftAmong = (left: readonly NamedBackup[], due: readonly string[] = []) =>
    Object.keys(retention.known ?? {}).map((uuid) => {
      const found = backupsOf(left, clusterId, uuid).map(({ name }) => backupIdOf(name));
      return { uuid, found, due: due.filter((id) => found.includes(id)) };
    });
  const ours = uuids
    .flatMap((uuid) => knownAmong(backupsOf(listed, clusterId, uuid), retention.known?.[uuid]))
    .sort((a, b) => b.record.sequence - a.record.sequence);
  // A project can take the uuid of another's destroyed volume, and must not displace its backups.
  const series = Map.groupBy(
    ours,
    ({ record: { volume } }) => volume.uuid + (volume.project ?? ""),
  );
  const expired = [...series.values()].flatMap((backups) => expiredAmong(backups, retention));
  if (expired.length === 0) return leftAmong(listed);
  const locks = await lockObjects(repository);
  const storeMs = await storeNowOrEarlierMs(repository.objects);
  const free = expired.filter((backup) => {
    const untilMs = locks.get(backup.name)?.untilMs;
    return untilMs === undefined || untilMs <= Math.min(reachedMs(backup, retention), storeMs);
  });
  const isMeant = ({ name }: { name: string }) =>
    retention.only?.includes(backupIdOf(name)) ?? true;
  const due = free.filter((backup) => !isMeant(backup)).map(({ name }) => backupIdOf(name));
  const names = free
    .filter(isMeant)
    .flatMap(({ name }) => [name, ...(locks.get(name)?.names ?? [])]);
  if (names.length === 0) return leftAmong(listed, due);
  const rotten = await rottenSurvivors(repository, ours, names);
  if (rotten.size > 0) {
    const sound = listed.filter(({ name }) => !rotten.has(name));
    return expireListed(repository, sound, { clusterId, uuids }, retention);
  }
  const isRemoved = (await unlessLocked(repository.objects.remove(names))) !== null;
  const rest = listed.filter(({ name }) => !names.includes(name));
  return leftAmong(isRemoved ? rest : await listBackups(repository), due);
}

/**
 * The list may come from the cache, and a record that has rotted must not displace a sound backup.
 * Returns those that cannot be read, among the backups left to the volumes that lose the `doomed`.
 */
async function rottenSurvivors(
  repository: Repository,
  backups: readonly NamedBackup[],
  doomed: readonly string[],
): Promise<Set<string>> {
  const isDoomed = ({ name }: NamedBackup) => doomed.includes(name);
  const losing = new Set(backups.filter(isDoomed).map(({ record }) => record.volume.uuid));
  const left = backups.filter((it) => losing.has(it.record.volume.uuid) && !isDoomed(it));
  const names = new Set(left.map(({ name }) => name));
  for (const { name, record } of await repository.backups((name) => names.has(name))) {
    if (record !== null) names.delete(name);
  }
  return names;
}

/**
 * The date that has certainly come. A store's clock may be ahead, and a folder's is that of a
 * brick. So the cluster's date must agree that a lock has ended, and so must the backup's age.
 */
function reachedMs({ takenMs, clusterMs }: Aged, { nowMs = 0, dateMs = Infinity }: Retention) {
  return clusterMs === undefined ? dateMs : Math.min(dateMs, takenMs + nowMs - clusterMs);
}

export function backupsOf(listed: readonly NamedBackup[], clusterId: string, uuid: string) {
  return listed.filter(
    ({ record }) => record.clusterId === clusterId && record.volume.uuid === uuid,
  );
}

/** A copy of the cluster may have made a backup since this one's run began. */
function knownAmong(backups: readonly NamedBackup[], known: KnownSeries | undefined) {
  if (known === undefined) return backups;
  return isForked(backups, known)
    ? []
    : backups.filter(({ record }) => record.sequence >= known.firstSequence);
}

/** `backups` are those of one volume, newest first. */
function expiredAmong(backups: readonly NamedBackup[], retention: Retention) {
  const { schedule, used, nowMs = 0 } = retention;
  const taken = backups
    .filter(({ record }) => record.isScheduled && record.schedule === schedule)
    .map(({ name, record }) => ({ ...record.snapshot, name }));
  // Retain by snapshot id, since a snapshot may have several backups and only one may be intact.
  const kept = new Set([
    backups[0]?.record.snapshot.id,
    ...[...retainedBy(retention, taken, nowMs)].map(({ id }) => id),
  ]);
  return taken.filter(({ name, id }) => !kept.has(id) && !used.includes(name));
}
