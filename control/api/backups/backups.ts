import type { FoundBackup } from "../../../brick/backup/worker/backup-worker.ts";
import { repositoryById } from "../../../brick/cluster/backups.ts";
import { backupsInUse } from "../../../brick/cluster/backups-in-use.ts";
import {
  type ClusterState,
  snapshotById,
  volumeByUuid,
  volumeCalled,
} from "../../../brick/cluster/cluster-state.ts";
import { pauseFor } from "../../../brick/host/pause.ts";
import { backupStatusesOf } from "../../health/backup-status.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";
import type { Backup, BackupSchedule, BackupStatus } from "../resources/backup-resources.ts";
import { knownTime, timeOf } from "../resources/fields.ts";
import { createVolume, madeBefore, uuidTaken } from "../volumes/volume-changes.ts";
import { freshRepository, work } from "./repositories.ts";

/** Starts, finds, locks, deletes and restores backups for the routes. */

/** The number of copies for a restored volume whose original is not in this cluster. */
const copiesUsual = 2;
/** How long to wait for a new backup's snapshot. It is usually taken within a second. */
const snapshotMsMax = 15_000;
const pollEveryMs = 50;

/** Selects a backup. `digest` may be any prefix that is unambiguous. */
interface BackupChoice {
  readonly repository: string;
  readonly digest: string;
}

/** Starts a backup. It and its snapshot take the caller's id, which makes retries idempotent. */
export async function startBackup(
  admin: Admin,
  request: { volumes: string[]; repository: string; id?: string | undefined },
): Promise<BackupStatus[]> {
  const { volumes, repository: name, id = admin.newId() } = request;
  const { id: repository } = await freshRepository(admin, name);
  const uuids = volumes.map((volume) => admin.volume(volume).uuid);
  const { backupRuns, backedUp } = admin.state;
  const isInRun = (uuid: string) =>
    (backupRuns[id]?.repository === repository && backupRuns[id].uuids.includes(uuid)) ||
    backedUp.some(
      (done) => done.snapshot === id && done.repository === repository && done.uuid === uuid,
    );
  if (!uuids.every(isInRun)) {
    if (id in backupRuns || snapshotById(admin.state, id) !== undefined) {
      throw new Refusal("exists", `id ${id} is that of another backup or snapshot: choose another`);
    }
    const run = { id, snapshot: id, repository, uuids, scheduled: false };
    await admin.submit({ type: "beginBackup", ...run });
  }
  await admin.fresh();
  await untilSnapshotTaken(admin, id);
  const stats = await admin.stats();
  return backupStatusesOf(admin.state, stats).filter(
    (status) => status.repository === name && uuids.includes(admin.volume(status.volume).uuid),
  );
}

/** Waits for the backup's snapshot, so that the caller knows that later writes are not included. */
async function untilSnapshotTaken(admin: Admin, id: string): Promise<void> {
  const { clock } = admin.node.host;
  const untilMs = clock.nowMs() + snapshotMsMax;
  const isPending = (state: ClusterState) =>
    state.backupRuns[id]?.fault === "" && snapshotById(state, id) === undefined;
  while (clock.nowMs() < untilMs && isPending(admin.state)) await pauseFor(clock, pollEveryMs);
}

/** Lists a repository's backups. A volume's list includes those made before it was renamed. */
export async function listBackups(admin: Admin, name: string, volume?: string) {
  const found = await work(admin, await freshRepository(admin, name), { name: "list" });
  if (volume === undefined) return found;
  const { clusterId } = admin.state;
  const uuid = volumeCalled(admin.state, volume)?.uuid ?? volume;
  return found.filter(
    (backup) =>
      backup.volume === volume || (backup.uuid === uuid && backup.clusterId === clusterId),
  );
}

