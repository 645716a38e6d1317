import { z } from "zod";
import { archiveEveryMs, repositoryName } from "../../state/backup-schema.ts";
import { keepRule, snapshotVolumesMax } from "../../state/snapshot-schema.ts";
import { recoveryKey, volumeName } from "../../state/values.ts";
import type { AdminReply } from "../api.ts";
import type { ArchiveSchedule, ArchiveSummary, RepositorySummary } from "../backup-api.ts";
import { newRepository, scoreStart } from "../backup-calls.ts";
import { timeField } from "../read-time.ts";
import {
  archive,
  archiveOf,
  archiveSchedule,
  archiveScheduleOf,
  backup,
  backupOf,
  repository,
  repositoryOf,
  storeCheck,
} from "../resources/backup-resources.ts";
import { pageInput, pageOf } from "../admin/lists.ts";
import { listOf, volume } from "../resources/cluster-resources.ts";
import { route } from "../admin/route.ts";
import { volumeOf } from "../http/views.ts";

const named = z.object({ name: repositoryName });
const volumes = z.array(volumeName).min(1).max(snapshotVolumesMax);
const bytes = z.int().min(0);
const given = newRepository.shape;
const chosen = z.object({
  score: scoreStart.meta({ description: "its first digits are enough if no other begins so" }),
  repository: repositoryName,
});

const repositoryRoutes = [
  route({
    method: "GET",
    path: "/v1/repositories",
    summary: "List the repositories, which keep archives outside the cluster",
    role: "look",
    commands: ["repository list"],
    input: z.object({}),
    reply: listOf(repository),
    act: async ({ backend }) => {
      const found = await backend.archives.repositoryList();
      if (!found.ok) return found;
      return { ok: true, value: { items: found.value.repositories.map(repositoryOf) } };
    },
  }),
  route({
    method: "POST",
    path: "/v1/repositories",
    summary: "Add a repository; the answer has its recovery card, which is shown only this once",
    role: "change",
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
        .meta({ description: "the key on its recovery card, if it exists there already" }),
      bytesPerSecondMax: given.rateBytes.default(0).meta({ description: "0: no limit" }),
      brick: given.brick.default(0).meta({ description: "the only brick that can reach it" }),
    }),
    reply: z.object({
      repository,
      card: z.string().meta({ description: "all that is needed to get the data back" }),
    }),
    act: async ({ backend }, { key = "", bytesPerSecondMax, ...same }) => {
      const asked = { ...same, identity: key, rateBytes: bytesPerSecondMax };
      const made = await backend.archives.repositoryCreate(asked);
      if (!made.ok) return made;
      const { repository: summary, card } = made.value;
      return { ok: true, value: { repository: repositoryOf(summary), card } };
    },
  }),
  route({
    method: "POST",
    path: "/v1/repositories/{name}/confirm",
    summary: "Show that somebody has written down the recovery key",
    role: "change",
    commands: ["repository confirm"],
    input: named.extend({ key: recoveryKey }),
    reply: repository,
    act: async ({ backend }, { name, key }) =>
      shownRepository(await backend.archives.repositoryConfirm(name, key)),
  }),
  route({
    method: "POST",
    path: "/v1/repositories/{name}/test",
    summary: "Try what the store of a repository really does",
    role: "change",
    commands: ["repository test"],
    input: named,
    reply: listOf(storeCheck),
    act: async ({ backend }, { name }) => {
      const tried = await backend.archives.repositoryTest(name);
      return tried.ok ? { ok: true, value: { items: tried.value.checks } } : tried;
    },
  }),
  route({
    method: "POST",
    path: "/v1/repositories/{name}/forget",
    summary: "Make the cluster forget a repository; everything in it stays",
    role: "change",
    commands: ["repository forget"],
    input: named,
    reply: repository,
    act: async ({ backend }, { name }) =>
      shownRepository(await backend.archives.repositoryForget(name)),
  }),
  route({
    method: "POST",
    path: "/v1/repositories/{name}/prune",
    summary: "Free the space that no archive uses any more; this may take hours",
    role: "change",
    commands: ["repository prune"],
    input: named,
    reply: z.object({
      freedBytes: bytes,
      laterBytes: bytes.meta({ description: "what another prune can free a day from now" }),
    }),
    act: ({ backend }, { name }) => backend.archives.repositoryPrune(name),
  }),
  route({
    method: "POST",
    path: "/v1/repositories/{name}/verify",
    summary: "Read a part of a repository, and name damaged archives; this may take hours",
    role: "change",
    commands: ["repository verify"],
    input: named.extend({
      share: z.number().gt(0).max(1).default(1).meta({ description: "how much of it, as in 0.05" }),
    }),
    reply: z.object({ readBytes: bytes, damaged: z.array(archive) }),
    act: async ({ backend }, { name, share }) => {
      const read = await backend.archives.repositoryVerify(name, share);
      if (!read.ok) return read;
      const { readBytes, damaged } = read.value;
      return { ok: true, value: { readBytes, damaged: damaged.map(archiveOf) } };
    },
  }),
];

