import { z } from "zod";
import {
  type MirrorRecord,
  mirrorSettingsDefault,
} from "../../../brick/cluster/records/mirrors.ts";
import { siteNamed } from "../../../brick/cluster/records/sites.ts";
import { type MirrorFacts, mirrorViews } from "../../health/mirrors/mirror-status.ts";
import type { Submit } from "../../mirror/mirror-admin.ts";
import type { CommandResult } from "../../state/command-result.ts";
import { mirrorName } from "../../state/mirrors/mirror-schema.ts";
import { snapshotVolumesMax } from "../../state/snapshots/snapshot-schema.ts";
import { siteName, volumeName } from "../../state/values.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal, refusalOf } from "../admin/refusal.ts";
import { route } from "../admin/route.ts";
import { byName } from "../admin/views.ts";
import { about, listOf } from "../resources/fields.ts";
import { type Mirror, mirror, mirrorOptions } from "../resources/mirror-resources.ts";
import { idField } from "../snapshots/snapshot-routes.ts";
import { changedMembers, changedSettings, checkRepeat } from "./mirror-changes.ts";

const named = z.object({ name: mirrorName });
const volumes = z.array(volumeName).max(snapshotVolumesMax);
const disconnect = about(
  z.boolean().default(false),
  "even if hosts use the primary's volumes; their commands then fail",
);
const options = {
  ...mirrorOptions.partial().shape,
  remoteSync: about(volumes.optional(), "network-sync: all volumes that wait as in remote-sync"),
};

/** Only admins change mirrors: they send data out of the cluster, and can stop or lose writes. */
export const mirrorRoutes = {
  "GET /v1/mirrors": route({
    summary: "List the mirrors, with their lag and protection",
    role: "viewer",
    commands: ["mirror status"],
    input: z.object({}),
    reply: listOf(mirror),
    act: async (admin) => ({ items: mirrorViews(await factsOf(admin)).sort(byName) }),
  }),
  "POST /v1/mirrors": route({
    summary: "Mirror volumes to a paired site, which creates volumes of the same names",
    role: "admin",
    commands: ["mirror create"],
    input: named.extend({
      volumes: volumes.min(1, "name at least one volume"),
      to: about(siteName, "the other site"),
      ...options,
      id: idField,
    }),
    reply: mirror,
    act: async (admin, { name, to, volumes: add, id = admin.newId(), ...given }) => {
      const site = siteNamed(await admin.fresh(), to)?.id;
      if (site === undefined) {
        throw new Refusal("not_found", `there is no site ${to}; see \`endisk site list\``);
      }
      const known = admin.state.mirrors[id];
      const settings = changedSettings(mirrorSettingsDefault, given);
      const volumes = changedMembers(admin, [], settings, { ...given, add });
      const wanted = { id, name, site, settings, volumes, compareAll: false };
      if (known !== undefined) checkRepeat(known, wanted);
      else await carryOut(admin, (submit) => admin.node.mirrors.set(wanted, submit));
      return showMirror(admin, name);
    },
  }),
  "GET /v1/mirrors/{name}": route({
    summary: "Show a mirror",
    role: "viewer",
    commands: ["mirror status"],
    input: named,
    reply: mirror,
    act: (admin, { name }) => showMirror(admin, name),
  }),
  "POST /v1/mirrors/{name}/set": route({
    summary:
      "Change a mirror's settings or volumes, at its primary; absent fields stay as they are",
    role: "admin",
    commands: ["mirror set"],
    input: named.extend({
      ...options,
      add: about(volumes.optional(), "volumes that join"),
      remove: about(volumes.optional(), "volumes that leave; both sites keep them"),
      compareAll: about(z.boolean().default(false), "compare all data of both sites once"),
    }),
    reply: mirror,
    act: async (admin, { name, compareAll, ...given }) => {
      const { id, site, members, settings: before } = await freshMirror(admin, name);
      const settings = changedSettings(before, given);
      const volumes = changedMembers(admin, members, settings, given);
      const wanted = { id, name, site, settings, volumes, compareAll };
      await carryOut(admin, (submit) => admin.node.mirrors.set(wanted, submit));
      return showMirror(admin, name);
    },
  }),
  "POST /v1/mirrors/{name}/failover": route({
    summary: "Begin to make this site the primary; it is complete once `pending` is false",
    role: "admin",
    commands: ["mirror failover"],
    input: named.extend({
      force: about(z.boolean().default(false), "without the other site; this can lose writes"),
      disconnect,
    }),
    reply: mirror,
    act: async (admin, { name, ...how }) => {
      const { id } = await freshMirror(admin, name);
      await carryOut(admin, (submit) => admin.node.mirrors.failOver(id, how, submit));
      return showMirror(admin, name);
    },
  }),
  "POST /v1/mirrors/{name}/demote": route({
    summary: "Stop serving hosts, and begin to make this site a secondary",
    role: "admin",
    commands: ["mirror demote"],
    input: named.extend({ disconnect }),
    reply: mirror.extend({
      cancellation: about(
        z.string().optional(),
        "if this has cancelled a planned failover: which site serves hosts now, in words",
      ),
    }),
    act: async (admin, { name, disconnect }) => {
      const { mirrors } = admin.node;
      const before = await freshMirror(admin, name);
      await carryOut(admin, (submit) => mirrors.demote(before.id, disconnect, submit));
      const cancels = before.role === "secondary" && before.task === "failover";
      const cancellation = cancels ? await mirrors.cancellationText(before) : undefined;
      return { ...(await showMirror(admin, name)), cancellation };
    },
  }),
  "POST /v1/mirrors/{name}/delete": route({
    summary: "Begin to delete a mirror; both sites keep its volumes",
    role: "admin",
    commands: ["mirror delete"],
    input: named.extend({
      force: about(z.boolean().default(false), "at this site alone, without the other one"),
    }),
    reply: z.object({
      mirror: about(mirror.optional(), "absent once it is deleted"),
      uncopied: about(
        z.array(z.string()),
        "volumes whose first copy was not complete; the secondary removes it",
      ),
    }),
    act: async (admin, { name, force }) => {
      const { id, members } = await freshMirror(admin, name);
      const uncopied = members.flatMap(({ uuid, isCopied }) =>
        isCopied ? [] : admin.volume(uuid).name,
      );
      await carryOut(admin, (submit) => admin.node.mirrors.delete(id, force, submit));
      return { mirror: mirrorViews(await factsOf(admin)).find((left) => left.id === id), uncopied };
    },
  }),
};

async function freshMirror(admin: Admin, name: string): Promise<MirrorRecord> {
  const found = Object.values((await admin.fresh()).mirrors).find((mirror) => mirror.name === name);
  if (found === undefined) throw new Refusal("not_found", `there is no mirror ${name}`);
  return found;
}

async function showMirror(admin: Admin, name: string): Promise<Mirror> {
  const record = await freshMirror(admin, name);
  return mirrorViews(await factsOf(admin), [record])[0]!;
}

async function factsOf(admin: Admin): Promise<MirrorFacts> {
  return { state: await admin.fresh(), stats: await admin.stats(), wallMs: admin.wallMs() };
}

/** Makes a change in the caller's name. One without effect succeeds, so it is safe to repeat. */
export async function carryOut(admin: Admin, change: (submit: Submit) => Promise<CommandResult>) {
  const by = admin.requester.caller?.by;
  const result = await change((command) => admin.node.control.submit(command, by));
  if (!result.ok && result.fault.code !== "no_change") throw refusalOf(result.fault);
}
