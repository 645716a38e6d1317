import { z } from "zod";
import { own } from "../../../brick/cluster/records/accounts.ts";
import {
  type ChapRecord,
  chapAlgorithms,
} from "../../../brick/cluster/records/initiator-records.ts";
import { canonicalName } from "../../../brick/logical-unit/iscsi-name.ts";
import { initiatorName } from "../../state/hosts/access-schema.ts";
import { chapUser } from "../../state/values.ts";
import type { Admin } from "../admin/admin.ts";
import { pageInput, pageOf } from "../admin/lists.ts";
import { Refusal } from "../admin/refusal.ts";
import { route } from "../admin/route.ts";
import { hostViews } from "../admin/views.ts";
import { makeChapSecret, sealedChap, chapSecret as secret } from "../chap-secret.ts";
import { type Host, host } from "../resources/cluster-resources.ts";
import { about, listOf } from "../resources/fields.ts";
import { projectField } from "../resources/project-resources.ts";

/** Accepts upper case, as the command line does, because iSCSI names are case-insensitive. */
const name = z.preprocess(
  (given) => (typeof given === "string" ? (canonicalName(given) ?? given) : given),
  initiatorName,
);

const chap = z.object({
  user: chapUser.optional().meta({ description: "absent: the host's iSCSI name" }),
  secret: secret.optional().meta({ description: "absent: one is made, and shown in the reply" }),
  weakest: z
    .enum(chapAlgorithms)
    .default("sha256")
    .meta({ description: "the weakest hash to accept; Windows, ESXi and QEMU support only md5" }),
  mutual: z
    .object({ user: chapUser, secret })
    .optional()
    .meta({ description: "the target's credentials, for mutual CHAP" }),
});

const madeSecret = z
  .string()
  .optional()
  .meta({ description: "the secret that was made; it is shown only here" });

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
      const { record = null, secret } = chap === undefined ? {} : sealed(admin, name, chap);
      const known = own((await admin.fresh()).initiators, name);
      // A repeated call with the same credentials succeeds.
      const isThere = known !== undefined && (project ?? admin.project) === known.project;
      if (!isThere || credentialsKey(known.chap) !== credentialsKey(record)) {
        await admin.submit({ type: "setInitiator", name, chap: record, replace, project });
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
    summary: "Remove a host that has access to no volume",
    role: "operator",
    forProjects: true,
    commands: ["host remove"],
    input: z.object({ name }),
    reply: z.object({}),
    act: (admin, { name }) => admin.change({ type: "removeInitiator", name }),
  }),
  "POST /v1/discovery-chap": route({
    summary: "Set the credentials that every discovery session needs",
    role: "operator",
    commands: ["discovery chap set"],
    input: chap,
    reply: z.object({ user: z.string(), weakest: z.enum(chapAlgorithms), secret: madeSecret }),
    act: async (admin, input) => {
      const { record, secret } = sealed(admin, null, input);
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

async function showHost(admin: Admin, name: string): Promise<Host> {
  const found = (await allHosts(admin)).find((host) => host.name === name);
  if (found === undefined) throw new Refusal("not_found", `there is no host ${name}`);
  return found;
}

/** A value for comparing credentials. Their ciphertexts differ even if the secrets are equal. */
function credentialsKey(chap: ChapRecord | null): string {
  const { user, secret, weakest, mutual } = chap ?? {};
  return [user, secret?.fingerprint, weakest, mutual?.user, mutual?.secret.fingerprint].join(" ");
}

/** Returns the credentials as the cluster stores them, and the secret if one had to be made. */
function sealed(admin: Admin, initiator: string | null, given: z.output<typeof chap>) {
  const { random } = admin.deps;
  const user = given.user ?? initiator ?? "discovery";
  const secret = given.secret ?? makeChapSecret(random).toString("ascii");
  const mutual = given.mutual
    ? { ...given.mutual, secret: Buffer.from(given.mutual.secret) }
    : null;
  const credentials = { ...given, initiator, user, secret: Buffer.from(secret), mutual };
  const record = sealedChap(admin.clusterSecret, credentials, random);
  return { record, secret: given.secret === undefined ? secret : undefined };
}
