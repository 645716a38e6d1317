import { z } from "zod";
import { durationText } from "../../../brick/metrics/duration-text.ts";
import {
  journalEveryMs,
  journalWindowMs,
  keepRule,
  snapshotVolumesMax,
} from "../../state/snapshot-schema.ts";
import { clientId, snapshotName, volumeName } from "../../state/values.ts";
import { pageInput, pageOf } from "../admin/lists.ts";
import { type RouteContext, route } from "../admin/route.ts";
import type { AdminReply } from "../api.ts";
import { volumeOf } from "../http/views.ts";
import { type GivenTime, timeField } from "../read-time.ts";
import { listOf, volume } from "../resources/cluster-resources.ts";
import {
  journal,
  journalsOf,
  schedule,
  schedulesOf,
  snapshot,
  snapshotOf,
} from "../resources/snapshot-resources.ts";
import { timeOf } from "../resources/time-text.ts";
import type { FromPast, PastSummary, SnapshotSummary } from "../snapshot-api.ts";

const volumes = z.array(volumeName).min(1).max(snapshotVolumesMax);
const ofVolume = volumeName
  .optional()
  .meta({ description: "needed if several volumes have a snapshot of that name" });
const past = {
  snapshot: snapshotName.optional().meta({ description: "the state in this snapshot" }),
  at: timeField.optional().meta({ description: "or the newest one at that time or before" }),
};
const fromPast = z.object({
  volume,
  takenAt: z.iso.datetime().meta({ description: "when the volume was like that" }),
  undo: z.string().optional().meta({ description: "the snapshot that undoes a rollback" }),
});
/** Whole seconds within these limits of milliseconds. */
function secondsWithin({ min, max }: { min: number; max: number }) {
  const [least, most] = [min, max].map((ms) => `${ms / 1000} (${durationText(ms)})`);
  const rule = `must be from ${least} to ${most}`;
  return z
    .int()
    .min(min / 1000, rule)
    .max(max / 1000, rule);
}

