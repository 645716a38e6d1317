import { z } from "zod";
import { hasLabel } from "../../../brick/cluster/records/labels.ts";
import { volumeBytesMax, volumeBytesStep } from "../../../brick/sizes.ts";
import { accessVersion, grantNote, initiatorName, lun } from "../../state/hosts/access-schema.ts";
import { limitsOfEach } from "../../state/limits/limits.ts";
import { lastingSnapshots } from "../../state/snapshots/snapshot-commands.ts";
import { keepRule } from "../../state/snapshots/snapshot-schema.ts";
import {
  bandwidthLimit,
  classSetting,
  clientId,
  codeSetting,
  copiesDefault,
  copiesMax,
  ioLimits,
  iopsLimit,
  labelKey,
  labelsMax,
  volumeName as name,
  projectName,
} from "../../state/values.ts";
import { pageInput, pageOf } from "../admin/lists.ts";
import { Refusal } from "../admin/refusal.ts";
import { route } from "../admin/route.ts";
import { deletedVolumeViews, volumeViews } from "../admin/views.ts";
import { attachGrant, attachTokenText } from "../attach-protocol.ts";
import { chapSecret } from "../chap-secret.ts";
import { deletedVolume, protection, volume } from "../resources/cluster-resources.ts";
import { about, brickNumber, count, listOf, tokenMinutes } from "../resources/fields.ts";
import { projectField } from "../resources/project-resources.ts";
import { changeIfItFits } from "../space/fit.ts";
import { chapField, hostName, madeSecret } from "./chap-fields.ts";
import { labelFilter, labelsField } from "./label-fields.ts";
import { protections } from "./protections.ts";
import { allowVolume, attachGrantOf, denyVolume } from "./volume-access.ts";
import {
  protectionAskedFor,
  renameVolume,
  requireSchedules,
  resizeVolume,
} from "./volume-changes.ts";
import { createEquippedVolume } from "./volume-creation.ts";
import { deleteVolume, destroyVolume, undeleteVolume } from "./volume-deletion.ts";
import { forgetHost } from "./volume-holders.ts";

const sizeBytes = about(z.int(), `a multiple of ${volumeBytesStep}, up to ${volumeBytesMax}`);
export const protectionInput = {
  copies: about(
    z.int().optional(),
    `bricks that keep a copy, 1 to ${copiesMax}; at first ${copiesDefault}`,
  ),
  code: about(codeSetting.optional(), "erasure code k+m for cold data; it sets m + 1 copies"),
  compress: about(z.boolean().optional(), "compress cold data; not for an encrypted volume"),
  deviceClass: about(classSetting.optional(), "the kind of disk that its data prefer"),
};
export const forceField = about(z.boolean().default(false), "even while hosts use it");
export const uuidField = about(
  clientId.optional(),
  "the new volume's uuid: it makes the call safe to repeat; 409 if another field differs",
);
export const loopbackField = about(
  z.literal(false).optional(),
  "false: admit no host at first, not even at loopback portals",
);

export const limitsField = about(ioLimits.optional(), "its limits on IOPS and bandwidth");
const volumeWithSecret = volume.extend({ secret: madeSecret }).meta({ id: "VolumeWithSecret" });
const limitInput = {
  iops: about(iopsLimit.optional(), "commands a second, at least 100; 0: no limit; absent: as is"),
  bytesPerSecond: about(bandwidthLimit.optional(), "at least 8 MiB; 0: no limit; absent: as is"),
};

const ifAccessVersion = about(
  accessVersion.optional(),
  "409 unless this is still the volume's accessVersion; a success raises that",
);

export const ifSameAccess = about(
  accessVersion.optional(),
  "409 unless this is still the volume's accessVersion",
);

const keepSnapshots = about(
  z.boolean().default(false),
  "its snapshots stay when it is destroyed, until each is deleted",
);
const snapshotsLeft = about(count, "how many snapshots of it still exist");

