import { createHash } from "node:crypto";
import { Agent as HttpAgent, type IncomingMessage, request as requestHttp } from "node:http";
import { Agent as HttpsAgent, request as requestHttps } from "node:https";
import { setTimeout as pause } from "node:timers/promises";
import { createSecureContext, getCACertificates } from "node:tls";
import { AwsV4Signer } from "aws4fetch";
import { joined, totalBytes } from "../../memory/parts.ts";
import { backoffMs } from "../../platform/pause.ts";
import { DamagedObjectError, objectBytesMax, StoreError } from "./backup-store.ts";
import { proxyEnvFor } from "./proxy-io.ts";
import type { S3Place } from "./s3-address.ts";
import {
  codeOfReply,
  faultOfConnection,
  faultOfReply,
  mayPass,
  type S3Reply,
} from "./s3-faults.ts";

/** Signs and sends requests to an S3-compatible store, and retries transient failures. */

/** The limit of any reply but an object's data. A page of a listing has less than 2 MiB. */
const textBytesMax = 4 * 1024 ** 2;
/** A request times out after a minute, plus the time that its bytes take at this rate. */
const bytesPerMsMin = 8;
const requestMsMin = 60_000;
const deadlineCheckEveryMs = 5000;
/** The timeout for connecting, and for an idle connection during a request. */
const silenceMsMax = 30_000;
const connectionsMax = 32;
const firstPauseMs = 200;
const pauseMsMax = 10_000;

export interface S3Credentials {
  readonly accessKeyId: string;
  /** A temporary key has its session token on a second line. */
  readonly secretAccessKey: string;
}

export interface S3ClientOptions {
  /** How many times a request is sent before its failure is reported. */
  readonly attemptsMax?: number;
  /** Replaces the default agent, for stores with a self-signed certificate. */
  readonly agent?: HttpsAgent;
  /** Certificates, as PEM, to trust besides those of Node.js and of the system. */
  readonly ca?: string;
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
  readonly #credentials: S3Credentials & { readonly sessionToken?: string };
  readonly #attemptsMax: number;
  readonly #agent: HttpAgent;
  /** A cache of signing keys, which are derived once a day. */
  readonly #keys = new Map<string, ArrayBuffer>();

  constructor(place: S3Place, credentials: S3Credentials, options: S3ClientOptions = {}) {
    this.place = place;
    const { accessKeyId } = credentials;
    const [secretAccessKey = "", sessionToken = ""] = credentials.secretAccessKey.split(/\r?\n/);
    // The error for an invalid header would quote the token.
    if (/[^ -~]/.test(sessionToken)) {
      throw new StoreError("denied", "the session token has an invalid character: copy it again");
    }
    this.#credentials = { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) };
    this.#attemptsMax = options.attemptsMax ?? 6;
    this.#agent = options.agent ?? agentFor(place.origin, options.ca ?? "");
  }

  async call(asked: S3Request): Promise<S3Reply> {
    for (let attempt = 1; ; attempt += 1) {
      const outcome = await this.#try(asked);
      if ("reply" in outcome) return outcome.reply;
      if (!outcome.mayPass || !(await this.pauseAfter(attempt))) throw outcome.fault;
    }
  }

  /** Waits until a failed attempt may be repeated. Returns false at once if it was the last. */
  async pauseAfter(attempt: number): Promise<boolean> {
    if (attempt >= this.#attemptsMax) return false;
    // Exponential backoff with jitter, so that bricks do not all retry at once.
    await pause(backoffMs(attempt, firstPauseMs, pauseMsMax) * (0.5 + Math.random()));
    return true;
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
    const { origin, region, bucketPath, prefix } = this.place;
    // Percent-encode the path before signing, because some stores verify it exactly as sent.
    const path = key === "" ? [] : `${prefix}${key}`.split("/").map(encodeURIComponent);
    const url = new URL([`${origin}${bucketPath}`, ...path].join("/"));
    for (const [name, value] of Object.entries(query ?? {})) url.searchParams.set(name, value);
    const sizeBytes = totalBytes(body);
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
    // A reply that switches protocols causes neither of those events.
    request.on("close", () => reject(new Error("it closed the connection without an answer")));
    request.on("timeout", () => request.destroy(new Error(silence)));
    for (const part of body) request.write(part);
    request.end();
    // A store that trickles its answer would never hit the idle timeout.
    let movedBytes = sizeBytes;
    const begunMs = performance.now();
    const deadline = setInterval(() => {
      if (performance.now() - begunMs < requestMsMin + movedBytes / bytesPerMsMin) return;
      request.destroy(new Error(`it moves less than ${bytesPerMsMin} kB a second`));
    }, deadlineCheckEveryMs);
    try {
      const response = await promise;
      const { statusCode: status = 0, headers: found } = response;
      const isData = method === "GET" && key !== "" && status < 300;
      const parts: Buffer[] = [];
      for await (const part of response) {
        movedBytes += part.length;
        parts.push(part);
        if (movedBytes - sizeBytes <= (isData ? objectBytesMax : textBytesMax)) continue;
        const text = `${origin} sent an answer that is too large`;
        throw isData ? new DamagedObjectError(text) : new StoreError("wrong", text);
      }
      return {
        status,
        headers: found,
        body: joined(parts),
      };
    } finally {
      clearInterval(deadline);
    }
  }
}

type Outcome =
  { readonly reply: S3Reply } | { readonly fault: StoreError; readonly mayPass: boolean };

const silence = `no data came for ${silenceMsMax / 1000} seconds`;

function md5Of(parts: readonly Buffer[]): string {
  const sum = createHash("md5");
  for (const part of parts) sum.update(part);
  return sum.digest("base64");
}

/** An agent that follows this machine's settings: its CAs, and HTTPS_PROXY and NO_PROXY. */
function agentFor(origin: string, ca: string): HttpAgent {
  const proxyEnv = proxyEnvFor(origin);
  const options = { keepAlive: true, maxSockets: connectionsMax, timeout: 60_000, proxyEnv };
  if (!origin.startsWith("https:")) return new HttpAgent(options);
  const trusted = [...getCACertificates("default"), ...getCACertificates("system")];
  // One context for all connections, since parsing the certificates takes a tenth of a second.
  const secureContext = createSecureContext({ ca: ca === "" ? trusted : [...trusted, ca] });
  return new HttpsAgent({ ...options, secureContext });
}
