import { isDeepStrictEqual } from "node:util";
import {
  type ArchiveRunRecord,
  type GivenUpRecord,
  type RepositoryRecord,
  repositoryById,
} from "../../brick/cluster/backup-status.ts";
import { archivesInUse } from "../../brick/cluster/backups-in-use.ts";
import {
  brickOf,
  type ClusterState,
  isRemoved,
  keptVolume,
  snapshotById,
  volumeByUuid,
} from "../../brick/cluster/cluster-state.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import {
  archivedMax,
  archiveRunsMax,
  archiveSchedulesMax,
  repositoriesMax,
} from "./backup-schema.ts";
import { runReading, withoutIdleSnapshots } from "./backup-snapshots.ts";
import { type Applied, type CommandFault, done, refuse } from "./command-result.ts";
import type { CommandOf } from "./commands.ts";
import { takePending } from "./pending-keys.ts";
import { withoutVolumes } from "./schedule-commands.ts";

/**
 * Repositories, and the runs that archive volumes to them. `beginArchive` begins a run. Then the
 * leader takes a snapshot, and a brick archives it. `endArchive` ends the run.
 *
 * The record of a run outlives every brick that works on it, so each run ends exactly once.
 */

export function createRepository(
  state: ClusterState,
  command: CommandOf<"createRepository">,
): Applied {
  const { type: _type, ...values } = command;
  const { name, id, brick, address, endpoint, keyDomain } = values;
  const refused = (code: CommandFault["code"], why: string) =>
    refuse(state, code, `cannot add repository ${name}: ${why}`);
  const others = Object.values(state.repositories);
  if (others.some((other) => other.name === name || other.id === id)) {
    return refused("taken", "there is one of that name; choose another");
  }
  const twin = others.find(
    (other) => other.address === address && other.endpoint === endpoint && other.brick === brick,
  );
  if (twin !== undefined) return refused("taken", `${address} is repository ${twin.name} already`);
  if (others.length >= repositoriesMax) {
    return refused("limit", `there are ${repositoriesMax}, which is the most; forget another one`);
  }
  const fault = brickFault(state, brick);
  if (fault !== null) return refused("unknown", fault);
  const taken = takePending(state, id, keyDomain);
  if (taken === null) return refused("stale", `key ${keyDomain} is not meant for it; try again`);
  const keyCheck = taken.pending.check;
  const news = { tendedMs: state.wallTimeMs, damagedCount: 0 };
  return done(withRepository(taken.state, { ...values, keyCheck, ...news }));
}

export function confirmRepository(
  state: ClusterState,
  { id }: CommandOf<"confirmRepository">,
): Applied {
  const repository = repositoryById(state, id);
  if (repository === undefined) return noRepository(state, id);
  if (repository.isConfirmed) {
    const message = `the recovery key of repository ${repository.name} is confirmed already`;
    return refuse(state, "no_change", message);
  }
  return done(withRepository(state, { ...repository, isConfirmed: true }));
}

export function changeRepository(
  state: ClusterState,
  { type: _type, ...reach }: CommandOf<"changeRepository">,
): Applied {
  const repository = repositoryById(state, reach.id);
  if (repository === undefined) return noRepository(state, reach.id);
  const fault = brickFault(state, reach.brick);
  if (fault !== null) {
    return refuse(state, "unknown", `cannot change repository ${repository.name}: ${fault}`);
  }
  return done(withRepository(state, { ...repository, ...reach }));
}

export function noteRepository(
  state: ClusterState,
  { id, damagedCount }: CommandOf<"noteRepository">,
): Applied {
  const repository = repositoryById(state, id);
  if (repository === undefined) return noRepository(state, id);
  const tendedMs = state.wallTimeMs;
  return done(withRepository(state, { ...repository, tendedMs, damagedCount }));
}

