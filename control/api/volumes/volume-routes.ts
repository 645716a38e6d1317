import { z } from "zod";
import { volumeBytesMax, volumeBytesStep } from "../../../brick/sizes.ts";
import { initiatorName, lun } from "../../state/access-schema.ts";
import { clientId, copiesMax, volumeName } from "../../state/values.ts";
import { pageInput, pageOf } from "../admin/lists.ts";
import { answerFrom, type RouteContext, route } from "../admin/route.ts";
import { type AdminReply, checkVolume, type VolumeSummary } from "../api.ts";
import { deletedVolumeOf, volumeOf } from "../http/views.ts";
import {
  brickNumber,
  deletedVolume,
  history,
  listOf,
  volume,
} from "../resources/cluster-resources.ts";

const name = volumeName;
const sizeBytes = z.int().meta({
  description: `a multiple of ${volumeBytesStep}, up to ${volumeBytesMax}`,
});
const force = z.boolean().default(false).meta({ description: "even while hosts use it" });

export const volumeRoutes = [
  route({
    method: "GET",
    path: "/v1/volumes",
    summary: "List the volumes",
    role: "viewer",
    commands: ["volume list"],
    input: z.object(pageInput),
    reply: listOf(volume),
    act: (context, input) =>
      answerFrom(context, ({ status, activity }) => {
        const { items, next } = pageOf(status.volumes, (one) => one.name, input);
        const shown = items.map((one) => volumeOf(one, activity));
        return { items: shown, ...(next !== undefined && { next }) };
      }),
  }),
  route({
    method: "POST",
    path: "/v1/volumes",
    summary: "Create a thin volume",
    role: "admin",
    commands: ["volume create"],
    input: z.object({
      name,
      sizeBytes,
      copies: z
        .int()
        .default(2)
        .meta({ description: `bricks that keep a copy, 1 to ${copiesMax}` }),
      encrypt: z.boolean().default(false).meta({ description: "this cannot be changed later" }),
      uuid: clientId.optional().meta({
        description: "lets a call without answer be repeated; 409 if another field differs",
      }),
    }),
    reply: volume,
    act: async (context, asked) => {
      const wrong = checkVolume(asked.name, asked.sizeBytes, asked.copies);
      if (wrong !== null) return { ok: false, fault: wrong };
      const { backend } = context;
      const { name, sizeBytes, copies, encrypt, uuid } = asked;
      return shown(context, await backend.volumeCreate(name, sizeBytes, copies, encrypt, uuid));
    },
  }),
  route({
    method: "GET",
    path: "/v1/volumes/{name}",
    summary: "Show a volume",
    role: "viewer",
    commands: ["volume show"],
    input: z.object({ name }),
    reply: volume,
    act: async (context, asked) => shown(context, await context.backend.volumeShow(asked.name)),
  }),
  route({
    method: "GET",
    path: "/v1/volumes/{name}/history",
    summary: "Traffic of a volume in the last 15 minutes",
    role: "viewer",
    commands: [],
    input: z.object({ name }),
    reply: history,
    act: async ({ backend, watch }, asked) => {
      const found = await backend.volumeShow(asked.name);
      return found.ok ? { ok: true, value: await watch.history(found.value.uuid) } : found;
    },
  }),
  route({
    method: "POST",
    path: "/v1/volumes/{name}/resize",
    summary: "Change the size of a volume",
    role: "admin",
    commands: ["volume resize"],
    input: z.object({
      name,
      sizeBytes,
      shrink: z
        .boolean()
        .default(false)
        .meta({ description: "allow a smaller size; data beyond the new end is lost for good" }),
      force,
    }),
    reply: volume,
    act: async (context, asked) => {
      const wrong = checkVolume(asked.name, asked.sizeBytes, null);
      if (wrong !== null) return { ok: false, fault: wrong };
      const { backend } = context;
      return shown(
        context,
        await backend.volumeResize(asked.name, asked.sizeBytes, asked.shrink, asked.force),
      );
    },
  }),
  route({
    method: "POST",
    path: "/v1/volumes/{name}/rename",
    summary: "Give a volume and its iSCSI target another name; its WWN and all else stay",
    role: "admin",
    commands: ["volume rename"],
    input: z.object({ name, to: name.meta({ description: "the new name" }), force }),
    reply: volume,
    act: async (context, asked) =>
      shown(context, await context.backend.volumeRename(asked.name, asked.to, asked.force)),
  }),
  route({
    method: "POST",
    path: "/v1/volumes/{name}/protect",
    summary: "Change how many bricks keep a copy of a volume's data",
    role: "admin",
    commands: ["volume set"],
    input: z.object({ name, copies: z.int().meta({ description: `1 to ${copiesMax}` }) }),
    reply: volume,
    act: async (context, asked) =>
      shown(context, await context.backend.volumeProtect(asked.name, asked.copies)),
  }),
  route({
    method: "POST",
    path: "/v1/volumes/{name}/pin",
    summary: "Keep a full copy of a volume on one brick",
    role: "admin",
    commands: ["volume pin"],
    input: z.object({
      name,
      brick: brickNumber.optional().meta({ description: "absent: no full copy any more" }),
    }),
    reply: volume,
    act: async (context, asked) =>
      shown(context, await context.backend.volumePin(asked.name, asked.brick ?? null)),
  }),
  route({
    method: "POST",
    path: "/v1/volumes/{name}/delete",
    summary: "Delete a volume; it can be restored for a day",
    role: "admin",
    commands: ["volume delete"],
    input: z.object({
      name,
      force,
      now: z.boolean().default(false).meta({
        description: "destroy the data at once, also of a volume that is already deleted",
      }),
    }),
    reply: z.object({ deleted: deletedVolume.optional() }),
    act: async ({ backend }, asked) => {
      const reply = await backend.volumeDelete(asked.name, asked.force, asked.now);
      if (!reply.ok) return reply;
      const { deleted } = reply.value;
      return { ok: true, value: deleted === null ? {} : { deleted: deletedVolumeOf(deleted) } };
    },
  }),
  route({
    method: "GET",
    path: "/v1/deleted-volumes",
    summary: "List deleted volumes that can still be restored, newest first",
    role: "viewer",
    commands: ["volume list"],
    input: z.object({}),
    reply: listOf(deletedVolume),
    act: (context) =>
      answerFrom(context, ({ status }) => ({ items: status.deleted.map(deletedVolumeOf) })),
  }),
  route({
    method: "POST",
    path: "/v1/deleted-volumes/{volume}/restore",
    summary: "Restore a deleted volume by its name or UUID",
    role: "admin",
    commands: ["volume undelete"],
    input: z.object({
      volume: z.string().max(63),
      as: name.optional().meta({ description: "a new name, if another volume has the old one" }),
    }),
    reply: volume,
    act: async (context, asked) =>
      shown(context, await context.backend.volumeUndelete(asked.volume, asked.as ?? "")),
  }),
  route({
    method: "POST",
    path: "/v1/volumes/{name}/allow",
    summary: "Allow a host, or everyone, to use a volume",
    role: "admin",
    commands: ["volume allow"],
    input: z.object({
      name,
      to: z
        .union([z.enum(["everyone", "loopback"]), initiatorName])
        .meta({ description: "a host's iSCSI name; everyone; or loopback: hosts on this machine" }),
      lun: lun
        .optional()
        .meta({ description: "the host also sees it as this LUN of the common target" }),
    }),
    reply: volume,
    act: async (context, { name: asked, to, lun: number }) => {
      const { backend } = context;
      if (to === "everyone") return shown(context, await backend.volumeOpen(asked, true));
      if (to === "loopback") return shown(context, await backend.volumeLoopback(asked));
      return shown(context, await backend.volumeAllow(asked, to, number ?? -1));
    },
  }),
  route({
    method: "POST",
    path: "/v1/volumes/{name}/deny",
    summary: "End the access of a host, or of everyone, to a volume",
    role: "admin",
    commands: ["volume deny"],
    input: z.object({
      name,
      to: z
        .union([z.literal("everyone"), initiatorName])
        .meta({ description: "a host's iSCSI name, or everyone" }),
    }),
    reply: volume,
    act: async (context, { name: asked, to }) => {
      const { backend } = context;
      if (to === "everyone") return shown(context, await backend.volumeOpen(asked, false));
      return shown(context, await backend.volumeDeny(asked, to));
    },
  }),
];

/** The reply about one volume, with what its hosts do. */
async function shown({ watch }: RouteContext, reply: AdminReply<VolumeSummary>) {
  if (!reply.ok) return reply;
  const { activity } = await watch.lookHere();
  return { ok: true, value: volumeOf(reply.value, activity) } as const;
}
