import { z } from "zod";
import { type ChapRecord, chapAlgorithms } from "../../../brick/cluster/initiator-records.ts";
import { canonicalName } from "../../../brick/logical-unit/iscsi-name.ts";
import { initiatorName } from "../../state/access-schema.ts";
import { chapUser } from "../../state/values.ts";
import { pageInput, pageOf } from "../admin/lists.ts";
import { answerFrom, type RouteContext, route } from "../admin/route.ts";
import { makeChapSecret, sealedChap, wrongSecret } from "../chap-secret.ts";
import { nothing } from "../cluster/cluster-routes.ts";
import { hostsOf } from "../http/views.ts";
import { host, listOf } from "../resources/cluster-resources.ts";

/** Upper case is allowed, as on the command line: initiators compare names without it. */
const name = z.preprocess(
  (given) => (typeof given === "string" ? (canonicalName(given) ?? given) : given),
  initiatorName,
);

const secret = z
  .string()
  .superRefine((text, context) => {
    const wrong = wrongSecret(text);
    if (wrong !== null) context.addIssue({ code: "custom", message: wrong });
  })
  .meta({ description: "12 to 128 printable characters; Windows takes 16 at most" });

const chap = z.object({
  user: chapUser.optional().meta({ description: "absent: the host's iSCSI name" }),
  secret: secret.optional().meta({ description: "absent: one is made, and shown in the reply" }),
  weakest: z
    .enum(chapAlgorithms)
    .default("sha256")
    .meta({ description: "the weakest hash to accept; Windows, ESXi and QEMU know only md5" }),
  mutual: z
    .object({ user: chapUser, secret })
    .optional()
    .meta({ description: "how the target proves itself in return" }),
});

const madeSecret = z
  .string()
  .optional()
  .meta({ description: "the secret that was made; it is shown only here" });

export const hostRoutes = [
  route({
    method: "GET",
    path: "/v1/hosts",
    summary: "List the hosts, and what each may use and uses now",
    role: "viewer",
    commands: ["initiator list"],
    input: z.object(pageInput),
    reply: listOf(host),
    act: (context, input) =>
      answerFrom(context, ({ status, initiators, activity }) =>
        pageOf(hostsOf(initiators, status.volumes, activity), (one) => one.name, input),
      ),
  }),
  route({
    method: "GET",
    path: "/v1/hosts/{name}",
    summary: "Show a host",
    role: "viewer",
    commands: ["initiator show"],
    input: z.object({ name }),
    reply: host,
    act: (context, asked) => hostCalled(context, asked.name),
  }),
  route({
    method: "POST",
    path: "/v1/hosts",
    summary: "Add a host by its iSCSI name, and how it proves itself",
    role: "admin",
    commands: ["initiator add"],
    input: z.object({
      name,
      chap: chap.optional().meta({
        description: "absent: the host is identified by its name alone, which anyone can claim",
      }),
      replace: z
        .boolean()
        .default(false)
        .meta({ description: "it is known already: replace what it had to prove until now" }),
    }),
    reply: z.object({ host, secret: madeSecret }),
    act: async (context, asked) => {
      const made = asked.chap === undefined ? null : sealed(context, asked.name, asked.chap);
      const { backend } = context;
      const added = await backend.initiatorSet(asked.name, made?.record ?? null, asked.replace);
      if (!added.ok) return added;
      const found = await hostCalled(context, asked.name);
      return found.ok ? { ok: true, value: { host: found.value, ...made?.shown } } : found;
    },
  }),
  route({
    method: "POST",
    path: "/v1/hosts/{name}/remove",
    summary: "Remove a host that has access to no volume",
    role: "admin",
    commands: ["initiator remove"],
    input: z.object({ name }),
    reply: z.object({}),
    act: async ({ backend }, asked) => nothing(await backend.initiatorRemove(asked.name)),
  }),
  route({
    method: "POST",
    path: "/v1/discovery-chap",
    summary: "Set the credentials that every discovery session needs",
    role: "admin",
    commands: ["discovery chap set"],
    input: chap,
    reply: z.object({ user: z.string(), secret: madeSecret }),
    act: async (context, asked) => {
      const { record, shown } = sealed(context, null, asked);
      const reply = await context.backend.discoveryChap(record);
      return reply.ok ? { ok: true, value: { user: record.user, ...shown } } : reply;
    },
  }),
  route({
    method: "POST",
    path: "/v1/discovery-chap/clear",
    summary: "Let hosts use their own credentials for discovery again",
    role: "admin",
    commands: ["discovery chap clear"],
    input: z.object({}),
    reply: z.object({}),
    act: async ({ backend }) => nothing(await backend.discoveryChap(null)),
  }),
];

async function hostCalled(context: RouteContext, name: string) {
  const view = await context.watch.look();
  if (!view.ok) return view;
  const { initiators, status, activity } = view.value;
  const found = hostsOf(initiators, status.volumes, activity).find((one) => one.name === name);
  if (found !== undefined) return { ok: true, value: found } as const;
  const fault = { code: "not_found", message: `there is no host ${name}` } as const;
  return { ok: false, fault } as const;
}

/** The credentials for the cluster, and what the reply shows of them: a secret that was made. */
function sealed(
  { clusterSecret, random }: RouteContext,
  initiator: string | null,
  given: z.output<typeof chap>,
): { record: ChapRecord; shown: { secret?: string } } {
  const { weakest, mutual } = given;
  const user = given.user ?? initiator ?? "discovery";
  const own = given.secret === undefined ? makeChapSecret(random) : Buffer.from(given.secret);
  const back = mutual === undefined ? null : { ...mutual, secret: Buffer.from(mutual.secret) };
  const credentials = { initiator, user, secret: own, weakest, mutual: back };
  const record = sealedChap(clusterSecret, credentials, random);
  return { record, shown: given.secret === undefined ? { secret: own.toString("ascii") } : {} };
}
