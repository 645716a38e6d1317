import {
  chooseBackup,
  findBackup,
  isOfVolume,
  type VolumeMeant,
} from "../../../brick/backup/backup-choice.ts";
import { backupIdStart } from "../../../brick/backup/backup-record.ts";
import type { FoundBackup } from "../../../brick/backup/found-backup.ts";
import { backupsInUse } from "../../../brick/cluster/backups-in-use.ts";
import {
  type ClusterState,
  keptVolume,
  snapshotById,
  volumeByUuid,
  volumeCalled,
} from "../../../brick/cluster/cluster-state.ts";
import { own } from "../../../brick/cluster/records/accounts.ts";
import { newestBackup, type RepositoryRecord } from "../../../brick/cluster/records/backups.ts";
import type { ClassPreference } from "../../../brick/cluster/records/class-preference.ts";
import type { IoLimits } from "../../../brick/cluster/records/io-limits.ts";
import { inheritedLabels, type Labels } from "../../../brick/cluster/records/labels.ts";
import type { Owned } from "../../../brick/cluster/records/projects.ts";
import { inheritedForm } from "../../../brick/cluster/volume-codes.ts";
import { pauseFor } from "../../../brick/platform/pause.ts";
import { goneCommand } from "../../backup/missing-backups.ts";
import { restoreWarnings } from "../../backup/restore-warnings.ts";
import { backupStatusesOf } from "../../health/backups/backup-status.ts";
import { backupKey } from "../../health/concerns.ts";
import { mappedBytes } from "../../node/brick-stats.ts";
import { projectCreation } from "../../state/projects/project-commands.ts";
import { wrongLockLength } from "../../state/snapshots/snapshot-schema.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";
import type { GivenTime } from "../read-time.ts";
import { type Backup, type BackupStatus, backupView } from "../resources/backup-resources.ts";
import { timeOf } from "../resources/fields.ts";
import { requirePast } from "../snapshots/point-in-time.ts";
import { checkFit } from "../space/fit.ts";
import { restoreDomainNeed, restoreNeed } from "../space/space-needs.ts";
import {
  classAsked,
  createVolume,
  limitsAsked,
  madeBefore,
  type ProtectionRequest,
  protectionAskedFor,
  uuidTaken,
} from "../volumes/volume-changes.ts";
import { freshRepository, work } from "./repositories.ts";

/** Starts, finds, locks, deletes and restores backups for the routes. */

/** The number of copies for a restored volume whose original is gone, unless that had more. */
const copiesUsual = 2;
/** How long to wait for a new backup's snapshot. It is usually taken within a second. */
const snapshotMsMax = 15_000;
const pollEveryMs = 50;

/** Selects a backup. `backup` is any prefix of its id or digest that is unambiguous. */
interface BackupChoice {
  readonly repository: string;
  readonly backup: string;
}

