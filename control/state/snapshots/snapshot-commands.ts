import { z } from "zod";
import { liveGeneration } from "../../../brick/cluster/branches.ts";
import {
  type ClusterState,
  isHeld,
  type PendingSnapshot,
  type SnapshotKind,
  type SnapshotRecord,
  type SnapshotVolume,
  snapshotById,
  snapshotKinds,
  type VolumeRecord,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import { backupPrefix, backupSnapshotIds } from "../../../brick/cluster/records/backups.ts";
import { areSameLabels, labelled } from "../../../brick/cluster/records/labels.ts";
import { mirrorOf } from "../../../brick/cluster/records/mirrors.ts";
import { withSpaceComing } from "../../../brick/cluster/space-freed.ts";
import { durationText } from "../../../brick/metrics/duration-text.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import { snapshotText } from "../../../brick/volume/attach/snapshot-taker.ts";
import { runReading, withoutBackupsOf } from "../backups/backup-snapshots.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import {
  addingCommand,
  asker,
  type CommandIn,
  counter,
  id128,
  plainCommand,
  uuids,
} from "../command-row.ts";
import { limitsOfEach } from "../limits/limits.ts";
import { isCrowded } from "../limits/shares.ts";
import { tallyOf, tenantOf } from "../limits/usage.ts";
import {
  consistentParts,
  firstCopyObstacle,
  isInconsistent,
  mirrorUsing,
  withMirror,
} from "../mirrors/mirror-rules.ts";
import { selectorScheduleById, withoutQueued } from "../schedules/coverage.ts";
import { withShardsFixed } from "../shards/shard-choice.ts";
import {
  clientId,
  labelSet,
  mirrorPrefix,
  scheduledPrefix,
  snapshotName,
  undoPrefix,
} from "../values.ts";
import { withRecoveryPoints } from "./journal-commands.ts";
import { withoutVolumes } from "./schedule-commands.ts";
import { snapshotIdsMax, wrongLockLength } from "./snapshot-schema.ts";

/**
 * A snapshot takes two commands. `beginSnapshot` records a pending snapshot in `pendingSnapshots`,
 * and the shards start a new generation. `endSnapshot` turns it into a snapshot, or into a recovery
 * point in each volume's journal. If a shard did not switch in time, it only removes the pending
 * snapshot. A clone of the present takes `cloneVolume` in place of `endSnapshot`.
 */

/** A snapshot that is still pending after this time is aborted. */
const cutMsMax = 60_000;
/** Clocks drift, so locks that expire within this time of each other count as the same. */
const lockSlackMs = 60_000;
/** A volume at its limit of snapshots can still be rolled back this often. */
const undoSnapshotsExtra = 64;

export const snapshotCommands = {
  /**
   * Starts a snapshot, and returns its generation (the counter that snapshots advance). It is
   * idempotent by id, except that a pending snapshot restarts with a new generation.
   */
  beginSnapshot: addingCommand(beginSnapshot, {
    id: id128,
    /** The snapshot's name, or "" for a journal's recovery point and for a clone. */
    name: snapshotName.or(z.literal("")),
    /** Absent means "named": a snapshot that a user took. */
    kind: z.enum(snapshotKinds).optional(),
    uuids,
    labels: labelSet.optional(),
    /** The id of the selector schedule that takes it. */
    schedule: id128.optional(),
    by: asker,
  }),
  /** Commits a pending snapshot if all shards took it at one instant (`ok`), and else aborts it. */
  endSnapshot: plainCommand(endSnapshot, {
    id: id128,
    /** Identifies which attempt at the snapshot to end. If absent, it is the latest attempt. */
    generation: counter.optional(),
    ok: z.boolean(),
  }),
  deleteSnapshots: plainCommand(deleteSnapshots, {
    ids: z.array(id128).min(1).max(snapshotIdsMax).readonly(),
    /** Why they are deleted: on request, by a schedule's retention rule, or to free space. */
    why: z.enum(["asked", "expired", "space"]),
  }),
  /** Forbids deleting the snapshot before `untilMs` by the cluster's date (ms since 1970). */
  lockSnapshot: addingCommand(lockSnapshot, { id: id128, untilMs: counter }),
};
type CommandOf<Type> = CommandIn<typeof snapshotCommands, Type>;