export function forgetRepository(
  state: ClusterState,
  { id }: CommandOf<"forgetRepository">,
): Applied {
  const repository = repositoryById(state, id);
  if (repository === undefined) return noRepository(state, id);
  const [waiting] = archivesInUse(state, id).values();
  if (waiting !== undefined) {
    const message = `cannot forget repository ${repository.name}: volume ${waiting.name} is being restored from it; wait, or delete the volume for good`;
    return refuse(state, "not_now", message);
  }
  const scheduled = state.archiveSchedules.filter((schedule) => schedule.repository === id);
  if (scheduled.length > 0) {
    const { name } = repository;
    const volumes = scheduled.flatMap(({ uuids }) => uuids.map((uuid) => nameOf(state, uuid)));
    const advice = `end that first: \`endisk archive schedule ${volumes.join(" ")} --to ${name} --off\``;
    const message = `cannot forget repository ${name}: volumes are archived there by schedule; ${advice}`;
    return refuse(state, "not_now", message);
  }
  const { [repository.name]: _forgotten, ...repositories } = state.repositories;
  const isOther = (record: { readonly repository: string }) => record.repository !== id;
  const runs = Object.entries(state.archiveRuns).filter(([, run]) => isOther(run));
  const after = {
    ...state,
    repositories,
    archiveRuns: Object.fromEntries(runs),
    archived: state.archived.filter(isOther),
  };
  return done(withoutIdleSnapshots(state, after));
}

export function setArchiveSchedule(
  state: ClusterState,
  command: CommandOf<"setArchiveSchedule">,
): Applied {
  const { repository, rule } = command;
  const uuids = [...new Set(command.uuids)].sort();
  const obstacle = obstacleTo(state, repository, uuids);
  if (obstacle !== null) {
    return refuse(state, obstacle.code, `cannot set the schedule for archives: ${obstacle.why}`);
  }
  const isOther = (schedule: { readonly repository: string }) => schedule.repository !== repository;
  const ours = state.archiveSchedules.filter((schedule) => !isOther(schedule));
  const known = ours.find((schedule) => schedule.uuids.some((uuid) => uuids.includes(uuid)));
  const isSameVolumes = isDeepStrictEqual(known?.uuids, uuids);
  const isSame =
    rule === null
      ? known === undefined
      : isSameVolumes &&
        known?.everyMs === rule.everyMs &&
        isDeepStrictEqual(known.keep, rule.keep);
  if (isSame) {
    const what = rule === null ? "no schedule" : "this schedule already";
    return refuse(state, "no_change", `the volumes have ${what} for this repository`);
  }
  const others = [
    ...state.archiveSchedules.filter((schedule) => isOther(schedule)),
    ...withoutVolumes(ours, uuids),
  ];
  if (rule === null) return done({ ...state, archiveSchedules: others });
  if (others.length >= archiveSchedulesMax) {
    const message = `cannot set the schedule for archives: there are ${archiveSchedulesMax}, which is the most; give several volumes one schedule`;
    return refuse(state, "limit", message);
  }
  // The volumes were never archived together, so the first run is due at once.
  const begunMs = isSameVolumes ? known!.begunMs : 0;
  const schedule = { uuids, repository, ...rule, setMs: state.wallTimeMs, begunMs };
  return done({ ...state, archiveSchedules: [...others, schedule] });
}

export function beginArchive(state: ClusterState, command: CommandOf<"beginArchive">): Applied {
  const { id, repository, snapshot, scheduled } = command;
  const uuids = [...new Set(command.uuids)].sort();
  const refused = (code: CommandFault["code"], why: string) =>
    refuse(state, code, `cannot begin an archive: ${why}`);
  const known = state.archiveRuns[id];
  if (known !== undefined) {
    const isSame = known.repository === repository && isDeepStrictEqual(known.uuids, uuids);
    return isSame ? done(state) : refused("taken", `${id} is another run`);
  }
  const obstacle = obstacleTo(state, repository, uuids);
  if (obstacle !== null) return refused(obstacle.code, obstacle.why);
  const runs = Object.values(state.archiveRuns);
  const twin = runs
    .filter((run) => run.repository === repository)
    .flatMap((run) => run.uuids)
    .find((uuid) => uuids.includes(uuid));
  if (twin !== undefined) {
    const { name } = repositoryById(state, repository)!;
    const volume = volumeByUuid(state, twin)!.name;
    return refused("not_now", `volume ${volume} is being archived to ${name} already`);
  }
  const isTaken =
    snapshotById(state, snapshot) !== undefined ||
    state.cuts[snapshot] !== undefined ||
    runReading(state, snapshot) !== undefined;
  if (isTaken) return refused("taken", `there is a snapshot ${snapshot} already`);
  const running = runs.reduce((sum, run) => sum + run.uuids.length, uuids.length);
  if (runs.length >= archiveRunsMax || state.archived.length + running > archivedMax) {
    return refused("limit", "there are too many; wait until others are finished");
  }
  const begunMs = state.wallTimeMs;
  const named = { id, repository, snapshot, uuids, scheduled };
  const run: ArchiveRunRecord = { ...named, begunMs, fault: "", faultSinceMs: 0 };
  const archiveSchedules = state.archiveSchedules.map((schedule) => {
    const isOurs = schedule.repository === repository && scheduled;
    return isOurs && schedule.uuids.some((uuid) => uuids.includes(uuid))
      ? { ...schedule, begunMs }
      : schedule;
  });
  return done({ ...state, archiveSchedules, archiveRuns: { ...state.archiveRuns, [id]: run } });
}

