import { z } from "zod";
import { own } from "../../../brick/cluster/records/accounts.ts";
import {
  type ChapRecord,
  chapAlgorithms,
} from "../../../brick/cluster/records/initiator-records.ts";
import type { Admin } from "../admin/admin.ts";
import { pageInput, pageOf } from "../admin/lists.ts";
import { Refusal } from "../admin/refusal.ts";
import { route } from "../admin/route.ts";
import { hostViews } from "../admin/views.ts";
import { type Host, host } from "../resources/cluster-resources.ts";
import { about, listOf } from "../resources/fields.ts";
import { projectField } from "../resources/project-resources.ts";
import {
  chapField as chap,
  hostAddition,
  madeSecret,
  hostName as name,
  sealedCredentials,
} from "../volumes/chap-fields.ts";
import { removeHostWithGrants } from "../volumes/volume-access.ts";

export const hostRoutes = {
  "GET /v1/hosts": route({
    summary: "List the hosts, with the volumes that each may use and uses now",
    role: "viewer",
    forProjects: true,
    commands: ["host list"],
    input: z.object(pageInput),
    reply: listOf(host),
    act: async (admin, input) => pageOf(await allHosts(admin), ({ name }) => name, input),
  }),
  "GET /v1/hosts/{name}": route({
    summary: "Show a host",
    role: "viewer",
    forProjects: true,
    commands: ["host show"],
    input: z.object({ name }),
    reply: host,
    act: (admin, { name }) => showHost(admin, name),
  }),
  "POST /v1/hosts": route({
    summary: "Add a host by its iSCSI name, with its CHAP credentials",
    role: "operator",
    forProjects: true,
    commands: ["host add"],
    input: z.object({
      name,
      chap: about(chap.optional(), "absent: only its name identifies it, which anyone can claim"),
      replace: about(z.boolean().default(false), "replace the credentials of an existing host"),
      project: projectField,
    }),
    reply: z.object({ host, secret: madeSecret }),
    act: async (admin, { name, chap, replace, project }) => {
      const known = own((await admin.fresh()).initiators, name);
      const { step, secret } = hostAddition(admin, name, chap, project);
      // A repeated call with the same credentials succeeds.
      const isThere = known !== undefined && (project ?? admin.project) === known.project;
      if (!isThere || credentialsKey(known.chap) !== credentialsKey(step.chap)) {
        await admin.submit({ ...step, replace });
      }
      return { host: await showHost(admin, name), secret };
    },
  }),
  "POST /v1/hosts/{name}/move": route({
    summary: "Give a host to a project or to none",
    role: "admin",
    commands: ["host move"],
    input: z.object({
      name,
      project: projectField,
      keepSecret: about(z.boolean().optional(), "even if its old project knows its secret"),
    }),
    reply: host,
    act: async (admin, input) => {
      await admin.submit({ type: "moveHost", ...input });
      return showHost(admin, input.name);
    },
  }),
  "POST /v1/hosts/{name}/remove": route({
    summary: "Remove a host",
    role: "operator",
    forProjects: true,
    commands: ["host remove"],
    input: z.object({
      name,
      deny: about(
        z.boolean().default(false),
        "revoke its access to volumes; else 409 if it has any",
      ),
      force: about(z.boolean().default(false), "even while it is logged in"),
    }),
    needs: { force: "deny" },
    reply: z.object({}),
    act: (admin, { name, deny, force }) =>
      deny
        ? removeHostWithGrants(admin, name, force)
        : admin.change({ type: "removeInitiator", name }),
  }),
  "POST /v1/discovery-chap": route({
    summary: "Set the credentials that every discovery session needs",
    role: "operator",
    commands: ["discovery chap set"],
    input: chap,
    reply: z.object({ user: z.string(), weakest: z.enum(chapAlgorithms), secret: madeSecret }),
    act: async (admin, input) => {
      const { record, secret } = sealedCredentials(admin, null, input);
      await admin.submit({ type: "setDiscoveryChap", chap: record });
      return { user: record.user, weakest: record.weakest, secret };
    },
  }),
  "POST /v1/discovery-chap/clear": route({
    summary: "Let hosts use their own credentials for discovery again",
    role: "operator",
    commands: ["discovery chap clear"],
    input: z.object({}),
    reply: z.object({}),
    act: (admin) => admin.change({ type: "setDiscoveryChap", chap: null }),
  }),
};

async function allHosts(admin: Admin): Promise<Host[]> {
  return hostViews(await admin.fresh(), await admin.deps.watch.activity());
}

export async function showHost(admin: Admin, name: string): Promise<Host> {
  const found = (await allHosts(admin)).find((host) => host.name === name);
  if (found === undefined) throw new Refusal("not_found", `there is no host ${name}`);
  return found;
}

/** A value for comparing credentials. Their ciphertexts differ even if the secrets are equal. */
function credentialsKey(chap: ChapRecord | null): string {
  const { user, secret, weakest, mutual } = chap ?? {};
  return [user, secret?.fingerprint, weakest, mutual?.user, mutual?.secret.fingerprint].join(" ");
}
