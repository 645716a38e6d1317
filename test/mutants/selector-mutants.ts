import { inFile, type Mutant } from "./mutant.ts";

/** Bugs in schedules by project or label, and in what backups keep of both. */
export const selectorMutants: readonly Mutant[] = [
  ...inFile("control/planning/selector-schedules.test.ts", [
    {
      name: "a selector covers the temporary volumes of transfers",
      file: "control/state/schedules/coverage.ts",
      text: " && !isTransferName(volume.name, volume.uuid)",
      instead: "",
      scenario:
        "each selector covers the later volumes that match, for snapshots and backups alike",
    },
    {
      name: "a selector's slow period starves its last volumes",
      file: "control/state/schedules/selector-commands.ts",
      text: "...queuedVolumes(state, schedule), ",
      instead: "",
      scenario: "a project with more volumes than fit a run takes turns with the others",
    },
    {
      name: "one project takes all runs of a selector",
      file: "control/planning/schedule-planner.ts",
      text: "if (served.has(project)) continue;",
      instead: "",
      scenario: "a project with more volumes than fit a run takes turns with the others",
    },
    {
      name: "policy: a secondary backdates the other volumes of a snapshot",
      file: "control/state/mirrors/mirror-rules.ts",
      text: "Math.max(0, ...times)",
      instead: "Math.min(...times)",
      scenario: "a secondary's stalled resync does not backdate the backups of other volumes",
    },
    {
      name: "a selector expires the snapshots of another project",
      file: "control/state/schedules/expiry.ts",
      text: "isProjectOwned && keptVolume",
      instead: "false && keptVolume",
      scenario: "a project expires no snapshots of a volume that has moved to another",
    },
    {
      name: "a selector waits for ever behind a slow schedule",
      file: "control/planning/schedule-planner.ts",
      text: "a.dueMs - b.dueMs",
      instead: "0",
      scenario: "schedules whose backups outlast their period take turns at a volume",
    },
    {
      name: "one volume stops the backups of a selector",
      file: "control/planning/schedule-planner.ts",
      text: "queueObstacle(state, volume, repository) === null",
      instead: "volume",
      scenario: "a volume that cannot be backed up waits alone, and status names it",
    },
    {
      name: "another schedule expires the snapshots of a selector",
      file: "control/state/schedules/expiry.ts",
      text: "= unselected.filter",
      instead: "= state.snapshots.filter",
      scenario: "a volume that leaves a schedule loses none of its snapshots to another schedule",
    },
    {
      name: "a selector's snapshots keep a destroyed volume for ever",
      file: "control/state/schedules/expiry.ts",
      text: "isDestroyed ? state",
      instead: "false ? state",
      scenario:
        "a selector's snapshots outlive their volume, for their retention only if that is asked",
    },
    {
      name: "a volume that leaves a selector keeps the others' old data",
      file: "control/state/backups/backup-snapshots.ts",
      text: "!idle.has(id + uuid)",
      instead: "true",
      scenario: "a volume that is no longer backed up keeps no old data of the others in its run",
    },
    {
      name: "a project's selector covers the volumes of others",
      file: "control/state/schedules/selector-commands.ts",
      text: "isProjectOwned && selector.project !== project",
      instead: "false",
      scenario: "a project schedules only its own volumes, and changes no schedule of an admin",
    },
    {
      name: "a project removes an admin's selector",
      file: "control/state/schedules/selector-commands.ts",
      text: "known?.isProjectOwned === false",
      instead: "false",
      scenario: "a project schedules only its own volumes, and changes no schedule of an admin",
    },
    {
      name: "a label takes a selector past the quota",
      file: "control/state/projects/project-quotas.ts",
      text: '  "labelVolume",\n',
      instead: "",
      scenario: "a project's own selector counts towards its quota, and that of an admin does not",
    },
    {
      name: "policy: kept snapshots expire",
      file: "control/state/snapshots/snapshot-commands.ts",
      text: "expireScheduled ? {",
      instead: "true ? {",
      scenario:
        "a selector's snapshots outlive their volume, for their retention only if that is asked",
    },
    {
      name: "policy: any old backup counts",
      file: "control/health/backups/backup-status.ts",
      text: " || ageMs(takenMs) > recentMs",
      instead: "",
      scenario: "status reports a volume whose only backup is old, until it has a schedule",
    },
    {
      name: "policy: snapshots expire without a warning",
      file: "control/state/schedules/event-rules-retention.ts",
      text: "snapshotsExpired(after)",
      instead: "snapshotsExpired(before)",
      scenario: "each kind of retention warns when it gets shorter, and only then",
    },
  ]),
  ...inFile("brick/backup/worker/worker-process.slow.test.ts", [
    {
      name: "a selector expires the backups of another schedule",
      file: "brick/backup/retention.ts",
      text: " && record.schedule === schedule",
      instead: "",
      scenario:
        "backups keep project and labels, and displace only those of their schedule and project",
    },
    {
      name: "a selector lets a reused uuid displace another project's backups",
      file: "brick/backup/retention.ts",
      text: ' + (volume.project ?? "")',
      instead: "",
      scenario:
        "backups keep project and labels, and displace only those of their schedule and project",
    },
  ]),
  ...inFile("test/sim/backups/new-volumes.test.ts", [
    {
      name: "a restored volume keeps the labels of its CSI request",
      file: "control/api/backups/backups.ts",
      text: "inheritedLabels(chosen.labels)",
      instead: "chosen.labels",
      scenario: "a later volume is backed up, listed and restored with its project and labels",
    },
    {
      name: "a restored volume goes to a stranger's project of the same name",
      file: "control/api/backups/backups.ts",
      text: 'if (clusterId !== state.clusterId) {\n    return "the backup is from',
      instead: 'if (false) {\n    return "the backup is from',
      scenario: "a restore creates a missing project, and gives no data to one that may be another",
    },
    {
      name: "a selector's queue survives a cancellation",
      file: "control/state/schedules/selector-commands.ts",
      text: "command.uuids ?? Object.keys(schedule.queue)",
      instead: "[]",
      scenario: "cancelling all backups also cancels those that are queued",
    },
  ]),
];
