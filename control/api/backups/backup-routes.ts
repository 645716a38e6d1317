import { z } from "zod";
import { matchesSelector } from "../../../brick/cluster/records/selectors.ts";
import { backupEveryMs, repositoryName } from "../../state/backups/backup-schema.ts";
import { keepRule } from "../../state/snapshots/snapshot-schema.ts";
import {
  backupDigits,
  backupOrVolume,
  projectName,
  recoveryKey,
  volumeName,
} from "../../state/values.ts";
import { newestFirst, pageInput, pageOf } from "../admin/lists.ts";
import { Refusal } from "../admin/refusal.ts";
import { route } from "../admin/route.ts";
import { jobIdField, startJob } from "../admin/start-job.ts";
import { byName } from "../admin/views.ts";
import { timeField } from "../read-time.ts";
import {
  backup,
  backupSchedule,
  backupStatus,
  backupView,
  missingBackup,
  repository,
  storeCheck,
} from "../resources/backup-resources.ts";
import { job, volume } from "../resources/cluster-resources.ts";
import { about, knownTime, listOf, time } from "../resources/fields.ts";
import { calendarInput } from "../snapshots/schedule-fields.ts";
import { selectorField } from "../snapshots/selectors.ts";
import { idField, volumesField } from "../snapshots/snapshot-routes.ts";
import { storedBytesOf } from "../space/repository-space.ts";
import { labelFilter, labelsField } from "../volumes/label-fields.ts";
import { limitsField, protectionInput, uuidField } from "../volumes/volume-routes.ts";
import { scheduleBackups } from "./backup-scheduling.ts";
import { backupSchedulesFor, backupStatusesFor, missingBackupsFor } from "./backup-views.ts";
import {
  cancelBackups,
  deleteBackup,
  isOfDestroyed,
  listBackups,
  lockBackup,
  restoreBackup,
  showBackup,
  startBackup,
} from "./backups.ts";
import {
  confirmRepository,
  createRepository,
  freshRepository,
  newRepository,
  repositoryView,
  unconfirmedRecoveryFile,
  work,
} from "./repositories.ts";
import { testRepository } from "./repository-test.ts";
import { unrestoredBackupMs } from "./unrestored-claims.ts";

/** The most damaged backups that a verify job lists. Its result must fit in the brick's report. */
const damagedShownMax = 100;
/** Two names of Kubernetes, and a slash. */
const claimCharactersMax = 2 * 253 + 1;

const named = z.object({ name: repositoryName });
const chosen = z.object({
  backup: about(
    backupDigits,
    "its id or its digest; the first digits are enough if they match no other backup",
  ),
  repository: repositoryName,
});