export const volumeRoutes = {
  "GET /v1/volumes": route({
    summary: "List the volumes",
    role: "viewer",
    forProjects: true,
    commands: ["volume list", "claim manifest"],
    input: z.object({
      label: labelFilter,
      search: about(z.string().max(63).optional(), "only those whose name contains this"),
      ...pageInput,
    }),
    reply: listOf(volume),
    act: async (admin, input) => {
      const { volumes } = await admin.fresh();
      const found = Object.values(volumes).filter(
        (volume) => hasLabel(volume, input.label) && volume.name.includes(input.search ?? ""),
      );
      const page = pageOf(found, ({ name }) => name, input);
      return { ...page, items: volumeViews(await admin.reports(), page.items) };
    },
  }),
  "POST /v1/volumes": route({
    summary: "Create a thin volume, with its snapshot schedule and its hosts",
    role: "operator",
    forProjects: true,
    commands: ["volume create", "volume import"],
    input: z.object({
      name,
      sizeBytes,
      ...protectionInput,
      encrypt: about(z.boolean().default(false), "this cannot be changed later"),
      limits: limitsField,
      labels: labelsField,
      project: projectField,
      loopback: loopbackField,
      keep: about(keepRule.optional(), "take snapshots on a schedule, with this retention"),
      hosts: about(
        z.array(hostName).max(limitsOfEach.grants.max).optional(),
        "the iSCSI names of known hosts that may use it",
      ),
      newHost: about(hostName.optional(), "the iSCSI name of a host to add, which may use it"),
      chap: about(chapField.optional(), "the credentials of the new host"),
      uuid: uuidField,
    }),
    needs: { chap: "newHost" },
    reply: volumeWithSecret,
    act: async (admin, input) => {
      const { name, sizeBytes, encrypt, uuid = admin.newId(), project = admin.project } = input;
      const { copies = copiesDefault, ...form } = protectionAskedFor(admin.state, input);
      const access = { project, loopback: input.loopback };
      const notes = { limits: input.limits, labels: input.labels };
      const wanted = { name, sizeBytes, copies, ...form, uuid, ...access, ...notes };
      await requireSchedules(admin, wanted, encrypt);
      return createEquippedVolume(admin, wanted, encrypt, input);
    },
  }),
  "GET /v1/codes": route({
    summary: "Compare the numbers of copies and the erasure codes on this cluster",
    role: "viewer",
    forProjects: true,
    commands: ["volume codes"],
    input: z.object({
      uptime: about(z.number().min(0).max(1).default(0.99), "share of the time that a brick is up"),
    }),
    reply: listOf(protection),
    act: async (admin, { uptime }) => ({
      items: protections(await admin.fresh(), await admin.stats(), uptime, admin.project),
    }),
  }),
  "POST /v1/volumes/{name}/resize": route({
    summary: "Change the size of a volume",
    role: "operator",
    forProjects: true,
    commands: ["volume resize"],
    input: z.object({
      name,
      sizeBytes,
      shrink: about(
        z.boolean().default(false),
        "allow a smaller size; data beyond the new end is lost for good",
      ),
      acceptLoss: about(
        z.boolean().optional(),
        "shrink even if a partition, GPT or file system reaches further",
      ),
      force: forceField,
    }),
    needs: { force: "shrink", acceptLoss: "shrink" },
    reply: volume,
    act: resizeVolume,
  }),
  "POST /v1/volumes/{name}/rename": route({
    summary: "Give a volume and its iSCSI target another name; its WWN and all else stay",
    role: "operator",
    forProjects: true,
    commands: ["volume rename"],
    input: z.object({
      name,
      to: about(name, "the new name"),
      force: forceField,
      ifAccessVersion: ifSameAccess,
    }),
    reply: volume,
    act: renameVolume,
  }),
  "POST /v1/volumes/{name}/set": route({
    summary: "Change a volume's copies, code, compression or device class; what is absent stays",
    role: "operator",
    forProjects: true,
    commands: ["volume set"],
    input: z.object({
      name,
      ...protectionInput,
      now: about(z.boolean().default(false), "convert the data that it has now, cold or not"),
    }),
    reply: volume,
    act: async (admin, { name, ...asked }) => {
      const despiteLocks = admin.requester.caller!.role === "admin";
      // Fragments are cold anyway, and `coldAtMs` tells the status that some may be left.
      const now = asked.now || asked.code === "off";
      const change = {
        ...protectionAskedFor(admin.state, asked),
        ...(now && { now }),
        despiteLocks,
      };
      return changeIfItFits(admin, { type: "protectVolume", name, ...change });
    },
  }),
  "POST /v1/volumes/{name}/pin": route({
    summary: "Keep a full copy of a volume on one brick",
    role: "operator",
    commands: ["volume pin"],
    input: z.object({ name, brick: about(brickNumber.optional(), "absent: unpin the volume") }),
    reply: volume,
    act: (admin, { name, brick = null }) =>
      changeIfItFits(admin, { type: "pinVolume", name, brick }),
  }),
  "POST /v1/volumes/{name}/move": route({
    summary: "Give a volume, with its snapshots, to a project or to none",
    role: "admin",
    commands: ["volume move"],
    input: z.object({ name, project: projectField }),
    reply: volume,
    act: (admin, input) => admin.changeVolume({ type: "moveVolume", ...input }),
  }),
  "POST /v1/volumes/{name}/limit": route({
    summary: "Limit the IOPS and bandwidth of a volume",
    role: "operator",
    commands: ["volume limit"],
    input: z.object({ name, ...limitInput }),
    reply: volume,
    act: (admin, input) => admin.changeVolume({ type: "limitVolume", ...input }),
  }),
  "POST /v1/volumes/{name}/label": route({
    summary: "Set or remove labels of a volume; the others stay",
    role: "operator",
    forProjects: true,
    commands: ["volume label"],
    input: z.object({
      name,
      set: labelsField,
      remove: about(z.array(labelKey).max(labelsMax).default([]), "the keys of labels to remove"),
    }),
    reply: volume,
    act: (admin, { name, set = {}, remove }) => {
      const both = remove.find((key) => Object.hasOwn(set, key));
      if (both === undefined) return admin.changeVolume({ type: "labelVolume", name, set, remove });
      throw new Refusal("invalid", `label ${both} cannot be both set and removed; choose one`);
    },
  }),
  "POST /v1/volumes/{name}/delete": route({
    summary: "Delete a volume; it can be restored for a day",
    role: "operator",
    forProjects: true,
    commands: ["volume delete", "volume prune"],
    input: z.object({
      name,
      force: forceField,
      now: about(z.boolean().default(false), "destroy the data at once"),
      withSnapshots: about(z.boolean().optional(), "and its snapshots; else 409 if it has any"),
      ifAccessVersion: ifSameAccess,
      keepSnapshots,
      unattended: about(
        z.boolean().default(false),
        "once it is destroyed, the kept snapshots of schedules with a selector expire by age",
      ),
    }),
    needs: { withSnapshots: "now" },
    excludes: { withSnapshots: "keepSnapshots", unattended: "withSnapshots" },
    reply: z.object({
      uuid: z.string(),
      deleted: about(deletedVolume.optional(), "absent: it is destroyed"),
      snapshots: snapshotsLeft,
    }),
    act: async (admin, input) => {
      const uuid = await deleteVolume(admin, input);
      const state = await admin.fresh();
      const snapshots = lastingSnapshots(state, uuid).length;
      if (state.deleted[uuid] === undefined) return { uuid, snapshots };
      const all = deletedVolumeViews({ ...admin, stats: await admin.stats() });
      return { uuid, deleted: all.find((deleted) => deleted.uuid === uuid), snapshots };
    },
  }),
  "GET /v1/deleted-volumes": route({
    summary: "List deleted volumes that can still be restored, newest first",
    role: "viewer",
    forProjects: true,
    commands: ["volume list"],
    input: z.object({}),
    reply: listOf(deletedVolume),
    act: async (admin) => {
      await admin.fresh();
      return { items: deletedVolumeViews({ ...admin, stats: await admin.stats() }) };
    },
  }),
  "POST /v1/deleted-volumes/{volume}/restore": route({
    summary: "Restore a deleted volume by its name or UUID",
    role: "operator",
    forProjects: true,
    commands: ["volume undelete", "claim undelete"],
    input: z.object({
      volume: name,
      as: about(name.optional(), "a new name, if another volume has the old one"),
      labels: about(labelsField, "labels to set on it; the others stay"),
    }),
    reply: volume,
    act: (admin, { volume, as, labels }) => undeleteVolume(admin, volume, as, labels),
  }),
  "POST /v1/deleted-volumes/{volume}/destroy": route({
    summary: "Destroy a deleted volume for good, by its name or UUID",
    role: "operator",
    forProjects: true,
    commands: ["volume destroy"],
    input: z.object({ volume: name, keepSnapshots }),
    reply: z.object({ uuid: z.string(), snapshots: snapshotsLeft }),
    act: async (admin, { volume, keepSnapshots }) => {
      const uuid = await destroyVolume(admin, volume, keepSnapshots);
      return { uuid, snapshots: lastingSnapshots(await admin.fresh(), uuid).length };
    },
  }),
  "POST /v1/volumes/{name}/allow": route({
    summary: "Allow a host, or everyone, to use a volume",
    role: "operator",
    forProjects: true,
    commands: ["volume allow"],
    input: z.object({
      name,
      to: about(
        z.union([z.enum(["everyone", "loopback"]), hostName]),
        "a host's iSCSI name; everyone; or loopback: root and the brick's user, at portals on loopback",
      ),
      lun: about(
        lun.nullable().optional(),
        "its LUN at the common target for this host; null: none",
      ),
      exclusive: about(
        z.boolean().optional(),
        "409 if another host has access; none can get it later",
      ),
      readOnly: about(z.boolean().optional(), "the host can neither write nor reserve"),
      secret: about(
        chapSecret.optional(),
        "the CHAP secret of this grant alone; the host need not be known",
      ),
      chap: about(chapField.optional(), "add the host, with these credentials"),
      note: about(grantNote.optional(), "shown with the grant; not secret"),
      hostProject: about(projectName.optional(), "needed for a host of another project"),
      ifAccessVersion,
      force: forceField,
    }),
    excludes: { chap: "secret" },
    reply: volumeWithSecret,
    act: allowVolume,
  }),
  "GET /v1/volumes/{name}/portals": route({
    summary: "Show the target and the portals at which hosts reach a volume",
    role: "viewer",
    forProjects: true,
    input: z.object({ name }),
    reply: attachGrant,
    act: async (admin, { name }) => attachGrantOf(await admin.fresh(), admin.volume(name)),
  }),
  "POST /v1/volumes/{name}/attach-tokens": route({
    summary: "Make a token with which one Linux host can attach a volume; only this reply has it",
    role: "operator",
    forProjects: true,
    commands: ["volume attach-token", "attach"],
    input: z.object({ name, minutes: tokenMinutes }),
    reply: z.object({ token: z.string(), minutes: z.int() }),
    act: async (admin, { name, minutes }) => {
      const { uuid } = await admin.freshVolume(name);
      const id = admin.deps.random(8).toString("hex");
      const nowMs = admin.wallMs();
      const { maker, expiresMs } = admin.madeByCaller(nowMs + minutes * 60_000);
      const lifeMs = Math.max(0, Math.round(expiresMs - nowMs));
      await admin.submit({ type: "addAttachToken", id, uuid, lifeMs, maker });
      const token = attachTokenText(admin.clusterSecret, id);
      return { token, minutes: Math.floor(lifeMs / 60_000) };
    },
  }),
  "POST /v1/volumes/{name}/deny": route({
    summary: "Revoke the access of everyone, or of a host, whose commands are then fenced",
    role: "operator",
    forProjects: true,
    commands: ["volume deny"],
    input: z.object({
      name,
      to: about(z.union([z.literal("everyone"), hostName]), "a host's iSCSI name, or everyone"),
      ifAccessVersion,
      force: forceField,
    }),
    reply: volume,
    act: denyVolume,
  }),
  "POST /v1/volumes/{name}/forget-host": route({
    summary: "Declare that a host which is away or fenced has stopped using a volume",
    role: "operator",
    forProjects: true,
    commands: ["volume forget-host"],
    input: z.object({ name, host: about(hostName, "the host's iSCSI name") }),
    reply: z.object({
      name,
      host: initiatorName,
      sessions: about(count, "the old sessions that were forgotten"),
    }),
    act: forgetHost,
  }),
};
