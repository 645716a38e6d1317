import { z } from "zod";
import {
  type ClusterState,
  type Point,
  type SnapshotVolume,
  snapshotById,
  type VolumeRecord,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import { limited } from "../../../brick/cluster/records/io-limits.ts";
import { labelled } from "../../../brick/cluster/records/labels.ts";
import { lineSummary } from "../../../brick/cluster/recovery-points.ts";
import { restoreObstacle } from "../backups/restore-commands.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { addingCommand, type CommandIn, counter, id128, plainCommand } from "../command-row.ts";
import { accessObstacle } from "../hosts/access.ts";
import { ifAccessVersion } from "../hosts/access-schema.ts";
import { rolledBackUnit } from "../hosts/unit-commands.ts";
import { consistentParts, rollbackObstacle, withNewSession } from "../mirrors/mirror-rules.ts";
import { ioLimits, labelSet, projectName, volumeName, wrongVolumeSize } from "../values.ts";
import { goneVolume, withoutDeletion } from "../volumes/deletion-commands.ts";
import {
  newVolumeFault,
  nextWwn,
  protectionFields,
  withProtection,
  withVolume,
} from "../volumes/volume-commands.ts";
import { snapshotObstacle, snapshotsOf, withoutPendingSnapshots } from "./snapshot-commands.ts";
import { point } from "./snapshot-schema.ts";

/**
 * A clone or a rollback starts a new branch (a line of history in the address map). Data that the
 * volume has not overwritten is read from its origins: the snapshots that it descends from.
 */

/**
 * A deeper clone must wait for flattening (flatten-commands.ts), because a read may have to search
 * each origin in turn. A read-only clone may be one level deeper, so it never has to wait.
 */
export const originsMax = 64;

export const cloneCommands = {
  /** Creates a volume from a snapshot or recovery point of another volume. */
  cloneVolume: addingCommand(cloneVolume, {
    uuid: id128,
    name: volumeName,
    from: point.extend({ uuid: id128 }),
    /** The id of the pending snapshot that `from` is. This command ends it. */
    cut: id128.optional(),
    readOnly: z.boolean(),
    /** The size, the protection and the limits are those of the source, unless they are given. */
    sizeBytes: counter.optional(),
    ...protectionFields,
    limits: ioLimits.optional(),
    labels: labelSet.optional(),
    /** Absent: the project of the source, if it has one. Null: none. */
    project: projectName.nullish(),
    /** The volume admits no host at first, not even at loopback portals. */
    loopback: z.literal(false).optional(),
  }),
  /** Reverts the volume to one of its snapshots or recovery points. */
  rollbackVolume: plainCommand(rollbackVolume, {
    uuid: id128,
    to: point,
    /** A snapshot that was taken right before, so that the rollback can be undone. */
    undo: id128,
    ifAccessVersion,
  }),
};
type CommandOf<Type> = CommandIn<typeof cloneCommands, Type>;

function cloneVolume(state: ClusterState, command: CommandOf<"cloneVolume">): Applied {
  const { uuid, name, from, cut, readOnly } = command;
  const fault = newVolumeFault(state, name, uuid);
  if (fault !== null) return refuse(state, fault.code, fault.message);
  const source = volumeByUuid(state, from.uuid) ?? goneVolume(state, from.uuid);
  const past = source && (cut ? presentOf(state, cut, from) : pastOf(state, source, from));
  if (!past && cut) return refuse(state, "stale", "it was aborted");
  if (!past) {
    const message = `cannot create volume ${name}: its source no longer exists; choose another snapshot or time`;
    return refuse(state, "unknown", message);
  }
  // Refuse to clone a volume that is being restored: the clone could not fetch the missing data.
  const obstacle = restoreObstacle(source!);
  if (obstacle !== null)
    return refuse(state, "not_now", `cannot create volume ${name}: ${obstacle}`);
  const origins = originsFrom(past, source!);
  if (origins.length > (readOnly ? originsMax + 1 : originsMax)) {
    return tooDeep(state, `create volume ${name}`);
  }
  const branch = state.branchNext;
  const { sizeBytes = past.sizeBytes } = command;
  const { pin: _pin, formerName: _former, createdBySite: _site, ...settings } = source!;
  const { labels: _labels, limits, project: owner, ...same } = withoutDeletion(settings);
  const project = command.project === null ? undefined : (command.project ?? owner);
  const clone: VolumeRecord = {
    ...same,
    name,
    uuid,
    wwn: nextWwn(state, uuid),
    sizeBytes,
    branch,
    generation: 1,
    origins,
    readOnly,
    access: {},
    open: false,
    loopback: command.loopback ?? project === undefined,
    ...(project && { project }),
    ...limited(command.limits ?? limits),
    ...labelled(command.labels),
    clonedFrom: cut ? { uuid: from.uuid } : from,
  };
  const made = wrongCloneSize(sizeBytes, past) ?? withProtection(state, clone, command);
  if (typeof made === "string") {
    return refuse(state, "bad_value", `cannot create volume ${name}: ${made}`);
  }
  const uncut = cut ? withoutPendingSnapshots(state, from.uuid) : state;
  return done({ ...withVolume(uncut, made), branchNext: branch + 1 }, branch);
}

function wrongCloneSize(sizeBytes: number, past: SnapshotVolume): string | null {
  if (sizeBytes >= past.sizeBytes) return wrongVolumeSize(sizeBytes);
  return `${sizeBytes} bytes; must be at least those of its source, ${past.sizeBytes}`;
}

/** The volume in a pending snapshot. Null if that was aborted, or has begun again. */
function presentOf(state: ClusterState, id: string, from: Point & { uuid: string }) {
  const cut = state.pendingSnapshots[id];
  if (cut?.kind !== "clone" || cut.volumes[from.uuid]?.generation !== from.generation) return null;
  return consistentParts(state, cut).volumes[from.uuid]!;
}

/** Switches the volume to a new line of history. Its gateway stops, but the attachment stays. */
function rollbackVolume(state: ClusterState, command: CommandOf<"rollbackVolume">): Applied {
  const { uuid, to, undo } = command;
  const volume = volumeByUuid(state, uuid);
  if (volume === undefined) {
    return refuse(state, "unknown", `cannot roll back volume ${uuid}: there is none`);
  }
  const action = `cannot roll back volume ${volume.name}`;
  const following = rollbackObstacle(state, uuid);
  if (following !== null) return refuse(state, "not_now", `${action}: ${following}`);
  const outdated = accessObstacle(volume, command.ifAccessVersion);
  if (outdated !== null) return refuse(state, "not_now", `${action}: ${outdated}`);
  const past = pastOf(state, volume, to);
  if (past === null) {
    const message = `${action}: that snapshot or recovery point no longer exists; choose another snapshot or time`;
    return refuse(state, "unknown", message);
  }
  if (snapshotById(state, undo)?.volumes[uuid]?.branch !== volume.branch) {
    const message = `${action}: no snapshot was taken of its present state, so this could not be undone`;
    return refuse(state, "not_now", message);
  }
  const deep = deepRollbackRefusal(state, volume, past);
  if (deep !== null) return deep;
  // Abort a pending recovery point of the journal, or snapshot of the mirror.
  const uncut = withoutPendingSnapshots(state, uuid, ["recoveryPoint", "mirror"]);
  const obstacle = snapshotObstacle(uncut, volume);
  if (obstacle !== null) return refuse(state, "not_now", `${action}: ${obstacle}`);
  const unprotected = withNewSession(uncut, uuid, { isProtected: false });
  return done(withRollback(unprotected, volume, past), state.branchNext);
}

/** Refuses a rollback that has to wait for a flattening. */
export function deepRollbackRefusal(
  state: ClusterState,
  volume: VolumeRecord,
  past: SnapshotVolume,
): Applied | null {
  if (originsFrom(past, volume).length <= originsMax) return null;
  return tooDeep(state, `roll back volume ${volume.name}`);
}

export function withRollback(
  state: ClusterState,
  volume: VolumeRecord,
  past: SnapshotVolume,
): ClusterState {
  const branch = state.branchNext;
  const origins = originsFrom(past, volume);
  // A rollback never shrinks: growing later would expose the snapshot's data beyond the end.
  const sizeBytes = Math.max(volume.sizeBytes, past.sizeBytes);
  const after = withVolume(state, { ...volume, branch, origins, sizeBytes });
  return { ...rolledBackUnit(after, volume.uuid), branchNext: branch + 1 };
}

/** The volume's metadata as of `point`, or null if no snapshot or recovery point is there. */
export function pastOf(
  state: ClusterState,
  { uuid }: VolumeRecord,
  { branch, generation }: Point,
): SnapshotVolume | null {
  for (const { volumes } of snapshotsOf(state, uuid)) {
    const past = volumes[uuid]!;
    if (past.branch === branch && past.generation === generation) return past;
  }
  const line = state.journals[uuid]?.lines.find(
    (line) => line.branch === branch && lineSummary(line).generations.includes(generation),
  );
  if (line === undefined) return null;
  const { origins, sizeBytes } = line;
  return { branch, generation, origins, sizeBytes };
}

function originsFrom(
  { branch, generation, origins }: SnapshotVolume,
  { readOnly }: VolumeRecord,
): readonly Point[] {
  // A read-only source has no writes of its own, so the clone inherits only its origins.
  return readOnly ? origins : [{ branch, generation }, ...origins];
}

function tooDeep(state: ClusterState, action: string): Applied {
  const message = `cannot ${action}: its chain of ${originsMax} clones and rollbacks is still being flattened; try again shortly`;
  return refuse(state, "not_now", message);
}