export const repositoryRoutes = {
  "GET /v1/repositories": route({
    summary: "List the repositories, which keep backups outside the cluster",
    role: "viewer",
    commands: ["repository list"],
    input: z.object({
      sizes: about(z.boolean().default(false), "add `storedBytes`, for which the stores are asked"),
    }),
    reply: listOf(repository),
    act: async (admin, { sizes }) => {
      const { repositories } = await admin.fresh();
      const viewOf = async (record: (typeof repositories)[string]) => ({
        ...repositoryView(record),
        ...(sizes && { storedBytes: await storedBytesOf(admin, record) }),
      });
      return { items: await Promise.all(Object.values(repositories).sort(byName).map(viewOf)) };
    },
  }),
  "POST /v1/repositories": route({
    summary: "Add a repository; only this reply has its recovery file",
    role: "admin",
    commands: ["repository create"],
    input: newRepository,
    reply: z.object({
      repository,
      recoveryFile: about(z.string(), "all that is needed to get the data back"),
    }),
    act: createRepository,
  }),
  "GET /v1/repositories/{name}/recovery-file": route({
    summary: "Show the recovery file of a repository again, until its key is confirmed",
    role: "admin",
    input: named,
    reply: z.object({ repository, recoveryFile: z.string() }),
    act: (admin, { name }) => unconfirmedRecoveryFile(admin, name),
  }),
  "POST /v1/repositories/{name}/confirm": route({
    summary: "Confirm that the recovery key has been saved",
    role: "admin",
    commands: ["repository confirm"],
    input: named.extend({ key: recoveryKey }),
    reply: repository,
    act: (admin, { name, key }) => confirmRepository(admin, name, key),
  }),
  "POST /v1/repositories/{name}/test": route({
    summary: "Test how the store of a repository behaves, from each brick that may serve it",
    role: "operator",
    commands: ["repository test"],
    input: named,
    reply: listOf(storeCheck),
    act: async (admin, { name }) => ({
      items: await testRepository(admin, await freshRepository(admin, name)),
    }),
  }),
  "POST /v1/repositories/{name}/forget": route({
    summary: "Make the cluster forget a repository; everything in it stays",
    role: "admin",
    commands: ["repository forget"],
    input: named,
    reply: repository,
    act: async (admin, { name }) => {
      const found = await freshRepository(admin, name);
      await admin.submit({ type: "forgetRepository", id: found.id });
      return repositoryView(found);
    },
  }),
  "POST /v1/repositories/{name}/prune": route({
    summary: "Start a job that frees the space which no backup uses any more",
    role: "operator",
    commands: ["repository prune"],
    input: named.extend({
      now: about(
        z.boolean().default(false),
        "do not wait a day; only if no other cluster is backing up to it",
      ),
      id: jobIdField,
    }),
    reply: job,
    act: async (admin, { name, now: isNow, id }) => {
      const found = await freshRepository(admin, name);
      if (
        isNow &&
        Object.values(admin.state.backupRuns).some((run) => run.repository === found.id)
      ) {
        const advice = `wait, or \`endisk backup cancel --to ${name}\``;
        throw new Refusal(
          "conflict",
          `a backup to ${name} is running, and would lose its data; ${advice}`,
        );
      }
      const what = `pruning repository ${name}`;
      const prune = () => work(admin, found, { name: "prune", isNow });
      return startJob(admin, { id, kind: "prune", what }, prune);
    },
  }),
  "POST /v1/repositories/{name}/verify": route({
    summary: "Start a job that reads a repository, and names the backups that are damaged",
    role: "operator",
    commands: ["repository verify"],
    input: named.extend({
      share: about(z.number().gt(0).max(1).default(1), "how much of it to read, as in 0.05"),
      id: jobIdField,
    }),
    reply: job,
    act: async (admin, { name, share, id }) => {
      const found = await freshRepository(admin, name);
      const what = `verifying repository ${name}${share < 1 ? `, ${+(share * 100).toFixed(6)} % of it` : ""}`;
      return startJob(admin, { id, kind: "verify", what }, async () => {
        const { readBytes, damaged } = await work(admin, found, { name: "verify", share });
        const damagedCount = damaged.length;
        const shown = damaged.slice(0, damagedShownMax).map(({ goneAfterMs, ...backup }) => ({
          ...backupView(name, backup),
          ...(goneAfterMs !== undefined && { gone: { after: knownTime(goneAfterMs) } }),
        }));
        return { readBytes, damagedCount, damaged: shown };
      });
    },
  }),
};