function beginSnapshot(state: ClusterState, command: CommandOf<"beginSnapshot">): Applied {
  const { id, name, kind = "named", uuids, by } = command;
  const what = snapshotText({ kind, name });
  const refused = (code: "not_now" | "unknown" | "taken" | "bad_value" | "limit", why: string) =>
    refuse(state, code, `cannot take ${what}: ${why}`);
  const known = snapshotById(state, id) ?? state.pendingSnapshots[id];
  if (known !== undefined) {
    const hasAll = uuids.every((uuid) => known.volumes[uuid] !== undefined);
    const hasMore = Object.keys(known.volumes).length > new Set(uuids).size;
    if (known.name !== name || !hasAll || hasMore) {
      return refused(
        "taken",
        `${id} is another snapshot, of another name or other volumes; choose another id`,
      );
    }
    if (!areSameLabels(known.labels, command.labels)) {
      return refused("taken", `${id} is a snapshot with other labels; choose another id`);
    }
    if (!("by" in known)) return done(state, Object.values(known.volumes)[0]!.generation);
    if (known.by.brick !== by.brick || known.by.boot !== by.boot) {
      return refused("not_now", `brick ${known.by.brick} is taking it`);
    }
    // A retry needs a new generation number, as some shards may already be using the old one.
    const { [id]: _given, ...pendingSnapshots } = state.pendingSnapshots;
    const { state: begun, result } = beginSnapshot({ ...state, pendingSnapshots }, command);
    return { state: result.ok ? begun : state, result };
  }
  const wrong = wrongName(name, kind);
  if (wrong !== null) return refused("bad_value", wrong);
  if (kind === "backup" && runReading(state, id) === undefined) {
    return refused("unknown", "no backup run waits for it any more");
  }
  if (kind === "named" && backupSnapshotIds(state).has(id)) {
    return refused("taken", `${id} is the id of a backup; choose another`);
  }
  if (!isHeld(state, by)) return refused("not_now", `brick ${by.brick} is not up`);
  const volumes: VolumeRecord[] = [];
  for (const uuid of new Set(uuids)) {
    const volume = volumeByUuid(state, uuid);
    if (volume === undefined) return refused("unknown", `there is no volume ${uuid}`);
    const uncopied = kind === "mirror" ? null : firstCopyObstacle(state, uuid);
    const obstacle = uncopied ?? snapshotObstacle(state, volume);
    if (obstacle !== null) return refused("not_now", obstacle);
    volumes.push(volume);
  }
  const full = limitReached(state, volumes, kind, name);
  if (full !== null) return refused("limit", full);
  if (name !== "" && kind !== "mirror") {
    const twin = volumes.find(({ uuid }) => snapshotNamed(state, uuid, name) !== undefined);
    if (twin !== undefined) {
      return refused("taken", `volume ${twin.name} has one of that name; choose another`);
    }
  }
  const generation = 1 + Math.max(...volumes.map((volume) => volume.generation));
  if (generation >= liveGeneration) return refused("limit", "the volume has had too many");
  const parts = volumes.map(({ uuid, branch, origins, sizeBytes }) => {
    return [uuid, { branch, generation, origins, sizeBytes }] as const;
  });
  const begunMs = state.clusterTimeMs;
  const cut: PendingSnapshot = { id, name, kind, by, begunMs, volumes: Object.fromEntries(parts) };
  const schedule = command.schedule && { id: command.schedule, atMs: begunMs };
  const raised = volumes.map((volume) => ({ ...volume, generation }));
  const byName = Object.fromEntries(raised.map((volume) => [volume.name, volume]));
  let after: ClusterState = { ...state, volumes: { ...state.volumes, ...byName } };
  for (const volume of raised) after = withShardsFixed(after, volume, by.brick);
  const pendingSnapshots = {
    ...state.pendingSnapshots,
    [id]: { ...cut, ...labelled(command.labels), ...(schedule && { schedule }) },
  };
  return done({ ...after, pendingSnapshots }, generation);
}

