import {
  backupAt,
  chooseBackup,
  isOfPresent,
  isOfVolume,
} from "../../../brick/backup/backup-choice.ts";
import type { FoundBackup } from "../../../brick/backup/found-backup.ts";
import { type VolumeRecord, volumeCalled } from "../../../brick/cluster/cluster-state.ts";
import type { RepositoryRecord } from "../../../brick/cluster/records/backups.ts";
import { pauseFor } from "../../../brick/platform/pause.ts";
import { namesakeWarning } from "../../backup/restore-warnings.ts";
import { type PointInTime, pointInTimeAt } from "../../state/snapshots/points-in-time.ts";
import { goneVolume } from "../../state/volumes/deletion-commands.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";
import { type AdminReply, faultReply } from "../api.ts";
import { projectDoubt, volumeMeant } from "../backups/backups.ts";
import { freshRepository } from "../backups/repositories.ts";
import type { GivenTime } from "../read-time.ts";
import { chosenPoint, requirePast } from "../snapshots/point-in-time.ts";

/** Chooses what a mount shows, among a volume's snapshots, recovery points and backups. */

export interface MountRequest {
  readonly volume: string;
  readonly at?: GivenTime | undefined;
  readonly snapshot?: string | undefined;
  readonly backup?: string | undefined;
  readonly repository?: string | undefined;
}

export type StoredBackup = FoundBackup & { readonly repository: RepositoryRecord };
export interface ClusterPoint {
  readonly source: VolumeRecord;
  readonly point: PointInTime;
}

/** How long a store may keep the caller from a state that the cluster has itself. */
const listingMsMax = 20_000;

export async function chosenSource(
  admin: Admin,
  request: MountRequest,
): Promise<ClusterPoint | StoredBackup> {
  const { volume: name, snapshot, backup: digits } = request;
  if (snapshot !== undefined) return chosenPoint(admin, { name, snapshot });
  const state = await admin.fresh();
  const atMs = request.at?.lastMs ?? Infinity;
  if (request.at) await requirePast(admin, name, atMs);
  const source = goneVolume(state, name) ?? volumeCalled(state, name);
  const point = source && !digits && !request.repository && pointInTimeAt(state, source.uuid, atMs);
  const { backups, faults } = await readableBackups(admin, request, Boolean(point));
  const meant = volumeMeant(state, name, source);
  const choice = digits
    ? chooseBackup(
        backups.filter((it) => isOfVolume(it, meant)),
        digits,
        "restore",
      )
    : backupAt(point ? backups.filter((it) => isOfPresent(it, meant)) : backups, meant, atMs);
  if (choice.ok || point) admin.warnings.push(...faults.map(({ message }) => message));
  if (point && (!choice.ok || choice.backup.takenMs <= point.takenMs)) return { source, point };
  if (choice.ok) {
    admin.warnings.push(...namesakeWarning(choice.backup, meant));
    return choice.backup;
  }
  if (faults[0] !== undefined) throw new Refusal(faults[0].code, faults[0].message);
  const place = request.repository ? `repository ${request.repository}` : "the cluster";
  if (choice.code === "conflict" || digits || request.repository) {
    throw new Refusal(choice.code, `${place} ${choice.why}`);
  }
  const when = request.at ? " from that time or before" : "";
  const message = `there is no snapshot, recovery point or backup of a volume ${name}${when}`;
  throw new Refusal("not_found", message);
}

/** A project may read the backups that an admin's restore would give to it without asking. */
export function mayRead(admin: Admin, backup: FoundBackup): boolean {
  const { project, requester } = admin;
  if (project === undefined) return true;
  const state = admin.node.control.state();
  return backup.project === project && projectDoubt({ state, requester }, backup, project) === null;
}

/** A project sees no repository, and so learns neither its name nor what is wrong with it. */
export function storeFailure({ project }: Admin, { name }: RepositoryRecord, why: string): string {
  return project === undefined
    ? `repository ${name} cannot be read: ${why}`
    : "some backups cannot be read now; an admin can see why";
}

async function readableBackups(admin: Admin, request: MountRequest, isImpatient: boolean) {
  const { control, backups: service, platform } = admin.node;
  const repositories = request.repository
    ? [await freshRepository(admin, request.repository)]
    : Object.values(control.state().repositories);
  const backups: StoredBackup[] = [];
  const faults = [];
  const late = () =>
    pauseFor(platform.clock, listingMsMax).then(() => faultReply("unavailable", "it is too slow"));
  const listings = await Promise.all(
    repositories.map((repository): Promise<AdminReply<FoundBackup[]>> => {
      const listing = service.work.ask(repository, { name: "list" });
      return isImpatient ? Promise.race([listing, late()]) : listing;
    }),
  );
  for (const [at, listing] of listings.entries()) {
    const repository = repositories[at]!;
    if (!listing.ok) {
      const { code, message } = listing.fault;
      faults.push({ code, message: storeFailure(admin, repository, message) });
      continue;
    }
    for (const it of listing.value) if (mayRead(admin, it)) backups.push({ ...it, repository });
  }
  return { backups, faults };
}
