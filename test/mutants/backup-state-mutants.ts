import { inFile, type Mutant } from "./mutant.ts";

/** Each of them lets the cluster lose a backup, or makes one that is not what it should be. */
export const backupStateMutants: readonly Mutant[] = [
  ...inFile("control/state/backups/backup-commands.test.ts", [
    {
      name: "a snapshot can be deleted while it is being backed up",
      file: "control/state/snapshots/snapshot-commands.ts",
      text: "const isRead = runReading(state, id) !== undefined;",
      instead: "const isRead = false;",
      scenario: "a snapshot cannot be deleted during its backup, and is kept afterwards if locked",
    },
    {
      name: "a cancelled backup is reported as failed",
      file: "control/state/backups/backup-commands.ts",
      text: 'command.isCancelled === true ? "" : run.fault;',
      instead: "run.fault;",
      scenario:
        "a stuck backup run counts as failed if it is abandoned, but not if it is cancelled",
    },
    {
      name: "the snapshot that the next backup compares with is deleted",
      file: "brick/cluster/records/backups.ts",
      text: "[...Object.values(backupRuns), ...backedUp]",
      instead: "[...Object.values(backupRuns)]",
      scenario: "a backup's snapshot is kept until each of its volumes has a newer backup",
    },
    {
      name: "an encrypted volume is backed up to a repository that is not encrypted",
      file: "control/state/schedules/coverage.ts",
      text: "if (repository.isEncrypted) return null;",
      instead: "if (repository !== undefined) return null;",
      scenario: "an encrypted volume is backed up to encrypted repositories only",
    },
    {
      name: "bricks destroy the keys of repositories",
      file: "brick/crypt/key-domains.ts",
      text: "live.set(domain, { domain, uuid, check });",
      instead: "",
      scenario: "a repository has its own key, which is retired when the repository is removed",
    },
  ]),
  ...inFile("control/planning/backup-planner.test.ts", [
    {
      name: "a schedule begins a run while its volumes are still being backed up",
      file: "control/planning/schedule-planner.ts",
      text: " && !group.some(({ uuid }) => busy.has(uuid))",
      instead: "",
      scenario: "no run begins while its volumes are being backed up to that repository",
    },
  ]),
  ...inFile("test/sim/backups/backups.test.ts", [
    {
      name: "a backup has what was written after the command was answered",
      file: "control/api/backups/backups.ts",
      text: "  await untilSnapshotTaken(admin, id);\n",
      instead: "",
      scenario: "a backup holds the volume's data as of the time its request was acknowledged",
    },
    {
      name: "a backup is compared with the wrong snapshot",
      file: "control/backup/run-backups.ts",
      text: 'const older = isThere ? last.snapshot : "";',
      instead: 'const older = isThere ? id : "";',
      scenario: "an incremental backup reads only the data written since the previous backup",
    },
  ]),
  ...inFile("control/backup/run-backups.test.ts", [
    {
      name: "a run is begun again while the news of its end is on the way",
      file: "control/backup/run-backups.ts",
      text: "untilMs: Number.POSITIVE_INFINITY }",
      instead: "untilMs: this.#deps.platform.clock.nowMs() + 1 }",
      scenario: "a backup runs once, even if the cluster state is slow to record its completion",
    },
  ]),
  {
    name: "a backup that could not be expired hides one that the store has dropped",
    file: "control/backup/backup-counts.ts",
    text: "!known.expiring?.includes(backup)",
    instead: "true",
    caughtBy: ["control/backup/backup-expiry.test.ts"],
  },
  ...inFile("control/backup/repository-upkeep.test.ts", [
    {
      name: "each daily check reads the same share",
      file: "control/backup/missing-backups.ts",
      text: "checkedTo: (from + share) % 1,",
      instead: "checkedTo: from,",
      scenario: "a repository is pruned and verified daily, with a retry an hour after a failure",
    },
  ]),
  ...inFile("brick/backup/worker/local-worker.test.ts", [
    {
      name: "a check draws its share at random",
      file: "brick/backup/worker/local-worker.ts",
      text: "const turn = 1 - from;",
      instead: "const turn = random(1)[0]! / 256;",
      scenario: "checks of consecutive shares read all data, and each block once",
    },
  ]),
  ...inFile("test/sim/backups/backups.test.ts", [
    {
      name: "a backup builds on its base after an accepted loss",
      file: "control/state/bricks/brick-commands.ts",
      text: "command.acceptLoss ? withoutBackupBases(checked)",
      instead: "false ? withoutBackupBases(checked)",
      scenario: "after an accepted loss, one backup reads everything, also if a run was under way",
    },
  ]),
];
