import { z } from "zod";
import { assert } from "../../../brick/assert.ts";
import {
  type ClusterState,
  type DeletedVolume,
  isHeld,
  type VolumeRecord,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import { own } from "../../../brick/cluster/records/accounts.ts";
import { backupPrefix } from "../../../brick/cluster/records/backups.ts";
import { guestOf } from "../../../brick/cluster/records/guests.ts";
import { inheritedLabels, labelled } from "../../../brick/cluster/records/labels.ts";
import { hasUsedPercent } from "../../../brick/cluster/records/projects.ts";
import {
  destroyedForSpace,
  isSpaceComing,
  withSpaceComing,
  yieldingBases,
  yieldingVolumes,
} from "../../../brick/cluster/space-freed.ts";
import { oldestOfBusiest } from "../../../brick/rpc/eviction.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import { restoreObstacle } from "../backups/restore-commands.ts";
import { areWritesHeldUp, isShortageCertain, isShortOfSpace } from "../bricks/free-space.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { type CommandIn, counter, id128, plainCommand } from "../command-row.ts";
import { counted } from "../counted-text.ts";
import { accessObstacle } from "../hosts/access.ts";
import { ifAccessVersion } from "../hosts/access-schema.ts";
import { withOrphans } from "../hosts/orphans.ts";
import { restoredUnit } from "../hosts/unit-commands.ts";
import { mirrorObstacle } from "../mirrors/mirror-rules.ts";
import {
  lastingSnapshots,
  lockText,
  snapshotsOf,
  withoutHistoryOf,
  withoutPendingSnapshots,
} from "../snapshots/snapshot-commands.ts";
import { volumeName } from "../values.ts";
import { takenName, withVolume } from "./volume-commands.ts";

/**
 * Volumes that are deleted, and come back:
 *
 *     in use ──deleteVolume──▶ deleted ──destroyVolume──▶ gone
 *        ▲                        │
 *        └─────restoreVolume──────┘
 *
 * If snapshots are to outlive their volume, its record moves to `state.destroyed` until the last
 * one is deleted: they need its shards, copies, key and project. The record gets a new, empty
 * branch, as in a rollback, so all data that no snapshot reads become garbage.
 */

/** How long a deleted volume can be restored by default. */
export const keepDeletedMs = 24 * 3_600_000;
/** Feature level 1 destroys the deleted volumes beyond this number. */
export const deletedMax = 1024;
/** The most expired volumes that the leader destroys in one round, as each copies the table. */
const expiredAtOnce = 16;

const keepDeletedMsMax = 365 * 24 * 3_600_000;
/** The most iSCSI sessions that are remembered for one deleted volume. */
export const orphansPerVolumeMax = 256;
/** Why a deleted volume is destroyed. Only 1.0.0-rc.1 destroys one for a quota. */
const destroyReasons = ["asked", "expired", "space", "quota"] as const;
const sessions = z.array(z.string().max(255)).max(orphansPerVolumeMax);
/** Whether the snapshots stay when the volume is destroyed. */
const keepSnapshots = z.boolean().optional();

export const deletionCommands = {
  /** Deletes the volume: hosts lose access to it, but it can be undeleted for `keepMs`. */
  deleteVolume: plainCommand(deleteVolume, {
    uuid: id128,
    /** How long the volume and its snapshots can be restored. 0 destroys it at once. */
    keepMs: counter.max(keepDeletedMsMax),
    /** The initiator ports that use the volume, and will try to reconnect. */
    sessions,
    keepSnapshots,
    /** Nobody will clean up: the kept snapshots of selector schedules expire by age. */
    unattended: z.boolean().optional(),
    ifAccessVersion,
  }),
  /** Renames the volume and its iSCSI target. `sessions` lists the initiator ports that use it. */
  renameVolume: plainCommand(renameVolume, {
    uuid: id128,
    name: volumeName,
    sessions,
    ifAccessVersion,
  }),
  /** Undeletes a volume under this name. */
  restoreVolume: plainCommand(restoreVolume, { uuid: id128, name: volumeName }),
  /** Destroys a deleted volume permanently. Its data becomes garbage, and its key is retired. */
  destroyVolume: plainCommand(destroyVolume, {
    uuid: id128,
    why: z.enum(destroyReasons),
    keepSnapshots,
  }),
};
type CommandOf<Type> = CommandIn<typeof deletionCommands, Type>;

function deleteVolume(state: ClusterState, command: CommandOf<"deleteVolume">): Applied {
  const { uuid, keepMs, keepSnapshots = false, unattended, ifAccessVersion } = command;
  const volume = volumeByUuid(state, uuid);
  if (volume === undefined) {
    return refuse(state, "unknown", `cannot delete volume ${uuid}: it does not exist`);
  }
  if (unattended && !keepSnapshots && keepMs === 0) {
    return refuse(state, "bad_value", "unattended means nothing if nothing of the volume is kept");
  }
  const kept =
    accessObstacle(volume, ifAccessVersion) ??
    mirrorObstacle(state, uuid) ??
    (keepSnapshots ? keepObstacle(state, volume) : snapshotsInTheWay(state, uuid, keepMs));
  if (kept !== null) {
    return refuse(state, "not_now", `cannot delete volume ${volume.name}: ${kept}`);
  }
  const { [volume.name]: _volume, ...volumes } = state.volumes;
  const { [uuid]: attachment = null, ...attachments } = state.attachments;
  const uncut = withoutPendingSnapshots({ ...state, volumes, attachments }, uuid);
  const after = withSessions(uncut, volume, command.sessions);
  if (keepMs === 0) return done(withoutData(after, volume, keepSnapshots, unattended));
  const deletedMs = state.clusterTimeMs;
  const record: DeletedVolume = {
    ...volume,
    deletedMs,
    expiresMs: deletedMs + keepMs,
    attachment,
    ...(keepSnapshots && { keepSnapshots }),
    ...(unattended && { unattended }),
  };
  const deleted = { ...state.deleted, [uuid]: record };
  // The limit on volumes counts deleted ones, and so bounds the table without destroying any.
  if (hasFeature(state, "keptHistory")) return done({ ...after, deleted });
  return done(withoutSurplus({ ...after, deleted }));
}

/** Returns why the volume's snapshots forbid its deletion, or null if they do not. */
function snapshotsInTheWay(state: ClusterState, uuid: string, keepMs: number): string | null {
  const snapshots = snapshotsOf(state, uuid);
  const locked = snapshots.find((snapshot) => lockText(state, snapshot) !== null);
  if (locked !== undefined) {
    return `its snapshot ${locked.name} cannot be deleted: ${lockText(state, locked)}`;
  }
  // Snapshots taken for backups are useless without the volume, so they do not block deletion.
  const wanted = snapshots.filter(({ name }) => !name.startsWith(backupPrefix));
  if (wanted.length === 0 || keepMs > 0) return null;
  return `it has ${counted(wanted.length, "snapshot")}, which would be destroyed with it; add --with-snapshots or --keep-snapshots, or delete it without --now, so that all can still be restored`;
}

/** Snapshots lack what a restore has not fetched yet, and only a volume in use fetches it. */
function keepObstacle(state: ClusterState, volume: VolumeRecord): string | null {
  const obstacle = restoreObstacle(volume);
  if (obstacle === null || lastingSnapshots(state, volume.uuid).length === 0) return null;
  return `its snapshots cannot be kept, as ${obstacle}`;
}

/**
 * Hosts that use the old target see a rename as a deletion. Everything else refers to the volume by
 * uuid and is unaffected: WWN, access, reservations, snapshots, schedules, journal and backups.
 */
function renameVolume(state: ClusterState, command: CommandOf<"renameVolume">): Applied {
  const { uuid, name, sessions } = command;
  const volume = volumeByUuid(state, uuid);
  if (volume === undefined) {
    return refuse(state, "unknown", `cannot rename volume ${uuid}: it does not exist`);
  }
  if (volume.name === name) return refuse(state, "no_change", `volume ${name} has that name`);
  const outdated = accessObstacle(volume, command.ifAccessVersion);
  if (outdated !== null) {
    return refuse(state, "not_now", `cannot rename volume ${volume.name}: ${outdated}`);
  }
  const taken = takenName(state, name);
  if (taken !== null) {
    return refuse(state, "taken", `cannot rename volume ${volume.name} to ${name}: ${taken}`);
  }
  const { [volume.name]: _old, ...volumes } = state.volumes;
  const renamed = withVolume({ ...state, volumes }, { ...volume, name, formerName: volume.name });
  return done(withSessions(renamed, volume, sessions));
}

function restoreVolume(state: ClusterState, { uuid, name }: CommandOf<"restoreVolume">): Applied {
  const { [uuid]: record, ...deleted } = state.deleted;
  if (record === undefined) {
    return refuse(
      state,
      "unknown",
      `cannot restore volume ${uuid}: it is not deleted, or was destroyed`,
    );
  }
  const taken = takenName(state, name);
  if (taken !== null) {
    return refuse(state, "taken", `cannot restore volume ${record.name} as ${name}: ${taken}`);
  }
  const [{ labels, ...volume }, { attachment }] = [withoutDeletion(record), record];
  // The request that made the volume has ended with its deletion.
  const lasting = labelled(record.unattended ? inheritedLabels(labels) : labels);
  const restored = withVolume(
    { ...state, deleted },
    { ...volume, name, ...lasting, ...accessOf(state, record) },
  );
  const after = restoredUnit(restored, uuid);
  if (attachment === null || !isHeld(state, attachment)) return done(after);
  // The last gateway may not have seen the deletion, and still serve the volume. So only the same
  // brick may serve it now. It gets a new epoch, because two gateways of one epoch would use the
  // same sequence numbers.
  const epoch = state.attachmentEpochNext;
  const attachments = { ...state.attachments, [uuid]: { ...attachment, epoch } };
  return done({ ...after, attachments, attachmentEpochNext: epoch + 1 });
}

function destroyVolume(state: ClusterState, command: CommandOf<"destroyVolume">): Applied {
  const { uuid, why, keepSnapshots } = command;
  const record = state.deleted[uuid];
  if (record === undefined) {
    return refuse(
      state,
      "unknown",
      `cannot destroy volume ${uuid}: it is live, or already destroyed`,
    );
  }
  if (why === "expired" && state.clusterTimeMs < record.expiresMs) {
    return refuse(state, "not_now", `volume ${record.name} can still be restored`);
  }
  if (why === "space" && !isShortOfSpace(state)) {
    return refuse(state, "not_now", `volume ${record.name} is kept: there is enough free space`);
  }
  if (why === "quota" && !yieldsToQuota(state, record)) {
    return refuse(state, "not_now", `volume ${record.name} is kept: there is enough free quota`);
  }
  const obstacle = keepSnapshots ? keepObstacle(state, record) : null;
  if (obstacle !== null) {
    return refuse(state, "not_now", `cannot destroy volume ${record.name}: ${obstacle}`);
  }
  const after = destroyed(state, uuid, keepSnapshots);
  return done(why === "space" ? withSpaceComing(after, 1) : after);
}

/**
 * The access list of an undeleted volume, without the LUNs that other volumes have taken since.
 * Grants with their own secret are gone: a program that saw no volume took their hosts for fenced.
 */
function accessOf(state: ClusterState, { access }: VolumeRecord): Pick<VolumeRecord, "access"> {
  const isTaken = (initiator: string, lun: number | null) =>
    lun !== null &&
    Object.values(state.volumes).some((volume) => volume.access[initiator]?.lun === lun);
  const lasting = Object.entries(access).filter(([, { secret }]) => secret === undefined);
  const kept = lasting.map(([initiator, grant]) => [
    initiator,
    { ...grant, lun: isTaken(initiator, grant.lun) ? null : grant.lun },
  ]);
  return { access: Object.fromEntries(kept) };
}

function destroyed(state: ClusterState, uuid: string, isKeeping = false): ClusterState {
  const { [uuid]: record, ...deleted } = state.deleted;
  const keepSnapshots = record!.keepSnapshots ?? isKeeping;
  return withoutData(
    { ...state, deleted },
    withoutDeletion(record!),
    keepSnapshots,
    record!.unattended,
  );
}

/** The record without the fields that only a deleted volume has. */
export function withoutDeletion(record: VolumeRecord & Partial<DeletedVolume>): VolumeRecord {
  const {
    deletedMs: _at,
    expiresMs: _end,
    attachment: _held,
    keepSnapshots: _keep,
    unattended: _unattended,
    ...rest
  } = record;
  return rest;
}

/** Destroys a volume that is in no table any more. */
function withoutData(
  state: ClusterState,
  volume: VolumeRecord,
  keepSnapshots: boolean,
  unattended = false,
) {
  const { uuid } = volume;
  assert(state.attachments[uuid] === undefined, "no brick serves a volume that is destroyed");
  assert(mirrorObstacle(state, uuid) === null, "no mirror has a volume that is destroyed");
  const kept = keepSnapshots ? lastingSnapshots(state, uuid) : [];
  const after = withoutUnit(withoutHistoryOf(state, uuid, kept, unattended), uuid);
  if (kept.length === 0) return after;
  const { pin: _pin, classMove: _move, ...rest } = volume;
  const branch = state.branchNext;
  const record = { ...rest, branch, origins: [], access: {}, open: false, loopback: false };
  return { ...after, destroyed: { ...state.destroyed, [uuid]: record }, branchNext: branch + 1 };
}

/** Forgets the destroyed volumes whose last snapshot is gone. That retires their keys. */
export function withoutUnusedRecords(state: ClusterState): ClusterState {
  const { destroyed, ...rest } = state;
  if (destroyed === undefined) return state;
  const used = new Set(state.snapshots.flatMap(({ volumes }) => Object.keys(volumes)));
  const left = Object.entries(destroyed).filter(([uuid]) => used.has(uuid));
  if (left.length === Object.keys(destroyed).length) return state;
  return left.length === 0 ? rest : { ...rest, destroyed: Object.fromEntries(left) };
}

/** Finds a deleted or destroyed volume whose snapshots were kept. */
export function goneVolume(state: ClusterState, uuid: string): VolumeRecord | undefined {
  const deleted = own(state.deleted, uuid);
  return deleted?.keepSnapshots ? deleted : own(state.destroyed ?? {}, uuid);
}

function withoutUnit(state: ClusterState, uuid: string): ClusterState {
  if (state.units[uuid] === undefined) return state;
  const { [uuid]: _unit, ...units } = state.units;
  return { ...state, units };
}

/** The project, and in it the Kubernetes namespace or guest, with the most loses its oldest. */
function withoutSurplus(state: ClusterState): ClusterState {
  if (Object.keys(state.deleted).length <= deletedMax) return state;
  const entries = oldestFirst(Object.values(state.deleted)).map(
    ({ uuid, name, project = "", labels }) => ({
      uuid,
      groups: [project, labels?.["kubernetes/namespace"] ?? guestOf({ name, project }) ?? ""],
    }),
  );
  return destroyed(state, oldestOfBusiest(entries)!.uuid);
}

function oldestFirst(deleted: readonly DeletedVolume[]): DeletedVolume[] {
  return deleted.toSorted((a, b) => a.deletedMs - b.deletedMs || a.branch - b.branch);
}

/**
 * The deleted volumes to destroy now: some that have expired, or else the oldest if writes would
 * fail for lack of space. Each step doubles the number destroyed, because hundreds of volumes may
 * be too small to help. `shortSinceMs` is the cluster time since which `areWritesHeldUp` has held.
 */
export function destructionsDue(
  state: ClusterState,
  nowMs: number,
  shortSinceMs: number,
): CommandOf<"destroyVolume">[] {
  const expired = oldestFirst(Object.values(state.deleted)).filter(
    ({ expiresMs }) => expiresMs <= nowMs,
  );
  if (expired.length > 0) {
    const some = expired.slice(0, expiredAtOnce);
    return some.map(({ uuid }) => ({ type: "destroyVolume", uuid, why: "expired" }));
  }
  if (!areWritesHeldUp(state) || yieldingBases(state).length > 0) return [];
  if (!isShortageCertain(state, shortSinceMs, nowMs)) return [];
  if (isSpaceComing(state.spaceFreed, nowMs, true)) return [];
  const count = Math.max(1, destroyedForSpace(state, nowMs));
  const oldest = oldestFirst(yieldingVolumes(state));
  return oldest.slice(0, count).map(({ uuid }) => ({ type: "destroyVolume", uuid, why: "space" }));
}

function yieldsToQuota({ projects }: ClusterState, { unattended, project = "" }: DeletedVolume) {
  return unattended && hasUsedPercent(own(projects, project), 90);
}

/** At feature level 1, the operator's brick names the sessions, and they are kept for a day. */
function withSessions(state: ClusterState, volume: VolumeRecord, sessions: readonly string[]) {
  return withOrphans(state, volume, sessions, { expiresMs: state.clusterTimeMs + keepDeletedMs });
}
