import { backupIdStart } from "../../../brick/backup/backup-record.ts";
import {
  type ClusterState,
  snapshotById,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import {
  type BackedUpRecord,
  type RepositoryRecord,
  repositoryById,
} from "../../../brick/cluster/records/backups.ts";
import { matchesSelector, selectorText } from "../../../brick/cluster/records/selectors.ts";
import { sizeObstacle } from "../../planning/schedule-planner.ts";
import { counted, isAre, listText } from "../../state/counted-text.ts";
import {
  coveredVolumes,
  exposureObstacle,
  missingSchedules,
  selectedVolumes,
  selectorSchedulesOf,
} from "../../state/schedules/coverage.ts";
import { schedulesOf, timingText } from "../../state/schedules/schedules.ts";
import { volumesText } from "../../state/snapshots/event-rules-snapshots.ts";
import { backupKey, type Concerns, ofBackups, ofRepository, ofVolumes } from "../concerns.ts";
import { causesOf, type Finding, type HealthInput } from "../health-input.ts";
import { rangesText } from "../volumes/loss-problems.ts";
import {
  type OldBackup,
  obstacleOf,
  oldBackups,
  recentBackupDays,
  unsavedVolumes,
} from "./backup-status.ts";

/** A repository is checked daily, and a check that fails is repeated every hour. */
const uncheckedMsMax = 48 * 3_600_000;
/** A fork is reported for this long after a backup has last found one. */
const forkReportedMs = 7 * 24 * 3_600_000;

/** Reports stalled, failed, overdue and damaged backups, and unconfirmed recovery keys. */
export function backupProblems(facts: HealthInput): Finding[] {
  const old = oldBackups(facts.state, facts.wallMs).map(oldBackup);
  // Stalled backup runs are listed first, because they are the cause of overdue backups.
  return [
    ...storeTroubles(facts),
    ...stuckRuns(facts),
    ...stuckRestores(facts),
    ...damagedRestores(facts),
    ...givenUp(facts),
    ...forks(facts),
    ...skippedVolumes(facts),
    ...oversizedVolumes(facts),
    ...unscheduledVolumes(facts),
    ...old,
    ...forgottenVolumes(facts),
    ...damagedBackups(facts),
    ...uncheckedRepositories(facts),
    ...unconfirmedKeys(facts),
  ];
}

function storeTroubles({ state, stats }: HealthInput): Finding[] {
  const recorded = Object.values(state.repositories).flatMap(({ id, alteration }) =>
    alteration === undefined ? [] : { repository: id, kind: "damage", text: alteration },
  );
  const reported = [...stats.values()]
    .flatMap((report) => report.storeTroubles)
    .filter(
      ({ repository, kind }) => kind === "hang" || !repositoryById(state, repository)?.alteration,
    );
  return [...recorded, ...reported].flatMap(({ repository: id, kind, text }): Finding | [] => {
    const name = repositoryById(state, id)?.name;
    if (name === undefined) return [];
    const subject = `repository ${name}`;
    const common = {
      subject,
      what: `${subject}: ${text}`,
      sinceMs: 0,
      concerns: ofRepository(name),
    };
    if (kind === "hang") {
      const doing = "other repositories are not affected; its backups resume once it answers";
      const advice = `check its mount or its network; \`endisk repository test ${name}\` tries it again`;
      return { ...common, code: "repository_hanging", doing, advice, isCause: [subject] };
    }
    const doing = "END treats what is not authentic as missing, and never restores it";
    const advice = `find out who can write there; \`endisk repository verify ${name}\` names damaged backups, and ends this warning if all is sound`;
    return { ...common, code: "repository_altered", doing, advice };
  });
}

function stuckRuns({ state }: HealthInput): Finding[] {
  return Object.values(state.backupRuns).flatMap((run) => {
    const obstacle = obstacleOf(state, run);
    if (obstacle === null) return [];
    const { name, brick } = repositoryById(state, run.repository)!;
    const what = `${volumesText(state, run.uuids)} cannot be backed up to ${name}: ${obstacle.why}`;
    // A run that failed before it took its snapshot has not contacted the repository yet.
    const lacksSnapshot = obstacle.why === run.fault && !snapshotById(state, run.snapshot);
    // A store that is full, or denies only some calls, may still pass `repository test`.
    const advice = lacksSnapshot
      ? "the repository is not the cause: fix the other problems first, and check that the bricks' processors and disks are not overloaded"
      : /\bfull\b|quota/.test(obstacle.why)
        ? `add space; or \`endisk backup cancel --to ${name}\`, delete backups, and \`endisk repository prune ${name} --now\``
        : `fix the error; \`endisk repository test ${name}\` shows whether the store can be reached`;
    return [
      {
        code: "backup_stuck",
        concerns: { ...ofBackups(run.uuids, name), repositories: [name] },
        subject: `repository ${name}`,
        what,
        sinceMs: obstacle.sinceMs,
        doing: "it is retried automatically, and resumes where it stopped",
        advice,
        isCause: [`repository ${name}`],
        because: lacksSnapshot ? ["starvation"] : causesOf([brick]),
      },
    ];
  });
}

function stuckRestores({ state }: HealthInput): Finding[] {
  return Object.values(state.volumes).flatMap(({ name, uuid, restore }): Finding | [] => {
    if (restore === undefined || restore.fault === "") return [];
    const repository = repositoryById(state, restore.repository);
    return {
      code: "restore_stuck",
      concerns: { volumes: [uuid] },
      subject: `volume ${name}`,
      what: `the restore of volume ${name} is stuck: ${restore.fault}`,
      sinceMs: 0,
      doing: "it is retried automatically; hosts wait when they read data that are not there yet",
      advice: `fix the error; \`endisk repository test ${repository?.name}\` shows whether the store can be reached`,
      because: causesOf([repository?.brick ?? 0]),
    };
  });
}

function damagedRestores({ state }: HealthInput): Finding[] {
  return Object.values(state.volumes).flatMap(({ name, uuid, restore }): Finding | [] => {
    if (restore?.damage === undefined || restore.isLossAccepted) return [];
    return {
      code: "restore_damaged",
      concerns: { volumes: [uuid] },
      subject: `volume ${name}`,
      what: `volume ${name} cannot be restored completely: its backup is damaged or gone within ${rangesText(restore.damage.ranges, 0)}`,
      sinceMs: 0,
      doing: "END restores all the rest, and retries these bytes; hosts wait when they read them",
      advice: `put the repository's files back, or restore another backup; or \`endisk backup accept-loss ${name}\` ends the restore, and reads of the damaged bytes then fail`,
    };
  });
}

function givenUp({ state }: HealthInput): Finding[] {
  return (state.backupsGivenUp ?? []).flatMap(({ uuid, repository: id, fault, sinceMs }) => {
    const [volume, repository] = [volumeByUuid(state, uuid), repositoryById(state, id)];
    if (volume === undefined || repository === undefined) return [];
    return {
      code: "backup_failed",
      concerns: ofBackups([uuid], repository.name),
      subject: `volume ${volume.name}`,
      what: `the last backup of volume ${volume.name} to ${repository.name} failed: ${fault}`,
      sinceMs,
      doing: "older backups are not affected, and a schedule keeps trying",
      advice: `fix the error, then \`endisk backup create ${volume.name} --to ${repository.name}\``,
      isCause: [`backup of ${uuid} to ${id}`],
      because: [`loss in ${uuid}`],
    };
  });
}

function forks({ state, wallMs }: HealthInput): Finding[] {
  const forked = state.backedUp.filter(
    ({ fork }) => fork !== undefined && Math.abs(wallMs - fork.foundMs) < forkReportedMs,
  );
  return [...Map.groupBy(forked, ({ repository }) => repository)].map(([id, backups]) => {
    const [{ name }, uuids] = [repositoryById(state, id)!, backups.map(({ uuid }) => uuid)];
    return {
      code: "backups_forked",
      concerns: ofBackups(uuids, name),
      subject: `repository ${name}`,
      what: `repository ${name} has backups of ${volumesText(state, uuids)} under this cluster's id that this cluster does not know`,
      sinceMs: Math.min(...backups.map(({ fork }) => fork!.foundMs)),
      doing: "backups go on in a new series, and none from before it expires",
      advice:
        "if a copy of this cluster runs, remove its backup schedules; after a forced quorum, or if the repository was added again, this is expected; `endisk backup delete` deletes the backups that you do not need",
    };
  });
}

/** One finding for all, because tenants can invent any number of labels. */
function unscheduledVolumes({ state }: HealthInput): Finding[] {
  const all = selectedVolumes(state, {}).flatMap((volume) =>
    missingSchedules(state, volume, volume.keyDomain !== undefined).map((it) => ({
      ...it,
      volume,
    })),
  );
  const [first, ...others] = Map.groupBy(all, ({ what }) => what).values();
  if (first === undefined) return [];
  const { what, advice } = first[0]!;
  const uuids = first.map(({ volume }) => volume.uuid);
  const more = others.length > 0 ? ` (and ${counted(others.length, "more label")})` : "";
  return [
    {
      code: "schedule_missing",
      concerns: ofVolumes(all.map(({ volume }) => volume)),
      subject: "cluster",
      what: `${what} of ${volumesText(state, uuids)}${more}`,
      sinceMs: 0,
      doing: "new volumes with that label are refused",
      advice: `${advice}, or remove the label`,
    },
  ];
}

function skippedVolumes({ state }: HealthInput): Finding[] {
  return selectorSchedulesOf(state).flatMap(({ backup, selector }): Finding | [] => {
    if (backup === undefined) return [];
    const { id, name } = repositoryById(state, backup.repository)!;
    const uuids = selectedVolumes(state, selector)
      .filter((volume) => exposureObstacle(state, volume, id) !== null)
      .map(({ uuid }) => uuid);
    if (uuids.length === 0) return [];
    return {
      code: "backup_skipped",
      concerns: { ...ofBackups(uuids, name), repositories: [name] },
      subject: `repository ${name}`,
      what: `the schedule of ${selectorText(selector)} skips the encrypted ${volumesText(state, uuids)}, because repository ${name} is not encrypted`,
      sinceMs: 0,
      doing: "its other volumes are backed up",
      advice: "use an encrypted repository, or leave these volumes out with --except-label",
      isCause: uuids.map((uuid) => `backup of ${uuid} to ${id}`),
    };
  });
}

/** Requests are refused earlier, but a selector also covers a new volume, or a relabelled one. */
function oversizedVolumes({ state }: HealthInput): Finding[] {
  return schedulesOf(state).flatMap((schedule): Finding | [] => {
    if (schedule.backup === undefined || !schedule.selector) return [];
    const volumes = coveredVolumes(state, schedule).filter(sizeObstacle);
    if (volumes.length === 0) return [];
    const { id, name } = repositoryById(state, schedule.backup.repository)!;
    const uuids = volumes.map(({ uuid }) => uuid);
    return {
      code: "backup_skipped",
      concerns: { ...ofBackups(uuids, name), repositories: [name] },
      subject: `repository ${name}`,
      what: `the schedule of ${selectorText(schedule.selector)} skips ${counted(uuids.length, "volume")}; ${sizeObstacle(volumes[0]!)}`,
      sinceMs: 0,
      doing: "its other volumes are backed up",
      advice: "use several smaller volumes, or leave these out with --except-label",
      isCause: uuids.map((uuid) => `backup of ${uuid} to ${id}`),
    };
  });
}

/** A volume that a schedule excepts gets no note. Without any schedule, only old backups do. */
function forgottenVolumes({ state }: HealthInput): Finding[] {
  const selectors = selectorSchedulesOf(state)
    .filter(({ backup }) => backup !== undefined)
    .map(({ selector: { project, label } }) => ({ project, label }));
  const isAnyScheduled = selectors.length + state.backupSchedules.length > 0;
  if (!isAnyScheduled && state.backedUp.length === 0) return [];
  const volumes = unsavedVolumes(state)
    .filter(
      ({ schedules, takenMs }) =>
        takenMs !== undefined || (isAnyScheduled && schedules.length === 0),
    )
    .filter(({ volume }) => !selectors.some((selector) => matchesSelector(volume, selector)))
    .map(({ volume }) => volume);
  if (volumes.length === 0) return [];
  const names = volumes.map(({ name }) => name).sort();
  return [
    {
      code: "backup_missing",
      concerns: ofVolumes(volumes),
      subject: "cluster",
      what: `there is no backup schedule, and no backup of the last ${recentBackupDays} days, for ${counted(names.length, "volume")}: ${listText(names)}`,
      sinceMs: 0,
      doing: "only the scheduled volumes are backed up",
      advice: "`endisk backup status --missing` lists them; a schedule with --all covers them",
    },
  ];
}

function oldBackup({ volume, repository, schedule, sinceMs, isFirst }: OldBackup): Finding {
  const none = isFirst ? "no backup" : "no new backup";
  return {
    code: "backup_old",
    concerns: ofBackups([volume.uuid], repository.name),
    subject: `volume ${volume.name}`,
    what: `volume ${volume.name} has ${none} in ${repository.name}, though one is due ${timingText(schedule)}`,
    sinceMs,
    doing: "the next backup has everything that was written meanwhile",
    advice: "`endisk backup status` shows its progress; if it is only slow, back up less often",
    because: [`repository ${repository.name}`, `backup of ${volume.uuid} to ${repository.id}`],
  };
}

function damagedBackups({ state }: HealthInput): Finding[] {
  return Object.values(state.repositories)
    .filter(({ damagedCount }) => damagedCount > 0)
    .map(({ name, damagedCount, tendedMs }) => ({
      code: "backups_damaged",
      concerns: ofDamaged(state, state.repositories[name]!),
      subject: `repository ${name}`,
      what: `${counted(damagedCount, "backup")} in repository ${name} cannot be read completely, or ${isAre(damagedCount)} gone`,
      sinceMs: tendedMs,
      doing: "the other backups are not affected",
      advice: `\`endisk repository verify ${name}\` names them; back up again what you need`,
    }));
}

/** The damaged backups, and each volume whose newest backup is among them. */
function ofDamaged(state: ClusterState, repository: RepositoryRecord): Concerns {
  const { id, name, damagedCount, damagedIds } = repository;
  if (damagedIds?.length !== damagedCount) return ofRepository(name);
  const backups = new Set(damagedIds.map((start) => backupKey(name, start)));
  const uuids = state.backedUp
    .filter((newest) => newest.repository === id && backups.has(backupKey(name, idStartOf(newest))))
    .map(({ uuid }) => uuid);
  return { repositories: [name], backups: [...backups], ...ofBackups(uuids, name) };
}

/** A cache, because each id takes a hash, and a repository may serve thousands of volumes. */
const idStarts = new WeakMap<BackedUpRecord, string>();

function idStartOf(newest: BackedUpRecord): string {
  if (!idStarts.has(newest)) idStarts.set(newest, backupIdStart(newest.snapshot, newest.uuid));
  return idStarts.get(newest)!;
}

/** A store that has lost everything fails its checks, which then find no damaged backup. */
function uncheckedRepositories({ state, wallMs }: HealthInput): Finding[] {
  return Object.values(state.repositories)
    .filter(({ tendedMs }) => Math.abs(wallMs - tendedMs) >= uncheckedMsMax)
    .map(({ name, tendedMs }) => ({
      code: "repository_unchecked",
      concerns: ofRepository(name),
      subject: `repository ${name}`,
      what: `repository ${name} has missed its daily check, so its backups may be gone`,
      sinceMs: Math.min(tendedMs, wallMs),
      doing: "the check is retried every hour",
      advice: `\`endisk repository verify ${name} --read 1%\` checks it now, or shows why it cannot`,
      because: [`repository ${name}`],
    }));
}

function unconfirmedKeys({ state }: HealthInput): Finding[] {
  return Object.values(state.repositories)
    .filter(({ isConfirmed }) => !isConfirmed)
    .map(({ name }) => ({
      code: "recovery_key_unconfirmed",
      concerns: { repositories: [name] },
      subject: `repository ${name}`,
      what: `nobody has confirmed that the recovery key of repository ${name} is saved`,
      sinceMs: 0,
      doing:
        "backups continue, but if the cluster is lost, END cannot restore them without that key",
      advice: `type the key from its recovery file into \`endisk repository confirm ${name}\``,
    }));
}