export const snapshotRoutes = [
  route({
    method: "GET",
    path: "/v1/snapshots",
    summary: "List snapshots, newest first",
    role: "viewer",
    commands: ["snapshot list"],
    input: z.object({ ...pageInput, volume: volumeName.optional() }),
    reply: listOf(snapshot),
    act: async ({ backend }, input) => {
      const found = await backend.snapshots.list(input.volume ?? "");
      if (!found.ok) return found;
      // The key ascends while the times descend.
      const keyOf = ({ takenMs, id }: SnapshotSummary) =>
        `${String(Number.MAX_SAFE_INTEGER - takenMs).padStart(16, "0")}-${id}`;
      const sorted = found.value.snapshots.toSorted((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1));
      const { items, next } = pageOf(sorted, keyOf, input);
      const shown = items.map(snapshotOf);
      return { ok: true, value: { items: shown, ...(next !== undefined && { next }) } };
    },
  }),
  route({
    method: "POST",
    path: "/v1/snapshots",
    summary: "Take a snapshot of one or more volumes, all at the same point in time",
    role: "admin",
    commands: ["snapshot create"],
    input: z.object({
      name: snapshotName,
      volumes,
      id: clientId
        .optional()
        .meta({ description: "the same id is the same snapshot, so that a call can be repeated" }),
    }),
    reply: snapshot,
    act: async ({ backend, random }, { name, volumes, id = random(16).toString("hex") }) =>
      shownSnapshot(await backend.snapshots.create(id, name, volumes)),
  }),
  route({
    method: "GET",
    path: "/v1/snapshots/{name}/digests",
    summary: "Compute the digests that prove what a snapshot holds; this reads all its data",
    role: "viewer",
    commands: ["snapshot show"],
    input: z.object({ name: snapshotName, volume: ofVolume }),
    reply: z.object({ digests: z.array(z.object({ volume: z.string(), digest: z.string() })) }),
    act: ({ backend }, { name, volume = "" }) => backend.snapshots.digests({ name, volume }),
  }),
  route({
    method: "POST",
    path: "/v1/snapshots/{name}/delete",
    summary: "Delete a snapshot; clones of it stay as they are",
    role: "admin",
    commands: ["snapshot delete"],
    input: z.object({ name: snapshotName, volume: ofVolume }),
    reply: snapshot,
    act: async ({ backend }, { name, volume = "" }) =>
      shownSnapshot(await backend.snapshots.delete({ name, volume })),
  }),
  route({
    method: "POST",
    path: "/v1/snapshots/{name}/lock",
    summary: "Keep a snapshot from being deleted until a certain time; never shortened",
    role: "admin",
    commands: ["snapshot lock"],
    input: z.object({ name: snapshotName, volume: ofVolume, until: timeField }),
    reply: snapshot,
    act: async ({ backend }, { name, volume = "", until }) =>
      shownSnapshot(await backend.snapshots.lock({ name, volume }, until.ms)),
  }),
  route({
    method: "GET",
    path: "/v1/schedules",
    summary: "List the schedules of snapshots",
    role: "viewer",
    commands: ["snapshot list"],
    input: z.object({}),
    reply: listOf(schedule),
    act: async ({ backend }) => listed(await backend.snapshots.list(""), schedulesOf),
  }),
  route({
    method: "POST",
    path: "/v1/schedules",
    summary: "Take snapshots of volumes by themselves, and delete old ones",
    role: "admin",
    commands: ["snapshot schedule"],
    input: z.object({
      volumes,
      keep: keepRule.optional().meta({ description: "absent: the schedule ends" }),
    }),
    reply: listOf(schedule),
    act: async ({ backend }, { volumes, keep }) =>
      listed(await backend.snapshots.schedule(volumes, keep ?? null), schedulesOf),
  }),
  route({
    method: "GET",
    path: "/v1/journals",
    summary: "List the journals, whose moments volumes can go back to",
    role: "viewer",
    commands: ["snapshot list"],
    input: z.object({}),
    reply: listOf(journal),
    act: async ({ backend }) => listed(await backend.snapshots.list(""), journalsOf),
  }),
  route({
    method: "POST",
    path: "/v1/volumes/{name}/journal",
    summary: "Keep moments of a volume, so that it can go back to any of them",
    role: "admin",
    commands: ["volume journal"],
    input: z.object({
      name: volumeName,
      windowSeconds: secondsWithin(journalWindowMs)
        .optional()
        .meta({ description: "how far back; absent: no journal any more" }),
      everySeconds: secondsWithin(journalEveryMs)
        .default(10)
        .meta({ description: "least time between two moments" }),
    }),
    reply: listOf(journal),
    act: async ({ backend }, { name, windowSeconds, everySeconds }) => {
      const everyMs = 1000 * everySeconds;
      const rule = windowSeconds === undefined ? null : { windowMs: 1000 * windowSeconds, everyMs };
      return listed(await backend.snapshots.journal(name, rule), journalsOf);
    },
  }),
  route({
    method: "POST",
    path: "/v1/volumes/{name}/clone",
    summary: "Make a new volume that begins as another one was; no data is copied",
    role: "admin",
    commands: ["volume clone"],
    input: z.object({
      name: volumeName,
      as: volumeName.meta({ description: "the name of the new volume" }),
      ...past,
      readOnly: z.boolean().default(false),
    }),
    reply: fromPast,
    act: async (context, asked) => {
      const from = choiceOf(asked);
      if (from === null) return noChoice;
      const { snapshots } = context.backend;
      return shown(context, await snapshots.clone(asked.name, asked.as, from, asked.readOnly));
    },
  }),
  route({
    method: "POST",
    path: "/v1/volumes/{name}/rollback",
    summary: "Take a volume back to an earlier state; this can be undone",
    role: "admin",
    commands: ["volume rollback"],
    input: z.object({
      name: volumeName,
      ...past,
      force: z.boolean().default(false).meta({ description: "even while hosts use it" }),
    }),
    reply: fromPast,
    act: async (context, asked) => {
      const to = choiceOf(asked);
      if (to === null) return noChoice;
      return shown(context, await context.backend.snapshots.rollback(asked.name, to, asked.force));
    },
  }),
];

const noChoice = {
  ok: false,
  fault: { code: "invalid", message: "give either `snapshot` or `at`, and not both" },
} as const;

function choiceOf({ snapshot, at }: { snapshot?: string | undefined; at?: GivenTime | undefined }) {
  if ((snapshot === undefined) === (at === undefined)) return null;
  return { snapshot: snapshot ?? "", atMs: at?.lastMs ?? 0 };
}

function shownSnapshot(reply: AdminReply<SnapshotSummary>) {
  return reply.ok ? ({ ok: true, value: snapshotOf(reply.value) } as const) : reply;
}

function listed<Item>(reply: AdminReply<PastSummary>, itemsOf: (past: PastSummary) => Item[]) {
  return reply.ok ? ({ ok: true, value: { items: itemsOf(reply.value) } } as const) : reply;
}

async function shown({ watch }: RouteContext, reply: AdminReply<FromPast>) {
  if (!reply.ok) return reply;
  const { activity } = await watch.lookHere();
  const { volume, takenMs, undo } = reply.value;
  const value = { volume: volumeOf(volume, activity), takenAt: timeOf(takenMs) };
  return { ok: true, value: { ...value, ...(undo !== "" && { undo }) } } as const;
}