/** Starts a backup. It and its snapshot take the caller's id, which makes retries idempotent. */
export async function startBackup(
  admin: Admin,
  request: { volumes: string[]; repository: string; id?: string | undefined },
): Promise<BackupStatus[]> {
  const { volumes, repository: name, id = admin.newId() } = request;
  const { id: repository } = await freshRepository(admin, name);
  const uuids = volumes.map((volume) => admin.volume(volume).uuid);
  const { backupRuns, backedUp, backupsGivenUp = [] } = admin.state;
  const isInRun = (uuid: string) =>
    (backupRuns[id]?.repository === repository && backupRuns[id].uuids.includes(uuid)) ||
    backedUp.some(
      (done) => done.snapshot === id && done.repository === repository && done.uuid === uuid,
    );
  const isSkipped = (uuid: string) =>
    backupsGivenUp.some((failed) => failed.repository === repository && failed.uuid === uuid);
  const isRepeat = uuids.some(isInRun) && uuids.every((uuid) => isInRun(uuid) || isSkipped(uuid));
  if (!isRepeat) {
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
async function untilSnapshotTaken(admin: Admin, id: string, snapshot = id): Promise<void> {
  const { clock } = admin.node.platform;
  const untilMs = clock.nowMs() + snapshotMsMax;
  const isPending = (state: ClusterState) =>
    state.backupRuns[id]?.fault === "" && snapshotById(state, snapshot) === undefined;
  while (clock.nowMs() < untilMs && isPending(admin.state)) await pauseFor(clock, pollEveryMs);
}

/**
 * Ends the runs to a repository that include any of these volumes, or all runs if none is named.
 */
export async function cancelBackups(admin: Admin, name: string, volumes: readonly string[] = []) {
  const { id: repository } = await freshRepository(admin, name);
  const uuids = volumes.map((volume) => admin.volume(volume).uuid);
  // The queue goes first, or the end of a run would begin the next one.
  await admin.change({ type: "unqueueBackups", repository, ...(uuids.length > 0 && { uuids }) });
  for (const run of Object.values(admin.state.backupRuns)) {
    const isMeant = uuids.length === 0 || run.uuids.some((uuid) => uuids.includes(uuid));
    if (run.repository !== repository || !isMeant) continue;
    // A snapshot that is completed after its run has ended would never be deleted.
    await untilSnapshotTaken(admin, run.id, run.snapshot);
    const nothing = { backups: [], sentBytes: 0 };
    await admin.submit({ type: "endBackup", id: run.id, ...nothing, isCancelled: true });
  }
  const statuses = backupStatusesOf(await admin.fresh(), await admin.stats());
  return statuses.filter((status) => status.repository === name);
}

/** Lists a repository's backups. A volume's list includes those made before it was renamed. */
export async function listBackups(admin: Admin, name: string, volume?: string) {
  const found = await work(admin, await freshRepository(admin, name), { name: "list" });
  if (volume === undefined) return found;
  const meant = volumeMeant(admin.state, volume);
  return found.filter((backup) => isOfVolume(backup, meant));
}

export function volumeMeant(
  state: ClusterState,
  name: string,
  volume = volumeCalled(state, name),
): VolumeMeant {
  return { name, present: volume && { clusterId: state.clusterId, uuid: volume.uuid } };
}

/** Finds the backup that a restore by this name and time would take. */
export async function showBackup(admin: Admin, repository: string, name: string, at?: GivenTime) {
  const backups = await listBackups(admin, repository);
  if (at) await requirePast(admin, name, at.lastMs);
  const meant = volumeMeant(admin.state, name);
  const found = findBackup(backups, meant, at?.lastMs);
  if (!found.ok) throw new Refusal(found.code, `repository ${repository} ${found.why}`);
  const warnings = restoreWarnings(backups, found.backup, meant, at?.lastMs);
  return { ...backupView(repository, found.backup), ...(warnings.length > 0 && { warnings }) };
}

/** Whether this cluster made the backup, and has destroyed its volume since. */
export function isOfDestroyed(state: ClusterState, { clusterId, uuid }: FoundBackup): boolean {
  return clusterId === state.clusterId && !volumeByUuid(state, uuid) && !state.deleted[uuid];
}

export async function deleteBackup(admin: Admin, choice: BackupChoice): Promise<Backup> {
  const { repository, chosen, all } = await chosenBackup(admin, choice, "change");
  const restored = backupsInUse(admin.state, repository.id).get(chosen.backup);
  if (restored !== undefined) {
    const message = `cannot delete backup ${choice.backup}: volume ${restored.name} is being restored from it; wait, or delete the volume for good`;
    throw new Refusal("conflict", message);
  }
  // The count falls first, so that neither a crash nor a check meanwhile finds a backup missing.
  if (chosen.lockedUntilMs <= admin.wallMs()) await uncountOlder(admin, repository.id, chosen);
  await work(admin, repository, { name: "remove", backup: chosen.backup });
  const state = await admin.fresh();
  const known = state.backedUp.find(
    ({ repository: id, snapshot, uuid }) =>
      id === repository.id && chosen.backup.startsWith(backupIdStart(snapshot, uuid)),
  );
  const left = all.filter((backup) => backup !== chosen);
  // A run that has ended meanwhile may have counted the backup again.
  if (known === undefined) await uncountOlder(admin, repository.id, chosen);
  else await admin.submit(goneCommand(state, known, left));
  return backupView(repository.name, chosen);
}

/** Takes a backup out of its volume's count, unless it is the newest or was taken out before. */
async function uncountOlder(admin: Admin, repository: string, chosen: FoundBackup): Promise<void> {
  const { uuid, backup: deleting, clusterId } = chosen;
  const state = await admin.fresh();
  const { count, expiring, snapshot } = newestBackup(state, uuid, repository) ?? {};
  if (count === undefined || expiring?.includes(deleting) || clusterId !== state.clusterId) return;
  if (snapshot === undefined || snapshot === chosen.snapshot) return;
  await admin.change({ type: "countBackups", repository, snapshot, counts: [{ uuid, deleting }] });
}

export async function lockBackup(admin: Admin, choice: BackupChoice, askedMs: number) {
  const { repository, chosen } = await chosenBackup(admin, choice, "change");
  const { backup, lockedUntilMs } = chosen;
  const wrong = wrongLockLength(askedMs - (await admin.agreedWallMs()));
  if (wrong !== null) throw new Refusal("invalid", `cannot lock backup ${choice.backup}: ${wrong}`);
  // Accept a time up to a second early, since listings round a lock's expiry to whole seconds.
  if (askedMs <= lockedUntilMs - 1000) {
    const message = `backup ${choice.backup} is locked until ${timeOf(lockedUntilMs)}, and a lock is never shortened`;
    throw new Refusal("conflict", message);
  }
  const untilMs = Math.max(askedMs, lockedUntilMs);
  const isEnforced = await work(admin, repository, { name: "lock", backup, untilMs });
  if (!isEnforced) {
    admin.warnings.push(
      "the store has no Object Lock, keeps its own in the mode GOVERNANCE, or does not let END read its versions: END keeps the backup, but anybody with the store's credentials can take it away",
    );
  }
  return backupView(repository.name, { ...chosen, lockedUntilMs: untilMs });
}

interface RestoreRequest extends BackupChoice, ProtectionRequest {
  /** Begins even if the data do not seem to fit. */
  readonly force: boolean;
  readonly encrypt?: boolean | undefined;
  readonly limits?: IoLimits | undefined;
  readonly as: string;
  readonly uuid?: string | undefined;
  /** Both are those of the backup if absent. A null project is none. */
  readonly project?: string | null | undefined;
  readonly labels?: Labels | undefined;
}

export async function restoreBackup(admin: Admin, request: RestoreRequest) {
  const { as: name, uuid = admin.newId(), copies, code, compress, limits } = request;
  const asked = protectionAskedFor(admin.state, request);
  const made = await madeBefore(
    admin,
    { name, uuid, labels: request.labels },
    {
      ...(request.project !== undefined && { project: request.project ?? undefined }),
      ...(request.encrypt !== undefined && { encrypted: request.encrypt }),
      ...(copies !== undefined && { copies }),
      ...(code !== undefined && { code: code === "off" ? undefined : code }),
      ...(compress !== undefined && { compress: compress || undefined }),
      ...classAsked(asked),
      ...(limits && limitsAsked(limits)),
    },
  );
  // Refuse a retry whose source differs. The backup can be compared only until the restore ends.
  if (made !== null) {
    const { restore } = volumeByUuid(admin.state, uuid) ?? {};
    const names = restore === undefined ? [request.backup] : [restore.backup, restore.digest];
    const isSame = names.some((text) => text.startsWith(request.backup));
    if (made.source?.volume === undefined && isSame) return made;
    throw uuidTaken(made, "it began as something else");
  }
  const { repository, chosen } = await chosenBackup(admin, request, "restore");
  const { backup, digest, sizeBytes } = chosen;
  if (digest === "") {
    const why = "its record is damaged, or has an unknown format version";
    throw new Refusal("conflict", `cannot restore backup ${request.backup}: ${why}`);
  }
  warnOfDamage(admin, repository.name, backup);
  const original = originalOf(admin.state, chosen);
  // The new volume is encrypted like its original, or like the repository if there is none.
  const isEncrypted = original ? original.keyDomain !== undefined : repository.isEncrypted;
  const { encrypt = isEncrypted } = request;
  const form = formOf(admin.state, original ?? chosen.protection, asked);
  if (encrypt && form.compress) {
    const message = `cannot restore volume ${name} both encrypted and compressed; give --no-encrypt or --no-compress`;
    throw new Refusal("invalid", message);
  }
  const { labels = inheritedLabels(chosen.labels) } = request;
  const estimate = await addedBytes(admin, repository, chosen, encrypt);
  // Nobody knows beforehand what compression saves.
  const dataBytes = form.compress ? 0 : estimate;
  if (!request.force) {
    await checkFit(admin, `restore volume ${name}`, (facts) => [
      restoreNeed(facts, form, dataBytes),
      restoreDomainNeed(facts, form, dataBytes),
    ]);
  }
  const restore = { repository: repository.id, digest, backup, dataBytes };
  const wanted = { name, uuid, sizeBytes, ...form, limits, labels, restore };
  if (request.project !== undefined || chosen.project === undefined) {
    const project = request.project ?? undefined;
    return (await createVolume(admin, { ...wanted, project }, encrypt)).volume;
  }
  const { project } = chosen;
  const doubt = projectDoubt(admin, chosen, project);
  if (doubt !== null) {
    const message = `cannot restore backup ${request.backup} into its project ${project}: ${doubt}; choose with --project or --no-project`;
    throw new Refusal("conflict", message);
  }
  const isKnown = own(admin.state.projects, project) !== undefined;
  const before = isKnown ? [] : [projectCreation(admin.state, { name: project })];
  return (await createVolume(admin, { ...wanted, project }, encrypt, { before })).volume;
}

/** A damaged backup may be all that is left, so it can be restored. */
function warnOfDamage({ deps, warnings }: Admin, name: string, id: string): void {
  const found = deps.watch
    .problemIndex()
    .about({ backups: [backupKey(name, id)], backupsIn: [name] });
  if (!found?.some(({ code }) => code === "backups_damaged")) return;
  warnings.push(`this backup may be damaged: the last check of repository ${name} found damage`);
}

/** What was not asked for is as in the original. Other copies leave out the original's code. */
function formOf(
  state: ClusterState,
  original: (Parameters<typeof inheritedForm>[1] & ClassPreference) | undefined,
  asked: ReturnType<typeof protectionAskedFor>,
) {
  const old = original ? inheritedForm(state, original) : {};
  const { copies = original?.copies ?? copiesUsual, compress = old.compress } = asked;
  const { dataFragments = (copies === original?.copies && old.dataFragments) || 1 } = asked;
  const { deviceClass = original?.deviceClass } = asked;
  const form = { ...(dataFragments > 1 && { dataFragments }), ...(compress && { compress }) };
  return { copies, ...form, ...(deviceClass && { deviceClass }) };
}

/** A low estimate of the bytes that a restore adds, in one copy. Refuses an unreadable backup. */
async function addedBytes(
  admin: Admin,
  repository: RepositoryRecord,
  found: FoundBackup,
  isEncrypted: boolean,
): Promise<number> {
  const { backup } = found;
  const measured = await admin.node.backups.work.ask(repository, { name: "measure", backup });
  // The restore waits for a store that fails now.
  if (!measured.ok) return 0;
  if (measured.value === null) {
    const why = "the top of its hash tree is damaged or gone, so none of it can be read";
    throw new Refusal("conflict", `cannot restore backup ${backup}: ${why}; choose another`);
  }
  // Unencrypted data may share all their chunks with the original.
  const original = originalOf(admin.state, found);
  if (isEncrypted || !original || original.keyDomain !== undefined) return measured.value;
  return Math.max(0, measured.value - (mappedBytes(await admin.stats()).get(original.branch) ?? 0));
}

/** A project can read what is restored into it. Returns why that needs a decision, or null. */
export function projectDoubt(
  { state, requester }: Pick<Admin, "state" | "requester">,
  { clusterId, uuid, takenMs }: FoundBackup,
  project: string,
): string | null {
  const original = keptVolume(state, uuid);
  if (original !== undefined && original.project !== project) {
    return `volume ${original.name} has left that project since`;
  }
  const present = own(state.projects, project);
  if (present === undefined) {
    const isAdmin = requester.caller?.role === "admin";
    return isAdmin ? null : "that does not exist, and only an admin can create it";
  }
  const { users, tokens, links } = state.accounts;
  const accounts = [users, tokens, links].flatMap(Object.values<Owned>);
  if (accounts.every((it) => it.project !== project)) return null;
  if (clusterId !== state.clusterId) {
    return "the backup is from another cluster, and the project of that name here has users or tokens";
  }
  if (takenMs >= (present.createdMs ?? 0)) return null;
  return "the backup is older than the project of that name, which has users or tokens";
}

/** A tenant can reuse a destroyed volume's uuid, so its volume counts only for its own backups. */
function originalOf(state: ClusterState, { uuid, project, snapshot }: FoundBackup) {
  const volume = volumeByUuid(state, uuid);
  const isKnown = state.backedUp.some((done) => done.uuid === uuid && done.snapshot === snapshot);
  return isKnown || [undefined, project].includes(volume?.project) ? volume : undefined;
}

async function chosenBackup(admin: Admin, choice: BackupChoice, purpose: "restore" | "change") {
  const repository = await freshRepository(admin, choice.repository);
  const all = await work(admin, repository, { name: "list" });
  const found = chooseBackup(all, choice.backup, purpose);
  if (!found.ok) throw new Refusal(found.code, `repository ${repository.name} ${found.why}`);
  return { repository, chosen: found.backup, all };
}
