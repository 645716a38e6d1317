import {
  type ClusterState,
  keptVolumes,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import { own } from "../../../brick/cluster/records/accounts.ts";
import { keptCount } from "../../../brick/cluster/records/keep-rule.ts";
import {
  type ProjectRecord,
  quotaOf,
  quotaPercents,
  reachedPercent,
} from "../../../brick/cluster/records/projects.ts";
import { exactSizeText, sizeText } from "../../../brick/metrics/size-text.ts";
import { isInternal } from "../limits/usage.ts";
import { selectedVolumes, selectorSchedulesOf } from "../schedules/coverage.ts";
import { undoPrefix } from "../values.ts";
import { goneVolume } from "../volumes/deletion-commands.ts";

/**
 * Counters that each command keeps up to date drift, and checks in each command get forgotten. So a
 * project's usage is counted from the state, and one rule compares it before and after a command.
 * The rule refuses only what raises a figure, so a project above its quota can still delete.
 */

/** What the exact quotas count. Of a deleted or destroyed volume, only the snapshots count. */
interface ProjectUsage {
  provisionedBytes: number;
  volumes: number;
  snapshots: number;
}

export const noUsage: Readonly<ProjectUsage> = { provisionedBytes: 0, volumes: 0, snapshots: 0 };

/** Each figure is bounded by the project's setting of the same name with "Max". */
const quotas = [
  { figure: "volumes", what: "volumes", text: String },
  { figure: "provisionedBytes", what: "provisioned size", text: exactSizeText },
  { figure: "snapshots", what: "snapshots", text: String },
] as const;

/** The commands that can raise a figure on request. A failover must not depend on a quota. */
const checkedCommands: ReadonlySet<string> = new Set([
  "createVolume",
  "cloneVolume",
  "resizeVolume",
  "rollbackVolume",
  "restoreVolume",
  "moveVolume",
  "followMirror",
  "adoptMirrorVolume",
  "beginSnapshot",
  "lockSnapshot",
  "setSchedule",
  "setSelectorSchedule",
  "labelVolume",
  "renameVolume",
]);

/** The commands among them that are refused while the quota of used space is reached. */
const spaceCommands: ReadonlySet<string> = new Set([
  "createVolume",
  "cloneVolume",
  "moveVolume",
  "beginSnapshot",
]);

/** What END does once a project has reached each of `quotaPercents`. */
export const quotaEffects: Readonly<Record<number, string>> = {
  0: "its hosts can write",
  80: "its hosts are warned, and at 100 % their writes are refused",
  100: "writes, new volumes and named snapshots are refused",
};

export function quotaText(project: ProjectRecord): string {
  const [name, quotaBytes] = [project.name, quotaOf(project)];
  const quota =
    quotaBytes === undefined ? "and has no quota" : `of its quota of ${sizeText(quotaBytes)}`;
  return `project ${name} uses ${sizeText(project.usedBytes ?? 0)} ${quota}`;
}

/** The fields of commands on which their quotas depend. */
interface Checked {
  readonly type: string;
  readonly name?: string | undefined;
  readonly kind?: string | undefined;
  readonly scope?: string | undefined;
  readonly keep?: object | null;
  readonly uuids?: readonly string[] | undefined;
}

/** Returns why the command may not lead from `before` to `after`, or null if it may. */
export function exceededQuota(before: ClusterState, after: ClusterState, command: Checked) {
  const { type, kind = "named", keep, uuids = [] } = command;
  const hasProjects = Object.keys(after.projects).length > 0;
  if (!hasProjects || !checkedCommands.has(type) || kind !== "named") return null;
  // No project's quota keeps an admin from changing a schedule that spans many volumes.
  if (type === "setSelectorSchedule" && command.scope === undefined) return null;
  const usedBefore = usageByProject(before);
  const isUndo = type === "beginSnapshot" && command.name!.startsWith(undoPrefix);
  const needsSpace = spaceCommands.has(type) && !isUndo;
  const owners = new Set(uuids.map((uuid) => volumeByUuid(after, uuid)?.project));
  for (const [name, used] of usageByProject(after)) {
    const [project, old] = [own(after.projects, name)!, usedBefore.get(name) ?? noUsage];
    const isAdded = used.volumes > old.volumes || used.snapshots > old.snapshots;
    if (needsSpace && isAdded && reachedPercent(project) === quotaPercents.full) {
      return `${quotaText(project)}; trim or delete some data, or ask an admin to raise the quota`;
    }
    for (const { figure, what, text } of quotas) {
      const had = old[figure];
      const most = project[`${figure}Max`] ?? Number.POSITIVE_INFINITY;
      // A new schedule takes a snapshot at once, so above the quota it must lower the figure.
      // Nor is an undo free there while snapshots outlive their volumes, or those would pile up.
      const takesOne = owners.has(name) && (keep || (isUndo && keepsSnapshots(after, name)));
      const isDue = figure === "snapshots" && takesOne && used[figure] === had;
      const needed = used[figure] + (isDue && had > most ? 1 : 0);
      if (needed <= Math.max(had, most)) continue;
      return `project ${name} would exceed its quota of ${what}: it has ${text(had)}, this needs ${text(needed - had)} more, and the quota is ${text(most)}; delete some, or ask an admin to raise it`;
    }
  }
  return null;
}

function keepsSnapshots(state: ClusterState, name: string): boolean {
  return keptVolumes(state).some(
    ({ project, uuid }) => project === name && goneVolume(state, uuid),
  );
}

/** The usage of each project that has volumes, by name. */
export function usageByProject(state: ClusterState): Map<string, ProjectUsage> {
  const snapshots = snapshotCounts(state);
  const usage = new Map<string, ProjectUsage>();
  for (const { project, uuid, sizeBytes } of keptVolumes(state)) {
    if (project === undefined) continue;
    const used = usage.get(project) ?? { ...noUsage };
    if (state.deleted[uuid] === undefined && state.destroyed?.[uuid] === undefined) {
      used.volumes += 1;
      used.provisionedBytes += sizeBytes;
    }
    used.snapshots += snapshots.get(uuid) ?? 0;
    usage.set(project, used);
  }
  return usage;
}

/**
 * Counts the snapshots of each volume, by uuid, including those that are being taken. A schedule
 * counts as all that it may keep, so it never fails later. One snapshot that undoes a rollback is
 * free unless it outlives its volume, so a project at its quota can roll back. Those of backups and
 * mirrors are the cluster's, and so are those of a selector schedule that an admin has set.
 */
function snapshotCounts(state: ClusterState): Map<string, number> {
  const { snapshots, pendingSnapshots, schedules, deleted, clusterTimeMs } = state;
  const counts = new Map<string, number>();
  const [prepaid, undone] = [new Map<string, number>(), new Set<string>()];
  for (const { uuids, keep } of schedules) {
    const kept = keptCount(keep);
    const live = uuids.filter((uuid) => deleted[uuid] === undefined);
    for (const uuid of live) for (const table of [counts, prepaid]) table.set(uuid, kept);
  }
  const selecting = selectorSchedulesOf(state).filter(({ backup }) => backup === undefined);
  const free = new Set(selecting.filter((it) => !it.isProjectOwned).map(({ id }) => id));
  for (const { id, selector, keep } of selecting.filter((it) => it.isProjectOwned)) {
    for (const { uuid } of selectedVolumes(state, selector)) {
      prepaid.set(id + uuid, keptCount(keep));
      counts.set(uuid, (counts.get(uuid) ?? 0) + keptCount(keep));
    }
  }
  const pending = Object.values(pendingSnapshots).filter(({ kind }) => kind === "named");
  for (const snapshot of [...snapshots, ...pending]) {
    const { name, volumes } = snapshot;
    const scheduleId = snapshot.schedule?.id ?? "";
    if (isInternal(snapshot)) continue;
    // A schedule cannot expire a locked snapshot, so that one counts besides.
    const expires =
      "scheduled" in snapshot && snapshot.scheduled && snapshot.lockedUntilMs <= clusterTimeMs;
    for (const uuid of Object.keys(volumes)) {
      if (expires && free.has(scheduleId) && volumeByUuid(state, uuid)) continue;
      const series = scheduleId + uuid;
      const left = expires ? (prepaid.get(series) ?? 0) : 0;
      const isFreeUndo = name.startsWith(undoPrefix) && !goneVolume(state, uuid);
      if (left > 0) prepaid.set(series, left - 1);
      else if (isFreeUndo && !undone.has(uuid)) undone.add(uuid);
      else counts.set(uuid, (counts.get(uuid) ?? 0) + 1);
    }
  }
  return counts;
}
