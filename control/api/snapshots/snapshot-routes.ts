import { z } from "zod";
import { volumeByUuid } from "../../../brick/cluster/cluster-state.ts";
import { hasLabel, labelled } from "../../../brick/cluster/records/labels.ts";
import { durationText } from "../../../brick/metrics/duration-text.ts";
import {
  journalEveryMs,
  journalWindowMs,
  keepRule,
  snapshotIdsMax,
  snapshotVolumesMax,
} from "../../state/snapshots/snapshot-schema.ts";
import { clientId, projectName, snapshotName, volumeName } from "../../state/values.ts";
import { newestFirst, pageInput, pageOf } from "../admin/lists.ts";
import type { Step } from "../admin/one-change.ts";
import { route } from "../admin/route.ts";
import { jobIdField, startJob } from "../admin/start-job.ts";
import { timeField } from "../read-time.ts";
import { job, volume } from "../resources/cluster-resources.ts";
import { about, listOf, time } from "../resources/fields.ts";
import { journal, schedule, snapshot } from "../resources/snapshot-resources.ts";
import { labelFilter, labelsField } from "../volumes/label-fields.ts";
import {
  forceField,
  ifSameAccess,
  limitsField,
  loopbackField,
  protectionInput,
  uuidField,
} from "../volumes/volume-routes.ts";
import { cloneVolume, rollbackVolume } from "./point-in-time.ts";
import { calendarIn, calendarInput, warnOfEndedCalendar } from "./schedule-fields.ts";
import { graceField, nowField, selectorField, selectorIn } from "./selectors.ts";
import { deleteSnapshots } from "./snapshot-deletion.ts";
import {
  chosenSnapshot,
  digestsOf,
  journalViews,
  requireAgreedDate,
  scheduleViews,
  showSnapshot,
  snapshotsIn,
  snapshotViews,
  takeSnapshot,
  uuidsOf,
} from "./snapshots.ts";

export const volumesField = z
  .array(volumeName)
  .min(1, "name at least one volume")
  .max(snapshotVolumesMax);
export const idField = about(clientId.optional(), "it makes the call safe to repeat");
const filter = z.object({ volume: about(volumeName.optional(), "only those of this volume") });
const choice = z.object({
  name: snapshotName,
  volume: about(volumeName.optional(), "needed if several volumes have a snapshot of that name"),
});
const point = {
  name: volumeName,
  snapshot: about(snapshotName.optional(), "the state in this snapshot"),
  at: about(timeField.optional(), "or the newest recovery point at that time or before"),
};
const takenAt = about(
  time.optional(),
  "the time of the snapshot or recovery point that was used, or of the present; a repeat may lack it",
);

/** A schema for a whole number of seconds, with limits that are given in milliseconds. */
function secondsWithin({ min, max }: { min: number; max: number }) {
  const [least, most] = [min, max].map((ms) => `${ms / 1000} (${durationText(ms)})`);
  const rule = `must be from ${least} to ${most}`;
  return z
    .int()
    .min(min / 1000, rule)
    .max(max / 1000, rule);
}

const journalInput = {
  windowSeconds: about(secondsWithin(journalWindowMs), "the retention time"),
  everySeconds: about(
    secondsWithin(journalEveryMs).default(10),
    "the least time between two recovery points",
  ),
};

function journalRule(given: { windowSeconds?: number | undefined; everySeconds: number } | null) {
  if (given?.windowSeconds === undefined) return null;
  return { windowMs: 1000 * given.windowSeconds, everyMs: 1000 * given.everySeconds };
}