function endSnapshot(state: ClusterState, command: CommandOf<"endSnapshot">): Applied {
  const { id, generation, ok } = command;
  const { [id]: cut, ...pendingSnapshots } = state.pendingSnapshots;
  const isOther = ({ generation: its }: SnapshotVolume) => its !== (generation ?? its);
  if (cut === undefined || Object.values(cut.volumes).some(isOther)) {
    if (ok && snapshotById(state, id) !== undefined) return done(state);
    const message = `snapshot ${id} is not being taken, or was aborted; take another one`;
    return refuse(state, "unknown", message);
  }
  const after = { ...state, pendingSnapshots };
  if (!ok || cut.kind === "clone") return done(after);
  if (cut.kind === "recoveryPoint") {
    const parts = Object.entries(cut.volumes).filter(([uuid]) => !isInconsistent(state, uuid));
    return done(withRecoveryPoints(after, { ...cut, volumes: Object.fromEntries(parts) }));
  }
  // The backup run was abandoned meanwhile, so nothing would ever delete its snapshot.
  if (cut.kind === "backup" && runReading(state, id) === undefined) return done(after);
  const scheduled = cut.kind === "scheduled";
  const { name, schedule } = cut;
  const { volumes, takenMs } = consistentParts(state, cut);
  const snapshot: SnapshotRecord = { id, name, scheduled, takenMs, lockedUntilMs: 0, volumes };
  const isAged = (scheduled || cut.kind === "backup") && hasFeature(state, "keptHistory");
  const aged = isAged && { clusterMs: state.clusterTimeMs };
  const more = { ...labelled(cut.labels), ...(schedule && { schedule }), ...aged };
  const snapshots = [...state.snapshots, { ...snapshot, ...more }];
  if (cut.kind === "mirror") {
    const mirror = mirrorOf(state, Object.keys(volumes)[0]!);
    return done(mirror ? withMirror({ ...after, snapshots }, { ...mirror, snapshot: id }) : after);
  }
  if (schedule !== undefined) {
    const selecting = selectorScheduleById(state, schedule.id);
    return done(withoutQueued({ ...after, snapshots }, selecting, Object.keys(volumes)));
  }
  const schedules = !scheduled
    ? state.schedules
    : state.schedules.map((schedule) =>
        schedule.uuids.some((uuid) => volumes[uuid] !== undefined)
          ? {
              ...schedule,
              takenMs: Math.max(state.wallTimeMs, schedule.calendar ? dueMsOf(cut) : 0),
            }
          : schedule,
      );
  return done({ ...after, schedules, snapshots });
}

/**
 * The name of a scheduled snapshot has the date at which a leader found it due. The next leader's
 * date may be a little earlier, and the calendar's run would then be due again.
 */
function dueMsOf({ name }: PendingSnapshot): number {
  return Date.parse(name.slice(scheduledPrefix.length)) || 0;
}

function deleteSnapshots(state: ClusterState, { ids, why }: CommandOf<"deleteSnapshots">): Applied {
  const wanted = new Set(ids);
  for (const id of wanted) {
    const snapshot = snapshotById(state, id);
    if (snapshot === undefined) {
      return refuse(state, "unknown", `cannot delete snapshot ${id}: there is none`);
    }
    const isOwn = why === "space" ? snapshot.name.startsWith(backupPrefix) : snapshot.scheduled;
    const isTheirs = why !== "asked" && !isOwn;
    const isRead = runReading(state, id) !== undefined;
    const inUse = isRead
      ? "it is being backed up"
      : (mirrorText(state, id) ?? lockText(state, snapshot));
    const kept = isTheirs ? "it was taken manually" : inUse;
    if (kept !== null) {
      return refuse(state, "not_now", `cannot delete snapshot ${snapshot.name}: ${kept}`);
    }
  }
  const after = { ...state, snapshots: state.snapshots.filter(({ id }) => !wanted.has(id)) };
  const isAwaited = why === "space" && hasFeature(state, "keptHistory");
  return done(isAwaited ? withSpaceComing(after, 0) : after);
}

/**
 * A lock expires by cluster time, which nobody can set forward. Cluster time stands still while the
 * whole cluster is off, which extends the lock by as much.
 */
