import type { FoundBackup } from "../../../brick/backup/found-backup.ts";
import { StoreError } from "../../../brick/backup/store/backup-store.ts";
import {
  type ClusterState,
  keptVolume,
  type VolumeRecord,
  volumeByUuid,
  volumesIn,
} from "../../../brick/cluster/cluster-state.ts";
import {
  isMountClone,
  leaseLabel,
  mountCloneName,
  mountLeaseMs,
} from "../../../brick/cluster/mount-clones.ts";
import { repositoryById } from "../../../brick/cluster/records/backups.ts";
import type { VolumeBackup } from "../../../brick/cluster/snapshot-source.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import { wholeClone } from "../../../brick/volume/snapshot/snapshot-reader.ts";
import { isDisposable, mountEnd } from "../../planning/mount-leases.ts";
import type { Command } from "../../state/commands.ts";
import { limits } from "../../state/limits/limits.ts";
import { fillsOf, fillTexts } from "../../state/limits/shares.ts";
import { tenantOf } from "../../state/limits/usage.ts";
import { pastOf } from "../../state/snapshots/clone-commands.ts";
import { snapshotsOf } from "../../state/snapshots/snapshot-commands.ts";
import type { Admin, AdminDeps } from "../admin/admin.ts";
import { Refusal, refusalOf } from "../admin/refusal.ts";
import { timeOf } from "../resources/fields.ts";
import { readRange, requireWithin } from "../snapshots/snapshot-reads.ts";
import {
  type ClusterPoint,
  chosenSource,
  type MountRequest,
  mayRead,
  storeFailure,
} from "./mount-source.ts";

/**
 * A mount's id is the uuid of its clone (brick/cluster/mount-clones.ts), or else the ids of a
 * repository and a backup. Such a backup is read where it lies, and locked as for a restore. An id
 * is no credential: each call checks that the caller may see the volume.
 */

const uuidDigits = 32;
/** No quota counts the clones, so a project has a limit of its own. */
const projectMountsMax = 16;
const projectLabel = "mount/project";
/** A backup's lock lasts for days, and each renewal leaves an object in the repository. */
const backupRenewalMs = 12 * 3_600_000;
const knownBackupsMax = 256;
/** Each brick's descriptions of mounted backups, by the mount's id. They never change. */
const knownBackupsAt = new WeakMap<AdminDeps, Map<string, FoundBackup>>();

export async function beginMount(admin: Admin, request: MountRequest) {
  const chosen = await chosenSource(admin, request);
  if ("point" in chosen) return mountPoint(admin, chosen);
  const { repository, backup, digest, takenMs, sizeBytes } = chosen;
  if (digest === "") throw new Refusal("conflict", `the record of backup ${backup} is damaged`);
  const id = repository.id + backup;
  remember(admin, id, chosen);
  await renewMount(admin, id);
  const lease = { id, renewEverySeconds: backupRenewalMs / 1000 };
  return { ...lease, kind: "backup" as const, name: backup, takenAt: timeOf(takenMs), sizeBytes };
}

async function mountPoint(admin: Admin, { source, point }: ClusterPoint) {
  const { state, project, node } = admin;
  if (project !== undefined) requireShare(node.control.state(), project);
  const { branch, generation, takenMs } = point;
  const past = pastOf(state, source, point);
  if (past === null) throw new Refusal("conflict", "that state has just expired; try again");
  const name = snapshotsOf(state, source.uuid).find(
    ({ volumes }) => volumes[source.uuid] === past,
  )?.name;
  const uuid = admin.newId();
  await changeClone(admin, {
    ...{ type: "cloneVolume", uuid, name: mountCloneName(source.name, uuid) },
    ...{ readOnly: true, loopback: false, project: null },
    labels: { ...newLease(admin), ...(project && { [projectLabel]: project }) },
    from: { uuid: source.uuid, branch, generation },
  });
  const kind = name === undefined ? ("recovery point" as const) : ("snapshot" as const);
  const lease = { id: uuid, renewEverySeconds: mountLeaseMs / 5 / 1000 };
  return { ...lease, kind, name, takenAt: timeOf(takenMs), sizeBytes: past.sizeBytes };
}

export async function readMount(admin: Admin, id: string, offset: number, length: number) {
  if (id.length > uuidDigits) return withBackup(admin, id, (it) => readBackup(it, offset, length));
  if (cloneOf(admin, id) === undefined) await admin.fresh();
  const choice = { snapshot: wholeClone, volume: id, older: "", isUrgent: true };
  const reader = cloneOf(admin, id) && admin.node.volumes.openSnapshot(choice);
  return readRange(reader ?? noMount(id), offset, length);
}