export const backupRoutes = {
  "GET /v1/backup-status": route({
    summary: "Show how old the newest backup of each volume is, and which backups are running",
    role: "viewer",
    forProjects: true,
    commands: ["backup status"],
    input: z.object({}),
    reply: listOf(backupStatus),
    act: async (admin) => {
      await admin.fresh();
      return { items: await backupStatusesFor(admin) };
    },
  }),
  "GET /v1/backup-status/missing": route({
    summary: "List the volumes that have no backup, or only an old one and no schedule",
    role: "viewer",
    forProjects: true,
    commands: ["backup status"],
    input: z.object({}),
    reply: listOf(missingBackup),
    act: async (admin) => {
      await admin.fresh();
      return { items: missingBackupsFor(admin) };
    },
  }),
  "GET /v1/backups": route({
    summary: "List the backups in a repository, newest first",
    role: "viewer",
    commands: ["backup list"],
    input: z.object({
      ...pageInput,
      repository: repositoryName,
      volume: volumeName.optional(),
      project: about(projectName.optional(), "only those of volumes that were in this project"),
      label: labelFilter,
      destroyed: about(
        z.boolean().default(false),
        "only those of volumes that this cluster has destroyed",
      ),
    }),
    reply: listOf(backup),
    act: async (admin, input) => {
      const all = await listBackups(admin, input.repository, input.volume);
      const found = all
        .filter((backup) => matchesSelector(backup, input))
        .filter((backup) => !input.destroyed || isOfDestroyed(admin.state, backup));
      const page = pageOf(found, ({ takenMs, backup }) => newestFirst(takenMs, backup), input);
      return { ...page, items: page.items.map((backup) => backupView(input.repository, backup)) };
    },
  }),
  "GET /v1/backups/find": route({
    summary: "Find a volume's newest backup at a time, or a backup by its id or digest",
    role: "viewer",
    commands: ["backup restore"],
    input: z.object({
      repository: repositoryName,
      name: about(backupOrVolume, "a volume's name or uuid, or the digits of a backup"),
      at: about(timeField.optional(), "the newest backup from that time or before; absent: now"),
    }),
    reply: backup.extend({ warnings: z.array(z.string()).optional() }),
    act: (admin, { repository, name, at }) => showBackup(admin, repository, name, at),
  }),
  "GET /v1/backups/unrestored": route({
    summary: "Tell whether a Kubernetes claim has a backup by another cluster, and is not back yet",
    role: "viewer",
    forProjects: true,
    input: z.object({ claim: about(z.string().max(claimCharactersMax), "as NAMESPACE/NAME") }),
    reply: z.object({
      takenAt: about(time.optional(), "that of the newest such backup in the caller's project"),
    }),
    act: async (admin, { claim }) => ({
      takenAt: knownTime(await unrestoredBackupMs(admin, claim)),
    }),
  }),
  "POST /v1/backups": route({
    summary: "Start a crash-consistent backup of volumes as they are now",
    role: "operator",
    commands: ["backup create"],
    input: z.object({ volumes: volumesField, repository: repositoryName, id: idField }),
    reply: listOf(backupStatus),
    act: async (admin, input) => ({ items: await startBackup(admin, input) }),
  }),
  "POST /v1/backups/cancel": route({
    summary: "Cancel running backups; schedules stay",
    role: "operator",
    commands: ["backup cancel"],
    input: z.object({
      volumes: about(volumesField.optional(), "absent: all backups to this repository"),
      repository: repositoryName,
    }),
    reply: listOf(backupStatus),
    act: async (admin, { volumes, repository }) => ({
      items: await cancelBackups(admin, repository, volumes),
    }),
  }),
  "POST /v1/backups/{backup}/restore": route({
    summary: "Make a new volume from a backup; it can be used while it is being restored",
    role: "operator",
    commands: ["backup restore", "claim restore"],
    input: chosen.extend({
      as: about(volumeName, "the name of the new volume"),
      project: about(projectName.nullish(), "absent: that of the backup; null: none"),
      labels: about(labelsField, "absent: those of the backup"),
      ...protectionInput,
      copies: about(
        protectionInput.copies,
        "absent: as its original, or at least 2 if that is gone",
      ),
      encrypt: about(z.boolean().optional(), "absent: as its original, or else as the repository"),
      limits: limitsField,
      force: about(z.boolean().default(false), "even if the data do not seem to fit"),
      uuid: uuidField,
    }),
    reply: volume,
    act: restoreBackup,
  }),
  "POST /v1/backups/accept-loss": route({
    summary: "Let a restore end without the damaged parts of its backup; reads of them then fail",
    role: "operator",
    commands: ["backup accept-loss"],
    input: z.object({ volume: about(volumeName, "nothing changes if its restore has ended") }),
    reply: volume,
    act: async (admin, input) => {
      await admin.fresh();
      const { uuid, name } = admin.volume(input.volume);
      await admin.submit({ type: "acceptRestoreLoss", uuid });
      return admin.showVolume(name);
    },
  }),
  "POST /v1/backups/{backup}/lock": route({
    summary: "Protect a backup from deletion until a given time; a lock is never shortened",
    role: "operator",
    commands: ["backup lock"],
    input: chosen.extend({ until: timeField }),
    reply: backup,
    act: (admin, input) => lockBackup(admin, input, input.until.ms),
  }),
  "POST /v1/backups/{backup}/delete": route({
    summary: "Delete a backup; other backups are not affected",
    role: "operator",
    commands: ["backup delete"],
    input: chosen,
    reply: backup,
    act: deleteBackup,
  }),
  "GET /v1/backup-schedules": route({
    summary: "List the backup schedules",
    role: "viewer",
    forProjects: true,
    commands: ["backup status"],
    input: z.object({}),
    reply: listOf(backupSchedule),
    act: async (admin) => {
      await admin.fresh();
      return { items: backupSchedulesFor(admin) };
    },
  }),
  "POST /v1/backup-schedules": route({
    summary: "Back up volumes on a schedule, and expire old backups",
    role: "operator",
    commands: ["backup schedule"],
    input: z.object({
      volumes: volumesField.optional(),
      selector: selectorField,
      repository: repositoryName,
      everySeconds: z
        .int()
        .refine((seconds) => backupEveryMs.safeParse(1000 * seconds).success, {
          message: "must be from 300, five minutes, to 2678400, 31 days",
        })
        .default(86_400),
      ...calendarInput,
      keep: about(keepRule.optional(), "the retention; absent: remove the schedule"),
      replaces: about(
        z
          .object({
            volumes: volumesField.optional(),
            selector: selectorField,
            repository: repositoryName,
          })
          .optional(),
        "a schedule that ends with the same change, as when its repository or its volumes change",
      ),
    }),
    needs: { everySeconds: "keep", calendar: "keep", replaces: "keep" },
    excludes: { everySeconds: "calendar" },
    reply: listOf(backupSchedule),
    act: async (admin, input) => {
      await scheduleBackups(admin, input);
      await admin.fresh();
      const all = backupSchedulesFor(admin);
      return { items: all.filter((schedule) => schedule.repository === input.repository) };
    },
  }),
};
