import { z } from "zod";
import { holdersOf } from "../../../brick/cluster/holders.ts";
import { initiatorNameOf } from "../../../brick/logical-unit/iscsi-name.ts";
import { volumeName } from "../../state/values.ts";
import type { Admin } from "../admin/admin.ts";
import { route } from "../admin/route.ts";
import { backupSchedulesFor, backupStatusesFor } from "../backups/backup-views.ts";
import { backupSchedule, backupStatus } from "../resources/backup-resources.ts";
import { volume } from "../resources/cluster-resources.ts";
import { about, count, time, timeOf } from "../resources/fields.ts";
import { journal, schedule } from "../resources/snapshot-resources.ts";
import { journalViews, scheduleViews } from "../snapshots/snapshots.ts";

/** One call tells all about a volume. Drivers call it often, so its lists are short. */

const newestSnapshotsMax = 5;

const details = z.object({
  away: about(
    z.array(z.object({ host: z.string(), since: time })),
    "hosts that have lost their connection, and may return with unwritten data",
  ),
  snapshotCount: count,
  newestSnapshots: about(
    z.array(z.object({ id: z.string(), name: z.string(), takenAt: time })),
    `up to ${newestSnapshotsMax}, newest first`,
  ),
  schedules: about(z.array(schedule), "of snapshots; one with a selector lists only this volume"),
  journal: journal.optional(),
  backupSchedules: z.array(backupSchedule),
  backups: about(z.array(backupStatus), "its last backup in each repository"),
});

const volumeWithDetails = volume
  .extend({ details: about(details.optional(), "a brick of 1.0.0-rc.1 leaves them out") })
  .meta({ id: "VolumeWithDetails" });
export type VolumeWithDetails = z.infer<typeof volumeWithDetails>;

export const volumeDetailRoutes = {
  "GET /v1/volumes/{name}": route({
    summary: "Show a volume, with its sessions, snapshots, schedules and backups",
    role: "viewer",
    forProjects: true,
    commands: ["volume show"],
    input: z.object({ name: volumeName }),
    reply: volumeWithDetails,
    act: (admin, { name }) => showWithDetails(admin, name),
  }),
};

async function showWithDetails(admin: Admin, given: string): Promise<VolumeWithDetails> {
  const { uuid, name } = await admin.freshVolume(given);
  const { state } = admin;
  const { backedUp, backupRuns } = admin.node.control.state();
  const backupSchedules = backupSchedulesFor(admin).filter((it) => it.volumes.includes(name));
  const hasBackups =
    backupSchedules.length > 0 ||
    backedUp.some((backup) => backup.uuid === uuid) ||
    Object.values(backupRuns).some(({ uuids }) => uuids.includes(uuid));
  // Three of these ask all bricks, so a frozen one costs one timeout for all.
  const [shown, schedules, journals, statuses] = await Promise.all([
    admin.showVolume(uuid),
    scheduleViews(admin, [uuid]),
    uuid in state.journals ? journalViews(admin, [uuid]) : [],
    hasBackups ? backupStatusesFor(admin) : [],
  ]);
  const narrowed = <Row extends { selector?: unknown }>(row: Row) =>
    row.selector === undefined ? row : { ...row, volumes: [name] };
  const snapshots = state.snapshots
    .filter(({ volumes }) => uuid in volumes)
    .sort((a, b) => b.takenMs - a.takenMs);
  const away = holdersOf(state, uuid).flatMap(({ port, awaySinceMs }) =>
    awaySinceMs === undefined ? [] : { host: initiatorNameOf(port), since: timeOf(awaySinceMs) },
  );
  return {
    ...shown,
    details: {
      away,
      snapshotCount: snapshots.length,
      newestSnapshots: snapshots
        .slice(0, newestSnapshotsMax)
        .map(({ id, name, takenMs }) => ({ id, name, takenAt: timeOf(takenMs) })),
      schedules: schedules.map(narrowed),
      journal: journals[0],
      backupSchedules: backupSchedules.map(narrowed),
      backups: statuses.filter((status) => status.volume === name),
    },
  };
}