/** Deletes a backup. If several have the same content and digest, it deletes the oldest. */
export async function deleteBackup(admin: Admin, choice: BackupChoice): Promise<Backup> {
  const { repository, equal } = await chosenBackups(admin, choice);
  const used = backupsInUse(admin.state, repository.id);
  const oldest = equal.findLast(({ backup }) => !used.has(backup));
  if (oldest === undefined) {
    const { name } = used.get(equal[0]!.backup)!;
    const message = `cannot delete backup ${choice.digest}: volume ${name} is being restored from it; wait, or delete the volume for good`;
    throw new Refusal("conflict", message);
  }
  await work(admin, repository, { name: "remove", backup: oldest.backup });
  return backupView(repository.name, oldest);
}

export async function lockBackup(admin: Admin, choice: BackupChoice, untilMs: number) {
  const { repository, equal } = await chosenBackups(admin, choice);
  const newest = equal[0]!;
  const { backup, lockedUntilMs } = newest;
  if (untilMs <= admin.wallMs()) {
    throw new Refusal("invalid", `cannot lock backup ${choice.digest}: that time is in the past`);
  }
  if (untilMs < lockedUntilMs) {
    // Accept a time up to a second early, since listings round a lock's expiry to whole seconds.
    if (lockedUntilMs - untilMs < 1000) return backupView(repository.name, newest);
    const message = `backup ${choice.digest} is locked until ${timeOf(lockedUntilMs)}, and a lock is never shortened`;
    throw new Refusal("conflict", message);
  }
  await work(admin, repository, { name: "lock", backup, untilMs });
  return backupView(repository.name, { ...newest, lockedUntilMs: untilMs });
}

export async function restoreBackup(
  admin: Admin,
  request: BackupChoice & { as: string; uuid?: string | undefined },
) {
  const { as: name, uuid = admin.newId() } = request;
  const made = await madeBefore(admin, name, uuid, {});
  // Refuse a retry whose source differs. The digest can be compared only until the restore ends.
  if (made !== null) {
    const { volume, backup = request.digest } = made.source ?? {};
    if (volume === undefined && backup.startsWith(request.digest)) return made;
    throw uuidTaken(made, "it began as something else");
  }
  const { repository, equal } = await chosenBackups(admin, request);
  const { backup, digest, sizeBytes, uuid: from } = equal[0]!;
  const original = volumeByUuid(admin.state, from);
  // The new volume is encrypted like its original, or like the repository if there is none.
  const encrypt = original ? original.keyDomain !== undefined : repository.isEncrypted;
  const copies = original?.copies ?? copiesUsual;
  const restore = { repository: repository.id, digest, backup };
  return createVolume(admin, { name, uuid, sizeBytes, copies, restore }, encrypt);
}

/** Finds the backups with that digest, newest first: only this cluster's, if it has any. */
async function chosenBackups(admin: Admin, { repository: name, digest }: BackupChoice) {
  const repository = await freshRepository(admin, name);
  const found = await work(admin, repository, { name: "list" });
  const all = found.filter((backup) => backup.digest.startsWith(digest));
  const { size } = new Set(all.map((backup) => backup.digest));
  if (size === 0) throw new Refusal("not_found", `repository ${name} has no backup ${digest}`);
  if (size > 1) {
    const message = `${size} backups in ${name} begin with ${digest}; write more digits of the one that you mean`;
    throw new Refusal("conflict", message);
  }
  const ours = all.filter(({ clusterId }) => clusterId === admin.state.clusterId);
  return { repository, equal: ours.length > 0 ? ours : all };
}

export function backupView(repository: string, found: FoundBackup): Backup {
  const { digest, volume, sizeBytes, clusterId, takenMs, lockedUntilMs } = found;
  const times = { takenAt: timeOf(takenMs), lockedUntil: knownTime(lockedUntilMs) };
  return { repository, digest, volume, sizeBytes, clusterId, ...times };
}

export function backupScheduleViews(state: ClusterState): BackupSchedule[] {
  return state.backupSchedules.flatMap(({ uuids, repository: id, everyMs, keep }) => {
    const volumes = uuids.flatMap((uuid) => volumeByUuid(state, uuid)?.name ?? []).sort();
    const repository = repositoryById(state, id)!.name;
    return volumes.length === 0 ? [] : { volumes, repository, everySeconds: everyMs / 1000, keep };
  });
}
