import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import { placeKey, troubleTextMax } from "../../../brick/backup/worker/store-troubles.ts";
import { backupsInUse } from "../../../brick/cluster/backups-in-use.ts";
import {
  brickOf,
  type ClusterState,
  isReachable,
  isRemoved,
  keptVolume,
  snapshotById,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import {
  type BackupRunRecord,
  backupSnapshotIds,
  countAfter,
  damagedIdDigits,
  damagedIdsMax,
  type GivenUpRecord,
  newestBackup,
  type RepositoryRecord,
  repositoryById,
  workKeyOf,
} from "../../../brick/cluster/records/backups.ts";
import { selectorText } from "../../../brick/cluster/records/selectors.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { type Applied, type CommandFault, done, refuse } from "../command-result.ts";
import { addingCommand, type CommandIn, counter, keyDomain, plainCommand } from "../command-row.ts";
import { limits } from "../limits/limits.ts";
import {
  exposureObstacle,
  selectorScheduleById,
  selectorSchedulesOf,
  withoutQueued,
} from "../schedules/coverage.ts";
import { graceFrom, graceMs } from "../schedules/grace.ts";
import { begunMsWhenSet, calendarField } from "../schedules/schedules.ts";
import { withoutVolumes } from "../snapshots/schedule-commands.ts";
import { keepRule, snapshotVolumesMax } from "../snapshots/snapshot-schema.ts";
import { clientId } from "../values.ts";
import { takePending } from "../volumes/pending-keys.ts";
import {
  backupDigest,
  backupEveryMs,
  backupFaultMax,
  backupRate,
  repositoryAddress,
  repositoryName,
  storeEndpoint,
  storeRegion,
} from "./backup-schema.ts";
import { withoutIdleSnapshots } from "./backup-snapshots.ts";
import { countBackups, countFields } from "./count-backups.ts";

/**
 * Commands for repositories and backup runs. After `beginBackup`, the leader takes a snapshot and a
 * brick copies it to the repository. `endBackup` completes the run.
 *
 * The record of a run outlives every brick that works on it, so each run ends exactly once.
 */

/** The length limit of a repository's encrypted credentials: a few KiB, in base64. */
const sealedMax = 32_768;
/** The most abandoned runs that a repository's record remembers. */
const abandonedMax = 256;
const uuids = z.array(clientId).min(1).max(snapshotVolumesMax).readonly();

/** The settings for connecting to a repository. */
const reach = {
  address: repositoryAddress,
  endpoint: storeEndpoint,
  region: storeRegion,
  rateBytes: backupRate,
  /** The only brick that can reach the repository, or 0 if every brick can. */
  brick: z.number().int().min(0).max(65_535),
  /** The repository's secrets, encrypted with the repository's own key in the cluster. */
  sealed: z
    .string()
    .max(sealedMax)
    .regex(/^[A-Za-z0-9+/]+={0,2}$/, "base64"),
};

export const backupCommands = {
  createRepository: addingCommand(createRepository, {
    name: repositoryName,
    id: clientId,
    ...reach,
    isEncrypted: z.boolean(),
    /** True if the operator has already retyped the recovery key. */
    isConfirmed: z.boolean(),
    /** The number of the encryption key that was reserved for this repository. */
    keyDomain,
  }),
  /** Records that the operator has retyped the recovery key, which shows that it was saved. */
  confirmRepository: plainCommand(confirmRepository, { id: clientId }),
  /** Replaces the repository's address, connection settings and credentials. */
  changeRepository: plainCommand(changeRepository, {
    id: clientId,
    ...reach,
    /** For a move: how many newest backups the new place lacks, and how many there are locked. */
    found: z.object({ goneCount: counter, lockedCount: counter }).optional(),
  }),
  /** Records that the repository was maintained, and how many of its backups are damaged. */
  noteRepository: plainCommand(noteRepository, {
    id: clientId,
    damagedCount: counter,
    damagedIds: z.array(z.string().max(damagedIdDigits)).max(damagedIdsMax).optional(),
    checkedTo: z.number().min(0).max(1).optional(),
    hasForeignClaims: z.boolean().optional(),
  }),
  /** Records what the store has altered or dropped. "" means that it is sound again. */
  noteAlteration: plainCommand(noteAlteration, {
    id: clientId,
    text: z.string().max(troubleTextMax),
  }),
  /** Records how many backups these volumes have, if `snapshot` is still that of their newest. */
  countBackups: plainCommand(countBackups, countFields),
  /** Removes the repository and its runs from the state. Its contents are not touched. */
  forgetRepository: plainCommand(forgetRepository, { id: clientId }),
  /**
   * Backs the volumes up on a schedule, from one common snapshot. Replaces their earlier schedules
   * for this repository. A null rule only removes those.
   */
  setBackupSchedule: addingCommand(setBackupSchedule, {
    uuids,
    repository: clientId,
    rule: z.object({ everyMs: backupEveryMs, keep: keepRule, calendar: calendarField }).nullable(),
    graceMs,
  }),
  /** Starts a backup run. The leader then takes a snapshot with the id `snapshot`. */
  beginBackup: plainCommand(beginBackup, {
    id: clientId,
    repository: clientId,
    snapshot: clientId,
    uuids,
    /** True if the leader started the run on a schedule. */
    scheduled: z.boolean(),
    /** That schedule's id, if it has a selector. The volumes must be in its queue. */
    schedule: clientId.optional(),
  }),
  /** Records why the run is stuck. "" means that it has resumed. */
  noteBackupFault: plainCommand(noteBackupFault, {
    id: clientId,
    fault: z.string().max(backupFaultMax),
  }),
  /** Takes a volume that cannot be backed up out of its run, so that the others go on. */
  skipBackup: plainCommand(skipBackup, {
    id: clientId,
    uuid: clientId,
    fault: z.string().min(1).max(backupFaultMax),
  }),
  /** Completes a run whose backups are durable. An empty `backups` means that it was abandoned. */
  endBackup: plainCommand(endBackup, {
    id: clientId,
    /** A backup has `firstSequence` if it begins a new series. */
    backups: z
      .array(z.object({ uuid: clientId, digest: backupDigest, firstSequence: counter.optional() }))
      .max(snapshotVolumesMax)
      .readonly(),
    sentBytes: counter,
    /** True if a user ended the run, so that it does not count as failed. */
    isCancelled: z.boolean().optional(),
  }),
  /** Records that a volume's newest backup is gone. `older` is the newest one that is left. */
  noteBackupGone: plainCommand(noteBackupGone, {
    repository: clientId,
    uuid: clientId,
    snapshot: clientId,
    older: z.object({ snapshot: clientId, digest: backupDigest, takenMs: counter }).nullable(),
  }),
};
type CommandOf<Type> = CommandIn<typeof backupCommands, Type>;

function createRepository(state: ClusterState, command: CommandOf<"createRepository">): Applied {
  const { type: _type, ...values } = command;
  const { name, id, keyDomain } = values;
  const fault = newRepositoryFault(state, values);
  if (fault !== null) return refuse(state, fault.code, fault.message);
  const taken = takePending(state, id, keyDomain);
  if (taken === null) {
    const why = `key ${keyDomain} is not reserved for it; try again`;
    return refuse(state, "stale", `cannot add repository ${name}: ${why}`);
  }
  const keyCheck = taken.pending.check;
  const news = { tendedMs: state.wallTimeMs, damagedCount: 0 };
  // Only a repository that existed before is added with its key, and so is confirmed at once.
  const claims = values.isConfirmed &&
    hasFeature(state, "keptHistory") && { hasForeignClaims: true };
  return done(withRepository(taken.state, { ...values, keyCheck, ...news, ...claims }));
}

/** Why such a repository cannot be added, or null if it can. */
export function newRepositoryFault(
  state: ClusterState,
  {
    name,
    id,
    brick,
    address,
    endpoint,
  }: Pick<RepositoryRecord, "name" | "id" | "brick" | "address" | "endpoint">,
): CommandFault | null {
  const refused = (code: CommandFault["code"], why: string) => {
    return { code, message: `cannot add repository ${name}: ${why}` };
  };
  const others = Object.values(state.repositories);
  if (others.some((other) => other.name === name || other.id === id)) {
    return refused("taken", "there is one of that name; choose another");
  }
  const twin = twinOf(state, { id, address, endpoint, brick });
  if (twin !== undefined) return refused("taken", `${address} is repository ${twin.name} already`);
  if (others.length >= limits.repositories.max) {
    return refused(
      "limit",
      `the limit is ${limits.repositories.max} repositories; forget another one`,
    );
  }
  const fault = brickFault(state, brick);
  return fault === null ? null : refused("unknown", fault);
}

/** Another repository at the same place. */
function twinOf(
  state: ClusterState,
  { id, address, endpoint, brick }: Pick<RepositoryRecord, "id" | "brick" | "address" | "endpoint">,
): RepositoryRecord | undefined {
  return Object.values(state.repositories)
    .filter((other) => other.id !== id)
    .find(
      (other) => other.address === address && other.endpoint === endpoint && other.brick === brick,
    );
}

function confirmRepository(state: ClusterState, { id }: CommandOf<"confirmRepository">): Applied {
  const repository = repositoryById(state, id);
  if (repository === undefined) return noRepository(state, id);
  if (repository.isConfirmed) {
    const message = `the recovery key of repository ${repository.name} is confirmed already`;
    return refuse(state, "no_change", message);
  }
  return done(withRepository(state, { ...repository, isConfirmed: true }));
}

function changeRepository(
  state: ClusterState,
  { type: _type, found, ...reach }: CommandOf<"changeRepository">,
): Applied {
  const repository = repositoryById(state, reach.id);
  if (repository === undefined) return noRepository(state, reach.id);
  const { id, name, address } = repository;
  const refused = (code: CommandFault["code"], why: string) =>
    refuse(state, code, `cannot change repository ${name}: ${why}`);
  const fault = brickFault(state, reach.brick);
  if (fault !== null) return refused("unknown", fault);
  const twin = twinOf(state, reach);
  if (twin) return refused("taken", `${reach.address} is repository ${twin.name} already`);
  // The run would end at the old address, and count as a backup at the new one.
  const isRunning = Object.values(state.backupRuns).some((run) => run.repository === id);
  // A brick that is down would never end its run, so another one may take it over.
  const isDown = repository.brick !== 0 && !isReachable(brickOf(state, repository.brick));
  const runsAt = isDown ? { ...repository, brick: reach.brick } : repository;
  if (isRunning && workKeyOf(reach) !== workKeyOf(runsAt)) {
    const advice = `wait, or end it with \`endisk backup cancel --to ${name}\``;
    return refused("not_now", `a backup to ${address} is running; ${advice}`);
  }
  const damagedCount = Math.max(repository.damagedCount, found?.goneCount ?? 0);
  const { alteration: _ofOldStore, ...moved } = repository;
  const kept = placeKey(reach) === placeKey(repository) ? repository : moved;
  return done(withRepository(state, { ...kept, ...reach, damagedCount }));
}

function noteRepository(
  state: ClusterState,
  { id, damagedCount, damagedIds, checkedTo, hasForeignClaims }: CommandOf<"noteRepository">,
): Applied {
  const repository = repositoryById(state, id);
  if (repository === undefined) return noRepository(state, id);
  const tendedMs = state.wallTimeMs;
  const read = checkedTo !== undefined && { checkedTo };
  const claims = hasForeignClaims !== undefined && { hasForeignClaims };
  const { damagedIds: _earlier, ...rest } = repository;
  const damage = { damagedCount, ...(damagedIds && { damagedIds }) };
  return done(withRepository(state, { ...rest, tendedMs, ...damage, ...read, ...claims }));
}

function noteAlteration(state: ClusterState, { id, text }: CommandOf<"noteAlteration">): Applied {
  const repository = repositoryById(state, id);
  if (repository === undefined) return noRepository(state, id);
  const { alteration = "", ...rest } = repository;
  if (alteration === text) return refuse(state, "no_change", `repository ${id} has this status`);
  return done(withRepository(state, { ...rest, ...(text !== "" && { alteration: text }) }));
}

function forgetRepository(state: ClusterState, { id }: CommandOf<"forgetRepository">): Applied {
  const repository = repositoryById(state, id);
  if (repository === undefined) return noRepository(state, id);
  const [waiting] = backupsInUse(state, id).values();
  if (waiting !== undefined) {
    const message = `cannot forget repository ${repository.name}: volume ${waiting.name} is being restored from it; wait, or destroy the volume`;
    return refuse(state, "not_now", message);
  }
  const scheduled = state.backupSchedules.filter((schedule) => schedule.repository === id);
  if (scheduled.length > 0) {
    const { name } = repository;
    const volumes = scheduled.flatMap(({ uuids }) => uuids.map((uuid) => nameOf(state, uuid)));
    const advice = `remove the schedule first: \`endisk backup schedule ${volumes.join(" ")} --to ${name} --off\``;
    const message = `cannot forget repository ${name}: volumes are backed up to it on a schedule; ${advice}`;
    return refuse(state, "not_now", message);
  }
  const selecting = selectorSchedulesOf(state).find(({ backup }) => backup?.repository === id);
  if (selecting !== undefined) {
    const message = `cannot forget repository ${repository.name}: ${selectorText(selecting.selector)} are backed up to it on a schedule; remove that first, with \`endisk backup schedule --off\``;
    return refuse(state, "not_now", message);
  }
  const { [repository.name]: _forgotten, ...repositories } = state.repositories;
  const isOther = (record: { readonly repository: string }) => record.repository !== id;
  const runs = Object.entries(state.backupRuns).filter(([, run]) => isOther(run));
  const after = {
    ...state,
    repositories,
    backupRuns: Object.fromEntries(runs),
    backedUp: state.backedUp.filter(isOther),
    ...(state.backupsGivenUp && { backupsGivenUp: state.backupsGivenUp.filter(isOther) }),
  };
  return done(withoutIdleSnapshots(state, after));
}

function setBackupSchedule(state: ClusterState, command: CommandOf<"setBackupSchedule">): Applied {
  const { repository, rule } = command;
  const uuids = [...new Set(command.uuids)].sort();
  const obstacle = obstacleTo(state, repository, uuids);
  if (obstacle !== null) {
    return refuse(state, obstacle.code, `cannot set the backup schedule: ${obstacle.why}`);
  }
  const isOther = (schedule: { readonly repository: string }) => schedule.repository !== repository;
  const ours = state.backupSchedules.filter((schedule) => !isOther(schedule));
  const known = ours.find((schedule) => schedule.uuids.some((uuid) => uuids.includes(uuid)));
  const isSameVolumes = isDeepStrictEqual(known?.uuids, uuids);
  const isSame =
    rule === null
      ? known === undefined
      : isSameVolumes &&
        known?.everyMs === rule.everyMs &&
        isDeepStrictEqual([known.keep, known.calendar], [rule.keep, rule.calendar]);
  if (isSame) {
    const what = rule === null ? "no schedule" : "this schedule already";
    return refuse(state, "no_change", `the volumes have ${what} for this repository`);
  }
  const others = [
    ...state.backupSchedules.filter((schedule) => isOther(schedule)),
    ...withoutVolumes(ours, uuids),
  ];
  if (rule === null) return done({ ...state, backupSchedules: others });
  const begunMs = begunMsWhenSet(state, rule.calendar, isSameVolumes ? known : undefined);
  const grace = graceFrom(state.clusterTimeMs, command.graceMs);
  const schedule = { uuids, repository, ...rule, setMs: state.wallTimeMs, begunMs, ...grace };
  return done({ ...state, backupSchedules: [...others, schedule] });
}

function beginBackup(state: ClusterState, command: CommandOf<"beginBackup">): Applied {
  const { id, repository, snapshot, scheduled } = command;
  const uuids = [...new Set(command.uuids)].sort();
  const refused = (code: CommandFault["code"], why: string) =>
    refuse(state, code, `cannot start a backup: ${why}`);
  const known = state.backupRuns[id];
  if (known !== undefined) {
    const isSame = known.repository === repository && isDeepStrictEqual(known.uuids, uuids);
    return isSame ? done(state) : refused("taken", `${id} is another run`);
  }
  const obstacle = obstacleTo(state, repository, uuids);
  if (obstacle !== null) return refused(obstacle.code, obstacle.why);
  const runs = Object.values(state.backupRuns);
  const twin = runs
    .filter((run) => run.repository === repository)
    .flatMap((run) => run.uuids)
    .find((uuid) => uuids.includes(uuid));
  if (twin !== undefined) {
    const { name } = repositoryById(state, repository)!;
    const volume = volumeByUuid(state, twin)!.name;
    return refused("not_now", `volume ${volume} is being backed up to ${name} already`);
  }
  const isTaken =
    snapshotById(state, snapshot) !== undefined ||
    state.pendingSnapshots[snapshot] !== undefined ||
    backupSnapshotIds(state).has(snapshot);
  if (isTaken) return refused("taken", `${snapshot} is the id of another snapshot or backup`);
  const full = limitReached(state, command);
  if (full !== null) return refused("limit", full);
  const begunMs = state.wallTimeMs;
  const named = { id, repository, snapshot, uuids, scheduled };
  const run: BackupRunRecord = { ...named, begunMs, fault: "", faultSinceMs: 0 };
  if (command.schedule !== undefined) {
    const schedule = selectorScheduleById(state, command.schedule, repository);
    if (schedule === undefined || !uuids.every((uuid) => uuid in schedule.queue)) {
      return refused("stale", "it is no longer queued");
    }
    const backupRuns = { ...state.backupRuns, [id]: { ...run, schedule: schedule.id } };
    return done(withoutQueued({ ...state, backupRuns }, schedule, uuids));
  }
  const backupSchedules = state.backupSchedules.map((schedule) => {
    const isOurs = schedule.repository === repository && scheduled;
    return isOurs && schedule.uuids.some((uuid) => uuids.includes(uuid))
      ? { ...schedule, begunMs }
      : schedule;
  });
  return done({ ...state, backupSchedules, backupRuns: { ...state.backupRuns, [id]: run } });
}

/** A schedule waits for a place among the runs. Only a volume's first backup needs a record. */
function limitReached(state: ClusterState, run: CommandOf<"beginBackup">): string | null {
  const runs = Object.values(state.backupRuns);
  if (run.scheduled && runs.length >= limits.backupRuns.max) {
    return `${runs.length} runs are unfinished, which is the limit; wait for them`;
  }
  const pairsOf = ({ uuids, repository }: Pick<BackupRunRecord, "uuids" | "repository">) =>
    uuids.map((uuid) => uuid + repository);
  const running = [...runs, run].flatMap(pairsOf);
  if (state.backedUp.length + running.length <= limits.backedUp.max) return null;
  const made = state.backedUp.map(({ uuid, repository }) => uuid + repository);
  const pairs = new Set([...made, ...running]);
  if (pairs.size <= limits.backedUp.max) return null;
  return `the limit is ${limits.backedUp.max} pairs of a volume and a repository; forget a repository`;
}

function skipBackup(state: ClusterState, { id, uuid, fault }: CommandOf<"skipBackup">): Applied {
  const { [id]: run, ...others } = state.backupRuns;
  if (!run?.uuids.includes(uuid)) return noRun(state, id);
  const uuids = run.uuids.filter((other) => other !== uuid);
  const rest = { ...run, uuids, fault: "", faultSinceMs: 0 };
  const backupRuns = uuids.length === 0 ? others : { ...state.backupRuns, [id]: rest };
  const backupsGivenUp = givenUpAfter(state, { ...run, uuids: [uuid], fault }, false);
  const noted = withAbandoned(state, run);
  return done(withoutIdleSnapshots(state, { ...noted, backupRuns, backupsGivenUp }));
}

function noteBackupFault(
  state: ClusterState,
  { id, fault }: CommandOf<"noteBackupFault">,
): Applied {
  const run = state.backupRuns[id];
  if (run === undefined) return noRun(state, id);
  if (run.fault === fault) return refuse(state, "no_change", `backup run ${id} has this status`);
  const sinceMs = run.fault === "" ? state.wallTimeMs : run.faultSinceMs;
  const noted = { ...run, fault, faultSinceMs: fault === "" ? 0 : sinceMs };
  return done({ ...state, backupRuns: { ...state.backupRuns, [id]: noted } });
}

function endBackup(state: ClusterState, command: CommandOf<"endBackup">): Applied {
  const { id } = command;
  const { [id]: run, ...backupRuns } = state.backupRuns;
  if (run === undefined) return noRun(state, id, command.isCancelled ? "no_change" : "unknown");
  const { repository, snapshot, uuids } = run;
  const taken = snapshotById(state, snapshot);
  // A volume that was destroyed during the run keeps its backup, but the state does not record it.
  const backups = command.backups.filter(({ uuid }) => uuids.includes(uuid));
  if (backups.length > 0 && taken === undefined) {
    return refuse(state, "not_now", `the snapshot of backup run ${id} was not taken`);
  }
  const isReplaced = new Set(backups.map(({ uuid }) => uuid));
  const others = state.backedUp.filter(
    (backup) => backup.repository !== repository || !isReplaced.has(backup.uuid),
  );
  const newest = [...new Map(backups.map((backup) => [backup.uuid, backup])).values()].map(
    ({ uuid, digest, firstSequence }) => {
      const takenMs = taken!.volumes[uuid]?.takenMs ?? taken!.takenMs;
      const { isNoBase } = run;
      const earlier = newestBackup(state, uuid, repository);
      const fork = firstSequence ? { foundMs: state.wallTimeMs, firstSequence } : earlier?.fork;
      const madeBy = schedulesAfter(state, run, uuid);
      const more = {
        ...(isNoBase && { isNoBase }),
        ...(fork && { fork }),
        ...(madeBy && { madeBy }),
        ...countAfter(earlier, 1),
      };
      return { uuid, repository, snapshot, digest, takenMs, ...more };
    },
  );
  const fault = command.isCancelled === true ? "" : run.fault;
  const backupsGivenUp = givenUpAfter(state, { ...run, fault }, backups.length > 0);
  const backedUp = [...others, ...newest];
  const noted = backups.length === 0 ? withAbandoned(state, run) : state;
  return done(withoutIdleSnapshots(state, { ...noted, backupRuns, backedUp, backupsGivenUp }));
}

/** How many schedules the record of a volume's newest backup remembers. */
const madeByMax = 4;

/** A schedule that is removed and set again expires its old backups, and must warn of that. */
function schedulesAfter(state: ClusterState, run: BackupRunRecord, uuid: string) {
  const known = newestBackup(state, uuid, run.repository)?.madeBy;
  if (!run.scheduled || !hasFeature(state, "keptHistory")) return known;
  const { schedule = "" } = run;
  return [...(known ?? []).filter((other) => other !== schedule), schedule].slice(-madeByMax);
}

/** A later run must not take what this one has stored for the work of a copy of the cluster. */
function withAbandoned(state: ClusterState, run: BackupRunRecord): ClusterState {
  if (!hasFeature(state, "keptHistory") || !snapshotById(state, run.snapshot)) return state;
  const repository = repositoryById(state, run.repository)!;
  const abandoned = [...new Set(repository.abandoned).add(run.snapshot)].slice(-abandonedMax);
  return withRepository(state, { ...repository, abandoned });
}

function noteBackupGone(state: ClusterState, command: CommandOf<"noteBackupGone">): Applied {
  const { repository, uuid, snapshot, older } = command;
  const others = state.backedUp.filter(
    (known) =>
      known.repository !== repository || known.uuid !== uuid || known.snapshot !== snapshot,
  );
  if (others.length === state.backedUp.length) {
    return refuse(state, "no_change", `the backup of snapshot ${snapshot} is not the newest`);
  }
  const gone = newestBackup(state, uuid, repository)!;
  const { fork, madeBy } = gone;
  const lasting = { ...(fork && { fork }), ...(madeBy && { madeBy }), ...countAfter(gone, -1) };
  const backedUp =
    older === null ? others : [...others, { uuid, repository, ...older, ...lasting }];
  return done(withoutIdleSnapshots(state, { ...state, backedUp }));
}

/** Remembers a run that failed without making a backup, until a later run succeeds. */
function givenUpAfter(state: ClusterState, run: BackupRunRecord, isDone: boolean): GivenUpRecord[] {
  const { repository, uuids, fault } = run;
  const known = (state.backupsGivenUp ?? []).filter(({ uuid }) => volumeByUuid(state, uuid));
  if (!isDone && fault === "") return known;
  const isOurs = (record: GivenUpRecord) =>
    record.repository === repository && uuids.includes(record.uuid);
  const sinceMs = known.find(isOurs)?.sinceMs ?? state.wallTimeMs;
  const ours = isDone ? [] : uuids.map((uuid) => ({ uuid, repository, fault, sinceMs }));
  return [...known.filter((record) => !isOurs(record)), ...ours].slice(-limits.backedUp.max);
}

/** Returns why these volumes cannot be backed up to the repository, or null if they can. */
function obstacleTo(
  state: ClusterState,
  id: string,
  uuids: readonly string[],
): { readonly code: CommandFault["code"]; readonly why: string } | null {
  const repository = repositoryById(state, id);
  if (repository === undefined) return { code: "unknown", why: `there is no repository ${id}` };
  for (const uuid of uuids) {
    const volume = volumeByUuid(state, uuid);
    if (volume === undefined) return { code: "unknown", why: `there is no volume ${uuid}` };
    const why = exposureObstacle(state, volume, id);
    if (why !== null) return { code: "bad_value", why };
  }
  return null;
}

function brickFault(state: ClusterState, brick: BrickNumber): string | null {
  if (brick === 0) return null;
  const isThere = brickOf(state, brick) !== undefined && !isRemoved(state, brick);
  return isThere ? null : `there is no brick ${brick}`;
}

function withRepository(state: ClusterState, repository: RepositoryRecord): ClusterState {
  const repositories = { ...state.repositories, [repository.name]: repository };
  return { ...state, repositories };
}

function nameOf(state: ClusterState, uuid: string): string {
  return keptVolume(state, uuid)?.name ?? uuid;
}

function noRepository(state: ClusterState, id: string): Applied {
  return refuse(state, "unknown", `there is no repository ${id}`);
}

function noRun(state: ClusterState, id: string, code: CommandFault["code"] = "unknown"): Applied {
  return refuse(state, code, `there is no backup run ${id}, or it has ended`);
}
