import {
  type ClusterState,
  type VolumeRecord,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import { repositoryById } from "../../../brick/cluster/records/backups.ts";
import {
  matchesSelector,
  type SelectorSchedule,
  scheduleKeys,
  type VolumeSelector,
} from "../../../brick/cluster/records/selectors.ts";
import { isTransferName } from "../../../brick/cluster/transfer-names.ts";
import { printable } from "../../../brick/printable.ts";
import { type Schedule, schedulesOf } from "./schedules.ts";

/** Which schedules cover which volumes. See brick/cluster/records/selectors.ts. */

/** The schedules that protect a volume, whether they name it or select it. */
export function schedulesCovering(state: ClusterState, volume: VolumeRecord) {
  const covering = schedulesOf(state).filter((schedule) => covers(schedule, volume));
  const backups = covering.flatMap(({ backup, selector }) =>
    backup && (!selector || exposureObstacle(state, volume, backup.repository) === null)
      ? backup
      : [],
  );
  return { snapshots: covering.filter(({ backup }) => !backup), backups };
}

function covers(schedule: Schedule, volume: VolumeRecord): boolean {
  return schedule.selector
    ? selects(schedule.selector, volume)
    : schedule.uuids.includes(volume.uuid);
}

/** The volumes in use that the schedule names or selects. */
export function coveredVolumes(state: ClusterState, schedule: Schedule): VolumeRecord[] {
  if (schedule.selector) return selectedVolumes(state, schedule.selector);
  return schedule.uuids.flatMap((uuid) => volumeByUuid(state, uuid) ?? []);
}

/** What the volume's labels demand and no schedule provides. The texts name no repository. */
export function missingSchedules(
  state: ClusterState,
  volume: Parameters<typeof matchesSelector>[0],
  isEncrypted: boolean,
) {
  return Object.entries(scheduleKeys).flatMap(([kind, key]) => {
    if (volume.labels?.[key] === undefined) return [];
    const [label, isBackup] = [`${key}=${volume.labels[key]}`, kind === "backups"];
    const isMet = selectorSchedulesOf(state)
      .filter(({ selector }) => selector.label === label && matchesSelector(volume, selector))
      .filter(({ backup }) => (backup !== undefined) === isBackup)
      .some(
        ({ backup }) =>
          !backup || !isEncrypted || repositoryById(state, backup.repository)!.isEncrypted,
      );
    if (isMet) return [];
    // A tenant chooses the label, and an admin may paste the advice into a shell.
    const safe = /^[\w./=-]+$/.test(label) ? label : "LABEL";
    const place = isBackup && isEncrypted ? " to an encrypted repository" : "";
    return {
      what: `no schedule of ${kind}${place} selects the label ${printable(label)}`,
      advice: `add one with \`endisk ${isBackup ? "backup" : "snapshot"} schedule --label ${safe} --keep RULE\``,
    };
  });
}

export function selectorSchedulesOf({ selectorSchedules = [] }: ClusterState) {
  return selectorSchedules;
}

/** Finds a schedule of backups to the repository with this id, or without one of snapshots. */
export function selectorScheduleById(state: ClusterState, id: string, repository?: string) {
  return selectorSchedulesOf(state).find(
    (schedule) => schedule.id === id && schedule.backup?.repository === repository,
  );
}

/** The temporary volume of an import or export matches no selector. */
export function selects(selector: VolumeSelector, volume: VolumeRecord): boolean {
  return matchesSelector(volume, selector) && !isTransferName(volume.name, volume.uuid);
}

/** Cached for each immutable table of volumes, because each project can have several schedules. */
const byProject = new WeakMap<ClusterState["volumes"], Map<string | undefined, VolumeRecord[]>>();

/** The volumes in use that the selector matches. */
export function selectedVolumes({ volumes }: ClusterState, selector: VolumeSelector) {
  if (!byProject.has(volumes)) {
    const all = Object.values(volumes);
    byProject.set(volumes, Map.groupBy(all, ({ project }) => project).set(undefined, all));
  }
  const candidates = byProject.get(volumes)!.get(selector.project) ?? [];
  return candidates.filter((volume) => selects(selector, volume));
}

/** The volumes that are due and still match, longest waiting first. */
export function queuedVolumes(state: ClusterState, { queue, selector }: SelectorSchedule) {
  return Object.keys(queue)
    .flatMap((uuid) => volumeByUuid(state, uuid) ?? [])
    .filter((volume) => selects(selector, volume));
}

/** Takes the volumes out of the schedule's queue. An absent schedule changes nothing. */
export function withoutQueued(
  state: ClusterState,
  schedule: SelectorSchedule | undefined,
  uuids: readonly string[],
): ClusterState {
  if (schedule === undefined || !uuids.some((uuid) => uuid in schedule.queue)) return state;
  const queue = { ...schedule.queue };
  for (const uuid of uuids) delete queue[uuid];
  const all = selectorSchedulesOf(state);
  return { ...state, selectorSchedules: all.with(all.indexOf(schedule), { ...schedule, queue }) };
}

/** Returns why a backup to the repository with this id would expose the volume's data, or null. */
export function exposureObstacle(state: ClusterState, volume: VolumeRecord, id: string) {
  if (volume.keyDomain === undefined) return null;
  const repository = repositoryById(state, id)!;
  if (repository.isEncrypted) return null;
  return `volume ${volume.name} is encrypted, and repository ${repository.name} is not; choose an encrypted one`;
}