function lockSnapshot(state: ClusterState, { id, untilMs }: CommandOf<"lockSnapshot">): Applied {
  const snapshot = snapshotById(state, id);
  if (snapshot === undefined) {
    return refuse(state, "unknown", `cannot lock snapshot ${id}: there is none`);
  }
  const refused = (code: "not_now" | "no_change" | "bad_value", why: string) =>
    refuse(state, code, `cannot lock snapshot ${snapshot.name}: ${why}`);
  const mirrored = mirrorText(state, id);
  if (mirrored !== null) return refused("not_now", mirrored);
  if (state.wallTimeMs === 0) return refused("not_now", "the cluster does not know the date yet");
  const forMs = untilMs - state.wallTimeMs;
  const wrong = wrongLockLength(forMs);
  if (wrong !== null) return refused("bad_value", wrong);
  const deleted = Object.keys(snapshot.volumes).find((uuid) => state.deleted[uuid] !== undefined);
  if (deleted !== undefined) {
    return refused(
      "not_now",
      `its volume ${state.deleted[deleted]!.name} is deleted; restore that first`,
    );
  }
  const lockedUntilMs = state.clusterTimeMs + forMs;
  const locked = lockText(state, snapshot);
  if (locked !== null && Math.abs(lockedUntilMs - snapshot.lockedUntilMs) <= lockSlackMs) {
    return refused("no_change", "it is locked until then already");
  }
  if (locked !== null && lockedUntilMs < snapshot.lockedUntilMs) {
    return refused("not_now", `${locked}, and a lock cannot be shortened`);
  }
  const longer = { ...snapshot, lockedUntilMs };
  const snapshots = state.snapshots.map((known) => (known === snapshot ? longer : known));
  return done({ ...state, snapshots });
}

function mirrorText(state: ClusterState, id: string): string | null {
  const mirror = mirrorUsing(state, id);
  return mirror === undefined
    ? null
    : `mirror ${mirror.name} uses it, and deletes it automatically`;
}

/** Describes the snapshot's lock, or returns null if it is not locked. */
export function lockText(state: ClusterState, { lockedUntilMs }: SnapshotRecord): string | null {
  const leftMs = lockedUntilMs - state.clusterTimeMs;
  return leftMs <= 0 ? null : `it is locked for another ${durationText(leftMs)}`;
}

/** The volume's snapshots, oldest first. */
export function snapshotsOf({ snapshots }: ClusterState, uuid: string): SnapshotRecord[] {
  return snapshots.filter(({ volumes }) => volumes[uuid] !== undefined);
}

/** Returns why no snapshot of the volume can start now, or null if one can. */
export function snapshotObstacle(state: ClusterState, volume: VolumeRecord): string | null {
  const { uuid, name } = volume;
  const isBeingCut = Object.values(state.pendingSnapshots).some(
    ({ volumes }) => volumes[uuid] !== undefined,
  );
  if (isBeingCut) return `another snapshot of volume ${name} is being taken`;
  return sanitizeObstacle(state, volume);
}

export function sanitizeObstacle(state: ClusterState, { uuid, name }: VolumeRecord): string | null {
  const sanitize = state.units[uuid]?.sanitize ?? null;
  return sanitize === null ? null : `volume ${name} is being sanitized, or that has failed`;
}

/** Aborts pending snapshots that have timed out, or whose brick has restarted or is down. */
export function abandonedSnapshots(state: ClusterState, nowMs: number): CommandOf<"endSnapshot">[] {
  return Object.values(state.pendingSnapshots)
    .filter(({ by, begunMs }) => !isHeld(state, by) || nowMs - begunMs >= cutMsMax)
    .map(({ id, volumes }) => {
      // Pass the generation, so that a newer attempt under the same id is not aborted by mistake.
      const [{ generation }] = Object.values(volumes) as [SnapshotVolume];
      return { type: "endSnapshot", id, generation, ok: false };
    });
}