export const archiveRoutes = [
  ...repositoryRoutes,
  route({
    method: "GET",
    path: "/v1/backups",
    summary: "How old the newest archive of each volume is, and which are being made",
    role: "look",
    commands: ["archive status"],
    input: z.object({}),
    reply: listOf(backup),
    act: async ({ backend }) => {
      const found = await backend.archives.backups();
      return found.ok ? { ok: true, value: { items: found.value.backups.map(backupOf) } } : found;
    },
  }),
  route({
    method: "GET",
    path: "/v1/archives",
    summary: "List the archives in a repository, newest first",
    role: "look",
    commands: ["archive list"],
    input: z.object({ ...pageInput, repository: repositoryName, volume: volumeName.optional() }),
    reply: listOf(archive),
    act: async ({ backend }, input) => {
      const found = await backend.archives.archiveList(input.repository, input.volume ?? "");
      if (!found.ok) return found;
      // The key ascends while the times descend.
      const keyOf = ({ takenMs, score, volume: of }: ArchiveSummary) =>
        `${String(Number.MAX_SAFE_INTEGER - takenMs).padStart(16, "0")}-${score}-${of}`;
      const sorted = found.value.archives.toSorted((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1));
      const { items, next } = pageOf(sorted, keyOf, input);
      const shown = items.map(archiveOf);
      return { ok: true, value: { items: shown, ...(next !== undefined && { next }) } };
    },
  }),
  route({
    method: "POST",
    path: "/v1/archives",
    summary: "Begin to archive volumes as they are now, all at the same moment",
    role: "change",
    commands: ["archive create"],
    input: z.object({ volumes, repository: repositoryName }),
    reply: listOf(backup),
    act: async ({ backend }, asked) => {
      const begun = await backend.archives.archiveCreate(asked.volumes, asked.repository);
      return begun.ok ? { ok: true, value: { items: begun.value.backups.map(backupOf) } } : begun;
    },
  }),
  route({
    method: "POST",
    path: "/v1/archives/{score}/restore",
    summary: "Make a new volume of an archive; it can be used at once, while its data follow",
    role: "change",
    commands: ["archive restore"],
    input: chosen.extend({ as: volumeName.meta({ description: "the name of the new volume" }) }),
    reply: volume,
    act: async ({ backend, watch }, { repository: name, score, as }) => {
      const made = await backend.archives.archiveRestore(name, score, as);
      if (!made.ok) return made;
      const { activity } = await watch.lookHere();
      return { ok: true, value: volumeOf(made.value, activity) };
    },
  }),
  route({
    method: "POST",
    path: "/v1/archives/{score}/lock",
    summary: "Keep an archive from being deleted until a certain time; never shortened",
    role: "change",
    commands: ["archive lock"],
    input: chosen.extend({ until: timeField }),
    reply: archive,
    act: async ({ backend }, { repository: name, score, until }) =>
      shownArchive(await backend.archives.archiveLock(name, score, until.ms)),
  }),
  route({
    method: "POST",
    path: "/v1/archives/{score}/delete",
    summary: "Delete an archive; the others stay whole",
    role: "change",
    commands: ["archive delete"],
    input: chosen,
    reply: archive,
    act: async ({ backend }, { repository: name, score }) =>
      shownArchive(await backend.archives.archiveDelete(name, score)),
  }),
  route({
    method: "GET",
    path: "/v1/archive-schedules",
    summary: "List the schedules of archives",
    role: "look",
    commands: ["archive status"],
    input: z.object({}),
    reply: listOf(archiveSchedule),
    act: async ({ backend }) => listedSchedules(await backend.archives.backups()),
  }),
  route({
    method: "POST",
    path: "/v1/archive-schedules",
    summary: "Archive volumes by themselves, and delete old archives",
    role: "change",
    commands: ["archive schedule"],
    input: z.object({
      volumes,
      repository: repositoryName,
      everySeconds: z
        .int()
        .refine((seconds) => archiveEveryMs.safeParse(1000 * seconds).success, {
          message: "must be from 300, five minutes, to 2678400, 31 days",
        })
        .default(86_400),
      keep: keepRule.optional().meta({ description: "absent: the schedule ends" }),
    }),
    reply: listOf(archiveSchedule),
    act: async ({ backend }, { volumes: names, repository: name, everySeconds, keep }) => {
      const rule = keep === undefined ? null : { everyMs: 1000 * everySeconds, keep };
      return listedSchedules(await backend.archives.archiveSchedule(names, name, rule));
    },
  }),
];

function shownRepository(reply: AdminReply<RepositorySummary>) {
  return reply.ok ? ({ ok: true, value: repositoryOf(reply.value) } as const) : reply;
}

function shownArchive(reply: AdminReply<ArchiveSummary>) {
  return reply.ok ? ({ ok: true, value: archiveOf(reply.value) } as const) : reply;
}

function listedSchedules(reply: AdminReply<{ schedules: ArchiveSchedule[] }>) {
  if (!reply.ok) return reply;
  return { ok: true, value: { items: reply.value.schedules.map(archiveScheduleOf) } } as const;
}
