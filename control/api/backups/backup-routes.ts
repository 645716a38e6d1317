import { z } from "zod";
import { backupEveryMs, repositoryName } from "../../state/backup-schema.ts";
import { keepRule, snapshotVolumesMax } from "../../state/snapshot-schema.ts";
import { recoveryKey, volumeName } from "../../state/values.ts";
import { pageInput, pageOf } from "../admin/lists.ts";
import { route } from "../admin/route.ts";
import type { AdminReply } from "../api.ts";
import type { BackupSchedule, BackupSummary, RepositorySummary } from "../backup-api.ts";
import { digestStart, newRepository } from "../backup-calls.ts";
import { volumeOf } from "../http/views.ts";
import { timeField } from "../read-time.ts";
import {
  backup,
  backupOf,
  backupSchedule,
  backupScheduleOf,
  backupStatus,
  backupStatusOf,
  repository,
  repositoryOf,
  storeCheck,
} from "../resources/backup-resources.ts";
import { listOf, volume } from "../resources/cluster-resources.ts";

const named = z.object({ name: repositoryName });
const volumes = z.array(volumeName).min(1).max(snapshotVolumesMax);
const bytes = z.int().min(0);
const given = newRepository.shape;
const chosen = z.object({
  digest: digestStart.meta({ description: "its first digits are enough if no other begins so" }),
  repository: repositoryName,
});

const repositoryRoutes = [
  route({
    method: "GET",
    path: "/v1/repositories",
    summary: "List the repositories, which keep backups outside the cluster",
    role: "viewer",
    commands: ["repository list"],
    input: z.object({}),
    reply: listOf(repository),
    act: async ({ backend }) => {
      const found = await backend.backups.repositoryList();
      if (!found.ok) return found;
      return { ok: true, value: { items: found.value.repositories.map(repositoryOf) } };
    },
  }),
  route({
    method: "POST",
    path: "/v1/repositories",
    summary: "Add a repository; the answer has its recovery file, which is shown only this once",
    role: "admin",
    commands: ["repository create"],
    input: z.object({
      name: given.name,
      address: given.address.meta({ description: "a folder, or s3://BUCKET/PREFIX" }),
      endpoint: given.endpoint.default("").meta({ description: "S3 only; absent: Amazon's own" }),
      region: given.region.default("").meta({ description: "S3 only" }),
      accessKeyId: given.accessKeyId.default("").meta({ description: "S3 only" }),
      secretAccessKey: given.secretAccessKey.default("").meta({ description: "S3 only" }),
      encrypt: given.encrypt.default(true),
      key: recoveryKey
        .optional()
        .meta({ description: "the key on its recovery file, if it exists there already" }),
      bytesPerSecondMax: given.rateBytes.default(0).meta({ description: "0: no limit" }),
      brick: given.brick.default(0).meta({ description: "the only brick that can reach it" }),
    }),
    reply: z.object({
      repository,
      recoveryFile: z.string().meta({ description: "all that is needed to get the data back" }),
    }),
    act: async ({ backend }, { key = "", bytesPerSecondMax, ...same }) => {
      const asked = { ...same, identity: key, rateBytes: bytesPerSecondMax };
      const made = await backend.backups.repositoryCreate(asked);
      if (!made.ok) return made;
      const { repository: summary, recoveryFile } = made.value;
      return { ok: true, value: { repository: repositoryOf(summary), recoveryFile } };
    },
  }),
  route({
    method: "POST",
    path: "/v1/repositories/{name}/confirm",
    summary: "Show that somebody has written down the recovery key",
    role: "admin",
    commands: ["repository confirm"],
    input: named.extend({ key: recoveryKey }),
    reply: repository,
    act: async ({ backend }, { name, key }) =>
      shownRepository(await backend.backups.repositoryConfirm(name, key)),
  }),
  route({
    method: "POST",
    path: "/v1/repositories/{name}/test",
    summary: "Try what the store of a repository really does",
    role: "admin",
    commands: ["repository test"],
    input: named,
    reply: listOf(storeCheck),
    act: async ({ backend }, { name }) => {
      const tried = await backend.backups.repositoryTest(name);
      return tried.ok ? { ok: true, value: { items: tried.value.checks } } : tried;
    },
  }),
  route({
    method: "POST",
    path: "/v1/repositories/{name}/forget",
    summary: "Make the cluster forget a repository; everything in it stays",
    role: "admin",
    commands: ["repository forget"],
    input: named,
    reply: repository,
    act: async ({ backend }, { name }) =>
      shownRepository(await backend.backups.repositoryForget(name)),
  }),
  route({
    method: "POST",
    path: "/v1/repositories/{name}/prune",
    summary: "Free the space that no backup uses any more; this may take hours",
    role: "admin",
    commands: ["repository prune"],
    input: named,
    reply: z.object({
      freedBytes: bytes,
      laterBytes: bytes.meta({ description: "what another prune can free a day from now" }),
    }),
    act: ({ backend }, { name }) => backend.backups.repositoryPrune(name),
  }),
  route({
    method: "POST",
    path: "/v1/repositories/{name}/verify",
    summary: "Read a part of a repository, and name damaged backups; this may take hours",
    role: "admin",
    commands: ["repository verify"],
    input: named.extend({
      share: z.number().gt(0).max(1).default(1).meta({ description: "how much of it, as in 0.05" }),
    }),
    reply: z.object({ readBytes: bytes, damaged: z.array(backup) }),
    act: async ({ backend }, { name, share }) => {
      const read = await backend.backups.repositoryVerify(name, share);
      if (!read.ok) return read;
      const { readBytes, damaged } = read.value;
      return { ok: true, value: { readBytes, damaged: damaged.map(backupOf) } };
    },
  }),
];