export function noteArchiveFault(
  state: ClusterState,
  { id, fault }: CommandOf<"noteArchiveFault">,
): Applied {
  const run = state.archiveRuns[id];
  if (run === undefined) return noRun(state, id);
  if (run.fault === fault) return refuse(state, "no_change", `archive run ${id} is known to be so`);
  const sinceMs = run.fault === "" ? state.wallTimeMs : run.faultSinceMs;
  const noted = { ...run, fault, faultSinceMs: fault === "" ? 0 : sinceMs };
  return done({ ...state, archiveRuns: { ...state.archiveRuns, [id]: noted } });
}

export function endArchive(state: ClusterState, command: CommandOf<"endArchive">): Applied {
  const { id } = command;
  const { [id]: run, ...archiveRuns } = state.archiveRuns;
  if (run === undefined) return noRun(state, id);
  const { repository, snapshot, uuids } = run;
  const takenMs = snapshotById(state, snapshot)?.takenMs;
  // A volume that was destroyed meanwhile has its archive, but no record any more.
  const archives = command.archives.filter(({ uuid }) => uuids.includes(uuid));
  if (archives.length > 0 && takenMs === undefined) {
    return refuse(state, "not_now", `the snapshot of archive run ${id} was not taken`);
  }
  const isReplaced = new Set(archives.map(({ uuid }) => uuid));
  const others = state.archived.filter(
    (archive) => archive.repository !== repository || !isReplaced.has(archive.uuid),
  );
  const newest = [...new Map(archives.map((archive) => [archive.uuid, archive])).values()].map(
    ({ uuid, score }) => ({ uuid, repository, snapshot, score, takenMs: takenMs! }),
  );
  const archivesGivenUp = givenUpAfter(state, run, archives.length > 0);
  const archived = [...others, ...newest];
  return done(withoutIdleSnapshots(state, { ...state, archiveRuns, archived, archivesGivenUp }));
}

/** A run that ends with a fault and no archive is remembered until a later one succeeds. */
function givenUpAfter(
  state: ClusterState,
  run: ArchiveRunRecord,
  isDone: boolean,
): GivenUpRecord[] {
  const { repository, uuids, fault } = run;
  const known = (state.archivesGivenUp ?? []).filter(
    (one) => volumeByUuid(state, one.uuid) && repositoryById(state, one.repository),
  );
  if (!isDone && fault === "") return known;
  const isOurs = (one: GivenUpRecord) => one.repository === repository && uuids.includes(one.uuid);
  const sinceMs = known.find(isOurs)?.sinceMs ?? state.wallTimeMs;
  const ours = isDone ? [] : uuids.map((uuid) => ({ uuid, repository, fault, sinceMs }));
  return [...known.filter((one) => !isOurs(one)), ...ours].slice(-archivedMax);
}

/** Why these volumes cannot be archived to the repository; null: they can. */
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
    if (volume.keyDomain === undefined || repository.isEncrypted) continue;
    const why = `volume ${volume.name} is encrypted, and repository ${repository.name} is not; choose an encrypted one`;
    return { code: "bad_value", why };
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

function noRun(state: ClusterState, id: string): Applied {
  return refuse(state, "unknown", `there is no archive run ${id}, or it has ended`);
}
