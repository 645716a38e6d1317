import { createHash } from "node:crypto";
import { Agent as HttpAgent, type IncomingMessage, request as requestHttp } from "node:http";
import { Agent as HttpsAgent, request as requestHttps } from "node:https";
import { setTimeout as pause } from "node:timers/promises";
import { AwsV4Signer } from "aws4fetch";
import { StoreError } from "./backup-store.ts";
import type { S3Place } from "./s3-address.ts";
import {
  codeOfReply,
  faultOfConnection,
  faultOfReply,
  mayPass,
  type S3Reply,
} from "./s3-faults.ts";

/** Signs and sends requests to an S3-compatible store, and retries transient failures. */

const replyBytesMax = 1024 ** 3;
/** The timeout for connecting, and for an idle connection during a request. */
const silenceMsMax = 30_000;
const connectionsMax = 32;
const firstPauseMs = 200;

export interface S3Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
}

export interface S3ClientOptions {
  /** How many times a request is sent before its failure is reported. */
  readonly attemptsMax?: number;
  /** Replaces the default agent, for stores with a self-signed certificate. */
  readonly agent?: HttpsAgent;
}

export interface S3Request {
  readonly method: "GET" | "HEAD" | "PUT" | "POST" | "DELETE";
  /** The key within the bucket, or "" for a request about the bucket itself. */
  readonly key: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: readonly Buffer[];
  /** Error codes, such as "NoSuchKey", to return as a reply instead of throwing. */
  readonly expected?: readonly string[];
}

export class S3Client {
  readonly place: S3Place;
  readonly #credentials: S3Credentials;
  readonly #attemptsMax: number;
  readonly #agent: HttpAgent;
  /** A cache of signing keys, which are derived once a day. */
  readonly #keys = new Map<string, ArrayBuffer>();

  constructor(place: S3Place, credentials: S3Credentials, options: S3ClientOptions = {}) {
    this.place = place;
    this.#credentials = credentials;
    this.#attemptsMax = options.attemptsMax ?? 6;
    const Agent = place.origin.startsWith("https:") ? HttpsAgent : HttpAgent;
    this.#agent =
      options.agent ?? new Agent({ keepAlive: true, maxSockets: connectionsMax, timeout: 60_000 });
  }

  async call(asked: S3Request): Promise<S3Reply> {
    for (let attempt = 1; ; attempt += 1) {
      const outcome = await this.#try(asked);
      if ("reply" in outcome) return outcome.reply;
      if (!outcome.mayPass || attempt >= this.#attemptsMax) throw outcome.fault;
      // Exponential backoff with jitter, so that bricks do not all retry at once.
      await pause(firstPauseMs * 2 ** (attempt - 1) * (0.5 + Math.random()));
    }
  }

  close(): void {
    this.#agent.destroy();
  }

  async #try(asked: S3Request): Promise<Outcome> {
    const { origin } = this.place;
    let reply: S3Reply;
    try {
      reply = await this.#send(asked);
    } catch (error) {
      const fault = faultOfConnection(origin, error);
      return { fault, mayPass: fault.fault === "unreachable" };
    }
    const isDone = reply.status >= 200 && reply.status < 300;
    if (isDone || asked.expected?.includes(codeOfReply(reply))) return { reply };
    return { fault: faultOfReply(this.place, reply), mayPass: mayPass(reply) };
  }

  async #send({ method, key, query, headers, body = [] }: S3Request): Promise<S3Reply> {
    const { origin, region, bucket, prefix } = this.place;
    // Percent-encode the path before signing, because some stores verify it exactly as sent.
    const path = key === "" ? [bucket] : [bucket, ...`${prefix}${key}`.split("/")];
    const url = new URL(`${origin}/${path.map(encodeURIComponent).join("/")}`);
    for (const [name, value] of Object.entries(query ?? {})) url.searchParams.set(name, value);
    const sizeBytes = body.reduce((sum, part) => sum + part.length, 0);
    const sends = method === "PUT" || method === "POST";
    const signed = await new AwsV4Signer({
      ...this.#credentials,
      method,
      url: url.href,
      // Stores with Object Lock require Content-MD5, and all others verify it.
      headers: { ...headers, ...(sends ? { "content-md5": md5Of(body) } : {}) },
      service: "s3",
      region,
      cache: this.#keys,
    }).sign();
    const request = (origin.startsWith("https:") ? requestHttps : requestHttp)(signed.url, {
      method,
      agent: this.#agent,
      timeout: silenceMsMax,
      headers: {
        ...Object.fromEntries(signed.headers),
        ...(sends ? { "content-length": sizeBytes } : {}),
      },
    });
    const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
    request.on("response", resolve);
    request.on("error", reject);
    request.on("timeout", () => request.destroy(new Error(silence)));
    for (const part of body) request.write(part);
    request.end();
    const response = await promise;
    const found = await readReply(response);
    return { status: response.statusCode ?? 0, headers: response.headers, body: found };
  }
}

type Outcome =
  | { readonly reply: S3Reply }
  | { readonly fault: StoreError; readonly mayPass: boolean };

const silence = `no data came for ${silenceMsMax / 1000} seconds`;

function md5Of(parts: readonly Buffer[]): string {
  const sum = createHash("md5");
  for (const part of parts) sum.update(part);
  return sum.digest("base64");
}

async function readReply(response: IncomingMessage): Promise<Buffer> {
  const parts: Buffer[] = [];
  let sizeBytes = 0;
  for await (const part of response) {
    sizeBytes += part.length;
    if (sizeBytes > replyBytesMax) throw new StoreError("wrong", "the store's answer is too large");
    parts.push(part);
  }
  return parts.length === 1 ? parts[0]! : Buffer.concat(parts);
}
