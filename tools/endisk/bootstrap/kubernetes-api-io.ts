import { readFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { join } from "node:path";
import { z } from "zod";
import { MiB } from "../../../brick/sizes.ts";
import { readBody } from "../../../control/api/read-body-io.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { UsageError } from "../command-line/options.ts";

/** The few calls that a brick makes to Kubernetes' API server, as its pod's service account. */

const accountFolder = "/var/run/secrets/kubernetes.io/serviceaccount";
const callMsMax = 10_000;
const replyBytesMax = 16 * MiB;

/** A Secret as it was read. It has no version if it does not exist. */
export interface Secret {
  readonly name: string;
  readonly version?: string;
  readonly data: Readonly<Record<string, string>>;
}

const texts = z.record(z.string(), z.string());
const secretObject = z.object({
  metadata: z.object({ resourceVersion: z.string() }),
  data: texts.optional(),
});

export async function getSecret(name: string): Promise<Secret> {
  return secretOf(name, await call(secretObject, "GET", `/api/v1/{}/secrets/${name}`));
}

/**
 * Sets these keys, and removes those with null, unless the Secret has changed since it was read.
 * @returns false if it has.
 * @throws CommandError `unavailable`, as all calls here do. The change may still be applied then.
 */
export async function changeSecret(
  secret: Secret,
  changes: Readonly<Record<string, string | null>>,
): Promise<boolean> {
  const { name } = secret;
  const path = `/api/v1/{}/secrets/${name}`;
  let { version } = secret;
  if (version === undefined) {
    // Unlike POST, server-side apply names its object, so a Role can limit it to these Secrets.
    const empty = { apiVersion: "v1", kind: "Secret", metadata: { name } };
    const applied = ["apply-patch+yaml", empty] as const;
    const object = await call(secretObject, "PATCH", `${path}?fieldManager=endisk`, applied);
    const made = secretOf(name, object);
    if (made.version === undefined || Object.keys(made.data).length > 0) return false;
    version = made.version;
  }
  const data = Object.entries(changes).map(([key, text]) => [
    key,
    text && Buffer.from(text).toString("base64"),
  ]);
  const patch = { metadata: { resourceVersion: version }, data: Object.fromEntries(data) };
  return (await call(secretObject, "PATCH", path, ["merge-patch+json", patch])) !== null;
}

function secretOf(name: string, object: z.infer<typeof secretObject> | null): Secret {
  if (object === null) return { name, data: {} };
  const data = Object.entries(object.data ?? {}).map(([key, encoded]) => [
    key,
    Buffer.from(encoded, "base64").toString(),
  ]);
  return { name, version: object.metadata.resourceVersion, data: Object.fromEntries(data) };
}

const daemonSet = z.object({
  spec: z.object({
    selector: z.object({ matchLabels: texts }),
    template: z.object({ spec: z.object({ containers: z.array(z.unknown()).min(1) }) }),
  }),
  status: z.object({ desiredNumberScheduled: z.int().min(0) }),
});
const podList = z.object({
  items: z.array(z.object({ spec: z.object({ nodeName: z.string().optional() }) })),
});

/** The nodes of a DaemonSet's pods, and a pod's containers. Null until all pods have a node. */
export async function daemonSetLayout(
  name: string,
): Promise<{ nodes: string[]; containerCount: number } | null> {
  const set = await call(daemonSet, "GET", `/apis/apps/v1/{}/daemonsets/${name}`);
  if (set === null) throw unavailable(`there is no DaemonSet ${name}`);
  const labels = Object.entries(set.spec.selector.matchLabels).map((pair) => pair.join("="));
  const path = `/api/v1/{}/pods?labelSelector=${encodeURIComponent(labels.join())}`;
  const pods = await call(podList, "GET", path);
  const nodes = [...new Set(pods?.items.flatMap(({ spec }) => spec.nodeName ?? []))];
  // The status says 0 until the DaemonSet's controller has first counted the nodes.
  const wanted = set.status.desiredNumberScheduled;
  if (wanted === 0 || nodes.length < wanted) return null;
  return { nodes, containerCount: set.spec.template.spec.containers.length };
}

/** `{}` in the path stands for the pod's namespace. Null means "not found" or "conflict". */
async function call<Reply>(
  schema: z.ZodType<Reply>,
  method: "GET" | "PATCH",
  path: string,
  body?: readonly [type: string, content: object],
): Promise<Reply | null> {
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = process.env;
  if (!host) throw new UsageError("--kubernetes needs a pod: KUBERNETES_SERVICE_HOST is not set");
  // The kubelet renews the token every hour.
  const read = (name: string) => readFileSync(join(accountFolder, name), "utf8").trim();
  const options = {
    ...{ host, port, method, ca: read("ca.crt"), agent: false },
    path: path.replace("{}", `namespaces/${read("namespace")}`),
    signal: AbortSignal.timeout(callMsMax),
    headers: {
      authorization: `Bearer ${read("token")}`,
      ...(body && { "content-type": `application/${body[0]}` }),
    },
  };
  let status: number;
  let answer: unknown;
  try {
    const reply = await new Promise<IncomingMessage>((resolve, reject) => {
      const sent = request(options, resolve).on("error", reject);
      sent.end(body && JSON.stringify(body[1]));
    });
    status = reply.statusCode!;
    answer = JSON.parse(String(await readBody(reply, replyBytesMax)));
  } catch (error) {
    // The parser's message would quote the reply, which may be a Secret.
    const why = error instanceof SyntaxError ? "its answer is not JSON" : (error as Error).message;
    throw unavailable(why);
  }
  if (status === 404 || status === 409) return null;
  return replyIn(schema, status, answer);
}

/** Checks a parsed answer, which is null if it was too large. Errors quote none of its secrets. */
export function replyIn<Reply>(schema: z.ZodType<Reply>, status: number, answer: unknown): Reply {
  if (status >= 300) {
    const message = z.object({ message: z.string() }).safeParse(answer).data?.message;
    // An admission policy or webhook may quote the Secret that it refuses, in base64 or decoded.
    throw unavailable(message?.replaceAll(/[\w+/=-]{40,}/g, "(hidden)") ?? `status ${status}`);
  }
  if (answer === null) throw unavailable(`its answer is larger than ${replyBytesMax} bytes`);
  const { data, error } = schema.safeParse(answer);
  if (error === undefined) return data;
  throw unavailable(`its answer has no valid ${error.issues[0]!.path.join(".") || "object"}`);
}

function unavailable(why: string): CommandError {
  return new CommandError(exitCode.unavailable, `Kubernetes' API server: ${why}`);
}
