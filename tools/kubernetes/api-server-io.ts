import { readFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { Agent, request } from "node:https";
import { join } from "node:path";
import { z } from "zod";
import { MiB } from "../../brick/sizes.ts";
import { readBody } from "../../control/api/read-body-io.ts";
import { UsageError } from "../endisk/command-line/options.ts";
import { CommandError, exitCode } from "../exit-codes.ts";

/** Calls Kubernetes' API server as the pod's service account. */

const accountFolder = "/var/run/secrets/kubernetes.io/serviceaccount";
const callMsMax = 10_000;
const replyBytesMax = 16 * MiB;

/** The calls of one round share a connection. */
const agent = new Agent({ keepAlive: true, timeout: 1000 });

/** The method and the content type of each verb. */
const verbs = {
  get: ["GET", "json"],
  create: ["POST", "json"],
  delete: ["DELETE", "json"],
  patch: ["PATCH", "merge-patch+json"],
  apply: ["PATCH", "apply-patch+yaml"],
} as const;

/** Labels, annotations or data. Kubernetes leaves empty ones out. */
export const texts = z.record(z.string(), z.string()).default({});

/**
 * `{}` in the path stands for the pod's namespace. Null means "not found" or "conflict".
 * @throws CommandError `unavailable`. A change may still be applied then.
 */
export async function callServer<Reply>(
  schema: z.ZodType<Reply>,
  verb: keyof typeof verbs,
  path: string,
  body?: object,
): Promise<Reply | null> {
  const [method, type] = verbs[verb];
  const content = Buffer.from(body ? JSON.stringify(body) : "");
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = process.env;
  if (!host) throw new UsageError("this works only in a pod: KUBERNETES_SERVICE_HOST is not set");
  // The kubelet renews the token every hour.
  const read = (name: string) => readFileSync(join(accountFolder, name), "utf8").trim();
  const options = {
    ...{ host, port, method, ca: read("ca.crt"), agent },
    path: path.replace("{}", `namespaces/${read("namespace")}`),
    signal: AbortSignal.timeout(callMsMax),
    headers: {
      authorization: `Bearer ${read("token")}`,
      ...(body && { "content-type": `application/${type}`, "content-length": content.length }),
    },
  };
  let status: number;
  let answer: unknown;
  try {
    const reply = await new Promise<IncomingMessage>((resolve, reject) => {
      const sent = request(options, resolve).on("error", reject);
      sent.end(content);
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