/** Aborts the volume's pending snapshots of these kinds. */
export function withoutPendingSnapshots(
  state: ClusterState,
  uuid: string,
  kinds: readonly SnapshotKind[] = snapshotKinds,
): ClusterState {
  const pendingSnapshots = Object.entries(state.pendingSnapshots).filter(
    ([, { kind, volumes }]) => volumes[uuid] === undefined || !kinds.includes(kind),
  );
  if (pendingSnapshots.length === Object.keys(state.pendingSnapshots).length) return state;
  return { ...state, pendingSnapshots: Object.fromEntries(pendingSnapshots) };
}

/** The volume's snapshots that can outlive it: all but the unlocked ones of backups and mirrors. */
export function lastingSnapshots(state: ClusterState, uuid: string): SnapshotRecord[] {
  return snapshotsOf(state, uuid).filter(
    (snapshot) =>
      lockText(state, snapshot) !== null ||
      ![backupPrefix, mirrorPrefix].some((prefix) => snapshot.name.startsWith(prefix)),
  );
}

/** Drops a destroyed volume's history and schedules. Group snapshots keep their other volumes. */
export function withoutHistoryOf(
  before: ClusterState,
  uuid: string,
  kept: readonly SnapshotRecord[],
  expireScheduled: boolean,
): ClusterState {
  const state = withoutBackupsOf(before, uuid);
  const { [uuid]: journal, ...journals } = state.journals;
  const after = {
    ...state,
    journals: journal === undefined ? state.journals : journals,
    schedules: withoutVolumes(state.schedules, [uuid]),
  };
  if (snapshotsOf(state, uuid).length === 0) return after;
  const snapshots = state.snapshots.flatMap((snapshot) => {
    if (snapshot.volumes[uuid] === undefined) return [snapshot];
    const { schedule: _schedule, ...lasting } = snapshot;
    // A new record invalidates the placement that branches.ts has cached, which may have a pin.
    if (kept.includes(snapshot)) return [expireScheduled ? { ...snapshot } : lasting];
    const { [uuid]: _part, ...volumes } = snapshot.volumes;
    return Object.keys(volumes).length === 0 ? [] : [{ ...snapshot, volumes }];
  });
  return { ...after, snapshots };
}

function snapshotNamed(
  { snapshots, pendingSnapshots }: ClusterState,
  uuid: string,
  name: string,
): { readonly volumes: { readonly [uuid: string]: SnapshotVolume } } | undefined {
  return [...snapshots, ...Object.values(pendingSnapshots)].find(
    (snapshot) => snapshot.name === name && snapshot.volumes[uuid] !== undefined,
  );
}

function wrongName(name: string, kind: SnapshotKind): string | null {
  if (kind === "recoveryPoint") return name === "" ? null : "recovery points have no name";
  if (kind === "clone") return name === "" ? null : "it has no name";
  if (name === "") return "it needs a name";
  if (clientId.safeParse(name).success) return "its name could be taken for an id; choose another";
  const owners = {
    [scheduledPrefix]: "scheduled",
    [backupPrefix]: "backup",
    [mirrorPrefix]: "mirror",
  } as const;
  const reserved = Object.entries(owners).find(([prefix]) => name.startsWith(prefix));
  if ((reserved?.[1] ?? "named") === kind) return null;
  return `names that begin with ${Object.keys(owners).join(" or ")} are reserved; choose another`;
}

/** The limits that depend on a snapshot's kind. limits/shares.ts checks the others. */
function limitReached(
  state: ClusterState,
  volumes: readonly VolumeRecord[],
  kind: SnapshotKind,
  name: string,
) {
  const isUnasked = kind === "scheduled" || kind === "recoveryPoint";
  if (isUnasked && volumes.some((volume) => isCrowded(state, tenantOf(volume)))) {
    return "the cluster state, or the project's share of it, is nearly full; see `endisk status`";
  }
  if (kind !== "named" && kind !== "scheduled") return null;
  const [{ records }, { max }] = [tallyOf(state, "snapshots"), limitsOfEach.snapshots];
  const mayExceed = name.startsWith(undoPrefix) && hasFeature(state, "extraUndoSnapshots");
  const extra = mayExceed ? undoSnapshotsExtra : 0;
  const full = volumes.find(({ uuid }) => (records.get(uuid) ?? 0) >= max + extra);
  if (full === undefined) return null;
  return `volume ${full.name} has ${max} snapshots, which is the limit; delete some`;
}