export async function renewMount(admin: Admin, id: string) {
  await admin.fresh();
  if (id.length > uuidDigits) await withBackup(admin, id, (backup) => backup.nextData(0));
  else {
    const { name } = cloneOf(admin, id) ?? noMount(id);
    await changeClone(admin, { type: "labelVolume", name, set: newLease(admin), remove: [] });
  }
  return {};
}

export async function endMount(admin: Admin, id: string) {
  await admin.fresh();
  const clone = cloneOf(admin, id);
  if (clone && isDisposable(clone)) await changeClone(admin, mountEnd(id));
  return {};
}

function requireShare(state: ClusterState, project: string): void {
  const { length } = volumesIn(state.volumes).filter(
    (volume) => isMountClone(volume) && volume.labels![projectLabel] === project,
  );
  if (length >= projectMountsMax) {
    throw new Refusal("conflict", `project ${project} has ${projectMountsMax} mounts; end one`);
  }
  const fill = fillsOf(state, limits.volumes).find((it) => it.tenant === tenantOf({ project }));
  if (fill === undefined || fill.used + length < fill.allowed) return;
  const { bound, advice } = fillTexts(state, limits.volumes, fill);
  throw new Refusal("conflict", `the clone of a mount would exceed ${bound}; ${advice}`);
}

function newLease(admin: Admin) {
  return { [leaseLabel]: admin.newId().slice(0, 8) };
}

/** The clone is the cluster's own, so this is no command of the caller's project. */
async function changeClone({ node, requester, project }: Admin, command: Command): Promise<void> {
  const result = await node.control.submit(command, requester.caller?.by);
  if (result.ok) return;
  const isForeign = project !== undefined && result.fault.code === "limit";
  const message = isForeign ? "a limit of the cluster is reached; ask an admin" : undefined;
  throw refusalOf({ ...result.fault, message: message ?? result.fault.message });
}

/** A project loses its mount when the source leaves the project, or is destroyed. */
function cloneOf({ node, project, state }: Admin, id: string): VolumeRecord | undefined {
  const clone = volumeByUuid(node.control.state(), id);
  if (clone === undefined || !isMountClone(clone)) return undefined;
  if (project === undefined) return clone;
  const isOwn = clone.labels![projectLabel] === project;
  return isOwn && keptVolume(state, clone.clonedFrom?.uuid ?? "") ? clone : undefined;
}

function noMount(id: string): never {
  throw new Refusal("not_found", `there is no mount ${id}: it has ended, or its data were deleted`);
}

function remember({ deps }: Admin, id: string, backup: FoundBackup): void {
  const known = knownBackupsAt.getOrInsertComputed(deps, () => new Map());
  if (known.size >= knownBackupsMax) known.delete(known.keys().next().value!);
  known.set(id, backup);
}

async function withBackup<Value>(
  admin: Admin,
  id: string,
  act: (backup: VolumeBackup) => Promise<Value>,
): Promise<Value> {
  const { control, backups } = admin.node;
  const repository = repositoryById(control.state(), id.slice(0, uuidDigits)) ?? noMount(id);
  const unreadable = (why: string) =>
    new Refusal("unavailable", storeFailure(admin, repository, why));
  let found = knownBackupsAt.get(admin.deps)?.get(id);
  if (found === undefined) {
    const listed = await backups.work.ask(repository, { name: "list" });
    if (!listed.ok) throw unreadable(listed.fault.message);
    found = listed.value.find(({ backup }) => backup === id.slice(uuidDigits)) ?? noMount(id);
    if (found.digest !== "") remember(admin, id, found);
  }
  if (!mayRead(admin, found)) noMount(id);
  try {
    return await act(backups.reads.openBackup({ ...found, repository: repository.id }));
  } catch (error) {
    throw error instanceof StoreError ? unreadable(error.message) : error;
  }
}

async function readBackup(backup: VolumeBackup, offset: number, length: number): Promise<Buffer> {
  requireWithin(backup, offset + length);
  const first = Math.floor(offset / grainBytes);
  const grains = await backup.read(first, Math.ceil((offset + length) / grainBytes) - first);
  const blocks = grains.map((grain, at) => {
    if (grain !== "damaged") return grain ?? Buffer.alloc(grainBytes);
    throw new Refusal("failed", `the backup is damaged at byte ${(first + at) * grainBytes}`);
  });
  return Buffer.concat(blocks).subarray(offset % grainBytes, (offset % grainBytes) + length);
}
