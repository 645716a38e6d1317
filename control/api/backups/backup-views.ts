import { volumeByUuid, volumeNamed } from "../../../brick/cluster/cluster-state.ts";
import { repositoryById } from "../../../brick/cluster/records/backups.ts";
import { backupStatusesOf, volumesWithoutBackup } from "../../health/backups/backup-status.ts";
import { hiddenRepository } from "../../health/concerns.ts";
import { coveredVolumes } from "../../state/schedules/coverage.ts";
import { schedulesOf } from "../../state/schedules/schedules.ts";
import type { Admin } from "../admin/admin.ts";
import type { BackupSchedule, BackupStatus, MissingBackup } from "../resources/backup-resources.ts";
import { timingView } from "../snapshots/schedule-fields.ts";

/**
 * Whether volumes are backed up, and when next. A project's state has nothing about backups. So
 * these read the whole state, keep the caller's volumes, and hide from a project the names of
 * repositories and the texts of faults. The caller brings the state up to date.
 */

const hiddenFault = "an admin can see why";

export function backupSchedulesFor(admin: Admin): BackupSchedule[] {
  const { project, state: seen } = admin;
  const state = admin.node.control.state();
  return schedulesOf(state).flatMap((schedule) => {
    const { backup, selector, keep } = schedule;
    if (backup === undefined) return [];
    const own = coveredVolumes(state, schedule).filter(({ uuid }) => volumeByUuid(seen, uuid));
    const isForLater = selector && (project === undefined || selector.project === project);
    if (own.length === 0 && !isForLater) return [];
    return {
      ...(selector && { selector }),
      volumes: own.map(({ name }) => name).sort(),
      repository: project ? hiddenRepository : repositoryById(state, backup.repository)!.name,
      everySeconds: backup.everyMs / 1000,
      ...timingView(admin, schedule),
      keep,
    };
  });
}

export async function backupStatusesFor(admin: Admin): Promise<BackupStatus[]> {
  const stats = await admin.stats();
  return shownTo(admin, backupStatusesOf(admin.node.control.state(), stats), ({ fault }) => ({
    repository: hiddenRepository,
    fault: fault && hiddenFault,
  }));
}

export function missingBackupsFor(admin: Admin): MissingBackup[] {
  return shownTo(admin, volumesWithoutBackup(admin.node.control.state()), (missing) => ({
    scheduledTo: missing.scheduledTo.map(() => hiddenRepository),
    waitsFor: missing.waitsFor && hiddenFault,
  }));
}

function shownTo<Row extends { volume: string }>(
  { project, state }: Admin,
  rows: Row[],
  hide: (row: Row) => Partial<Row>,
): Row[] {
  if (project === undefined) return rows;
  const own = rows.filter(({ volume }) => volumeNamed(state, volume));
  return own.map((row) => ({ ...row, ...hide(row) }));
}