export const snapshotRoutes = {
  "GET /v1/snapshots": route({
    summary: "List snapshots, newest first",
    role: "viewer",
    forProjects: true,
    commands: ["snapshot list"],
    input: filter.extend({
      label: labelFilter,
      kept: about(z.boolean().default(false), "only those that have outlived a volume"),
      olderThanSeconds: about(z.int().min(0).optional(), "only older ones, by the cluster's clock"),
      ...pageInput,
    }),
    reply: listOf(snapshot),
    act: async (admin, input) => {
      const all = await snapshotsIn(admin, input.volume);
      const { destroyed = {} } = admin.state;
      // Callers delete what this filter lists, so of two dates the earlier one counts.
      const { olderThanSeconds: seconds } = input;
      const beforeMs =
        seconds === undefined ? Infinity : (await admin.agreedWallMs(0)) - 1000 * seconds;
      const found = all
        .filter(({ takenMs }) => takenMs < beforeMs)
        .filter((snapshot) => hasLabel(snapshot, input.label))
        .filter(
          ({ volumes }) => !input.kept || Object.keys(volumes).some((uuid) => uuid in destroyed),
        );
      const page = pageOf(found, ({ takenMs, id }) => newestFirst(takenMs, id), input);
      return { ...page, items: await snapshotViews(admin, page.items) };
    },
  }),
  "POST /v1/snapshots": route({
    summary: "Take a crash-consistent snapshot of one or more volumes",
    role: "operator",
    forProjects: true,
    commands: ["snapshot create"],
    input: z.object({
      name: snapshotName,
      volumes: volumesField,
      labels: labelsField,
      id: idField,
    }),
    reply: snapshot,
    act: async (admin, { name, volumes, labels = {}, id = admin.newId() }) => {
      const uuids = await uuidsOf(admin, volumes);
      await takeSnapshot(admin, id, name, uuids, labelled(labels));
      return showSnapshot(admin, id);
    },
  }),
  "GET /v1/snapshots/{name}": route({
    summary: "Show a snapshot",
    role: "viewer",
    forProjects: true,
    commands: ["snapshot show"],
    input: choice,
    reply: snapshot,
    act: async (admin, input) => showSnapshot(admin, (await chosenSnapshot(admin, input)).id),
  }),
  "POST /v1/snapshots/{name}/digests": route({
    summary: "Start a job that reads a snapshot, and computes the digests that its backups have",
    role: "operator",
    commands: ["snapshot show"],
    input: choice.extend({ id: jobIdField }),
    reply: job,
    act: async (admin, { id, ...input }) => {
      const found = await chosenSnapshot(admin, input);
      const what = `computing the digests of snapshot ${found.name} (${found.id})`;
      const work = async () => ({ digests: await digestsOf(admin, found) });
      return startJob(admin, { id, kind: "digest", what }, work);
    },
  }),
  "POST /v1/snapshots/{name}/delete": route({
    summary: "Delete a snapshot; clones of it stay as they are",
    role: "operator",
    forProjects: true,
    commands: ["snapshot delete"],
    input: choice,
    reply: snapshot,
    act: async (admin, { name, volume }) =>
      (await deleteSnapshots(admin, { names: [name], volume }))[0]!,
  }),
  "POST /v1/snapshots/delete": route({
    summary: "Delete a list or a range of snapshots, all or none; a dry run says what that frees",
    role: "operator",
    forProjects: true,
    commands: ["snapshot delete"],
    input: z.object({
      names: about(z.array(snapshotName).min(1).max(snapshotIdsMax).optional(), "names or ids"),
      from: about(snapshotName.optional(), "or a range's first; absent: the oldest"),
      to: about(snapshotName.optional(), "its last; absent: the newest"),
      volume: about(volumeName.optional(), "needed if several volumes have snapshots of that name"),
    }),
    excludes: { from: "names", to: "names" },
    reply: listOf(snapshot),
    act: async (admin, input) => ({ items: await deleteSnapshots(admin, input) }),
  }),
  "POST /v1/snapshots/{name}/lock": route({
    summary: "Protect a snapshot from deletion until a given time; a lock is never shortened",
    role: "operator",
    forProjects: true,
    commands: ["snapshot lock"],
    input: choice.extend({ until: timeField }),
    reply: snapshot,
    act: async (admin, { until, ...input }) => {
      const { id } = await chosenSnapshot(admin, input);
      await requireAgreedDate(admin);
      await admin.submit({ type: "lockSnapshot", id, untilMs: until.ms });
      return showSnapshot(admin, id);
    },
  }),
  "GET /v1/schedules": route({
    summary: "List the snapshot schedules",
    role: "viewer",
    forProjects: true,
    commands: ["snapshot list"],
    input: filter,
    reply: listOf(schedule),
    act: async (admin, { volume }) => ({
      items: await scheduleViews(admin, volume ? [volume] : []),
    }),
  }),
  "POST /v1/schedules": route({
    summary: "Take snapshots of volumes on a schedule, and expire old ones",
    role: "operator",
    forProjects: true,
    commands: ["snapshot schedule"],
    input: z.object({
      volumes: volumesField.optional(),
      selector: selectorField,
      keep: about(keepRule.optional(), "the retention; absent: remove the schedule"),
      ...calendarInput,
      now: nowField,
    }),
    needs: { now: "keep", calendar: "keep" },
    reply: listOf(schedule),
    act: async (admin, input) => {
      const { volumes = [], keep = null } = input;
      const selector = selectorIn(admin, input);
      const uuids = await uuidsOf(admin, volumes);
      const before = admin.state;
      const rule = { keep, ...calendarIn(admin, input), ...graceField(before, input.now) };
      if (selector !== null) await admin.submit({ type: "setSelectorSchedule", selector, ...rule });
      else await admin.submit({ type: "setSchedule", uuids, ...rule });
      if (keep && !input.calendar) warnOfEndedCalendar(admin, before, { uuids, selector });
      return { items: await scheduleViews(admin, volumes) };
    },
  }),
  "GET /v1/journals": route({
    summary: "List the journals, which keep recovery points",
    role: "viewer",
    forProjects: true,
    commands: ["snapshot list"],
    input: filter,
    reply: listOf(journal),
    act: async (admin, { volume }) => ({
      items: await journalViews(admin, volume ? [volume] : []),
    }),
  }),
  "POST /v1/volumes/{name}/journal": route({
    summary: "Keep recovery points of a volume, for point-in-time recovery",
    role: "operator",
    forProjects: true,
    commands: ["volume journal"],
    input: z.object({
      name: volumeName,
      windowSeconds: about(
        secondsWithin(journalWindowMs).optional(),
        "the retention time; absent: turn the journal off",
      ),
      everySeconds: journalInput.everySeconds,
      now: nowField,
    }),
    needs: { everySeconds: "windowSeconds" },
    reply: listOf(journal),
    act: async (admin, { name, now, ...asked }) => {
      const { uuid } = await admin.freshVolume(name);
      const grace = graceField(admin.state, now);
      await admin.submit({ type: "setJournal", uuid, journal: journalRule(asked), ...grace });
      return { items: await journalViews(admin, [name]) };
    },
  }),
  "POST /v1/volumes/{name}/retention": route({
    summary: "Change a volume's snapshot schedule and its journal together; what is absent stays",
    role: "operator",
    forProjects: true,
    input: z.object({
      name: volumeName,
      keep: about(keepRule.nullish(), "also for the volumes that share its schedule; null: none"),
      calendar: about(calendarInput.calendar.nullable(), "null: at the intervals of `keep`"),
      timeZone: calendarInput.timeZone,
      journal: about(z.object(journalInput).nullish(), "null: turn the journal off"),
    }),
    needs: { calendar: "keep" },
    reply: z.object({ schedules: z.array(schedule), journal: journal.optional() }),
    act: async (admin, { name, keep, journal, ...timing }) => {
      const { uuid } = await admin.freshVolume(name);
      const shared = admin.state.schedules.find(({ uuids }) => uuids.includes(uuid));
      const uuids = (shared?.uuids ?? [uuid]).filter((one) => volumeByUuid(admin.state, one));
      const steps: Step[] = [];
      const grace = graceField(admin.state);
      const staying = timing.calendar === undefined && { calendar: shared?.calendar };
      const rule = { ...calendarIn(admin, timing), ...staying, ...grace };
      const kept = keep === undefined && timing.calendar === null ? shared?.keep : keep;
      if (kept !== undefined) steps.push({ type: "setSchedule", uuids, keep: kept, ...rule });
      if (journal !== undefined)
        steps.push({ type: "setJournal", uuid, journal: journalRule(journal), ...grace });
      await admin.submitAll(steps);
      const schedules = await scheduleViews(admin, [name]);
      return { schedules, journal: (await journalViews(admin, [name]))[0] };
    },
  }),
  "POST /v1/volumes/{name}/clone": route({
    summary: "Clone a volume as it is now, or from a snapshot or recovery point; no data is copied",
    role: "operator",
    forProjects: true,
    commands: ["volume clone", "volume export"],
    input: z.object({
      ...point,
      as: about(volumeName, "the name of the new volume"),
      readOnly: z.boolean().default(false),
      sizeBytes: about(
        z.int().min(0).optional(),
        "at least that of the source; the rest reads as zeros",
      ),
      ...protectionInput,
      copies: about(
        protectionInput.copies,
        "absent, like code, compress and deviceClass: as the source",
      ),
      limits: about(limitsField, "absent: those of the source"),
      labels: labelsField,
      project: about(projectName.nullish(), "absent: that of the source; null: none"),
      loopback: loopbackField,
      uuid: uuidField,
    }),
    reply: z.object({ volume, takenAt }),
    act: cloneVolume,
  }),
  "POST /v1/volumes/{name}/rollback": route({
    summary: "Roll a volume back to an earlier state; this can be undone",
    role: "operator",
    forProjects: true,
    commands: ["volume rollback"],
    input: z.object({
      ...point,
      force: forceField,
      id: idField,
      undoLabels: about(labelsField, "labels for the snapshot that undoes it"),
      ifAccessVersion: ifSameAccess,
    }),
    reply: z.object({
      volume,
      takenAt,
      undo: about(z.string().optional(), "the snapshot that undoes it"),
    }),
    act: rollbackVolume,
  }),
};