export const backupRoutes = [
  ...repositoryRoutes,
  route({
    method: "GET",
    path: "/v1/backup-status",
    summary: "How old the newest backup of each volume is, and which are being made",
    role: "viewer",
    commands: ["backup status"],
    input: z.object({}),
    reply: listOf(backupStatus),
    act: async ({ backend }) => {
      const found = await backend.backups.backupStatuses();
      return found.ok
        ? { ok: true, value: { items: found.value.backupStatuses.map(backupStatusOf) } }
        : found;
    },
  }),
  route({
    method: "GET",
    path: "/v1/backups",
    summary: "List the backups in a repository, newest first",
    role: "viewer",
    commands: ["backup list"],
    input: z.object({ ...pageInput, repository: repositoryName, volume: volumeName.optional() }),
    reply: listOf(backup),
    act: async ({ backend }, input) => {
      const found = await backend.backups.backupList(input.repository, input.volume ?? "");
      if (!found.ok) return found;
      // The key ascends while the times descend.
      const keyOf = ({ takenMs, digest, volume: of }: BackupSummary) =>
        `${String(Number.MAX_SAFE_INTEGER - takenMs).padStart(16, "0")}-${digest}-${of}`;
      const sorted = found.value.backups.toSorted((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1));
      const { items, next } = pageOf(sorted, keyOf, input);
      const shown = items.map(backupOf);
      return { ok: true, value: { items: shown, ...(next !== undefined && { next }) } };
    },
  }),
  route({
    method: "POST",
    path: "/v1/backups",
    summary: "Begin to back up volumes as they are now, all at the same point in time",
    role: "admin",
    commands: ["backup create"],
    input: z.object({ volumes, repository: repositoryName }),
    reply: listOf(backupStatus),
    act: async ({ backend }, asked) => {
      const begun = await backend.backups.backupCreate(asked.volumes, asked.repository);
      return begun.ok
        ? { ok: true, value: { items: begun.value.backupStatuses.map(backupStatusOf) } }
        : begun;
    },
  }),
  route({
    method: "POST",
    path: "/v1/backups/{digest}/restore",
    summary: "Make a new volume of a backup; it can be used at once, while its data follow",
    role: "admin",
    commands: ["backup restore"],
    input: chosen.extend({ as: volumeName.meta({ description: "the name of the new volume" }) }),
    reply: volume,
    act: async ({ backend, watch }, { repository: name, digest, as }) => {
      const made = await backend.backups.backupRestore(name, digest, as);
      if (!made.ok) return made;
      const { activity } = await watch.lookHere();
      return { ok: true, value: volumeOf(made.value, activity) };
    },
  }),
  route({
    method: "POST",
    path: "/v1/backups/{digest}/lock",
    summary: "Keep a backup from being deleted until a certain time; never shortened",
    role: "admin",
    commands: ["backup lock"],
    input: chosen.extend({ until: timeField }),
    reply: backup,
    act: async ({ backend }, { repository: name, digest, until }) =>
      shownBackup(await backend.backups.backupLock(name, digest, until.ms)),
  }),
  route({
    method: "POST",
    path: "/v1/backups/{digest}/delete",
    summary: "Delete a backup; the others stay whole",
    role: "admin",
    commands: ["backup delete"],
    input: chosen,
    reply: backup,
    act: async ({ backend }, { repository: name, digest }) =>
      shownBackup(await backend.backups.backupDelete(name, digest)),
  }),
  route({
    method: "GET",
    path: "/v1/backup-schedules",
    summary: "List the schedules of backups",
    role: "viewer",
    commands: ["backup status"],
    input: z.object({}),
    reply: listOf(backupSchedule),
    act: async ({ backend }) => listedSchedules(await backend.backups.backupStatuses()),
  }),
  route({
    method: "POST",
    path: "/v1/backup-schedules",
    summary: "Backup volumes by themselves, and delete old backups",
    role: "admin",
    commands: ["backup schedule"],
    input: z.object({
      volumes,
      repository: repositoryName,
      everySeconds: z
        .int()
        .refine((seconds) => backupEveryMs.safeParse(1000 * seconds).success, {
          message: "must be from 300, five minutes, to 2678400, 31 days",
        })
        .default(86_400),
      keep: keepRule.optional().meta({ description: "absent: the schedule ends" }),
    }),
    reply: listOf(backupSchedule),
    act: async ({ backend }, { volumes: names, repository: name, everySeconds, keep }) => {
      const rule = keep === undefined ? null : { everyMs: 1000 * everySeconds, keep };
      return listedSchedules(await backend.backups.backupSchedule(names, name, rule));
    },
  }),
];

function shownRepository(reply: AdminReply<RepositorySummary>) {
  return reply.ok ? ({ ok: true, value: repositoryOf(reply.value) } as const) : reply;
}

function shownBackup(reply: AdminReply<BackupSummary>) {
  return reply.ok ? ({ ok: true, value: backupOf(reply.value) } as const) : reply;
}

function listedSchedules(reply: AdminReply<{ schedules: BackupSchedule[] }>) {
  if (!reply.ok) return reply;
  return { ok: true, value: { items: reply.value.schedules.map(backupScheduleOf) } } as const;
}
