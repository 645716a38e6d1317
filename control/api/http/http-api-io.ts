import type { IncomingMessage, ServerResponse } from "node:http";
import { setImmediate as nextTurn } from "node:timers/promises";
import { promisify } from "node:util";
import { gzip } from "node:zlib";
import { isLoopback } from "../../../brick/rpc/address.ts";
import { type PageFile, pageFile, plainBytes } from "../../dashboard/page-files-io.ts";
import { deliver } from "../../notify/sending/deliver-io.ts";
import { Admin, type AdminDeps, type Caller, type Requester } from "../admin/admin.ts";
import { Attempts } from "../admin/attempts.ts";
import { ClusterWatch } from "../admin/cluster-watch.ts";
import { type ApiFrontOptions, type Client, endWithMetrics } from "../api-front-io.ts";
import { audited, type Call } from "../audit/audited.ts";
import { requestBytesMax } from "../call-limits.ts";
import { type CatchUp, noContactText, sharedCatchUp } from "../catch-up.ts";
import { byHeader, proofHeader } from "../member-key.ts";
import { readBody } from "../read-body-io.ts";
import { isMember } from "../tls-front-io.ts";
import { CallShares } from "./call-shares-io.ts";
import {
  accountOf,
  type CallerFault,
  callerOf,
  hostFault,
  type RequestFacts,
  sessionKeyHeader,
} from "./caller.ts";
import {
  answerOf,
  carryOut,
  faultAnswer,
  findRoute,
  type HttpAnswer,
  mayCall,
} from "./dispatch.ts";
import { LiveStream } from "./live-io.ts";
import { openApi } from "./openapi.ts";
import { routes } from "./routes.ts";

/** Serves the HTTP API and the dashboard: reads requests, and writes answers. */

/** Shorter answers are not worth compressing. */
const gzipBytesMin = 2048;
const memberNameMax = 100;
/** A session's last-use time is updated at most this often. */
const noteSessionAfterMs = 30 * 60_000;

const metricsCall = { name: "GET /metrics", route: { role: "viewer" } } as const;

const headersOfAll = {
  "x-content-type-options": "nosniff",
  "referrer-policy": "no-referrer",
  "cross-origin-resource-policy": "same-origin",
  "cross-origin-opener-policy": "same-origin",
  "content-security-policy":
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; " +
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
} as const;

export interface HttpApiOptions extends Pick<AdminDeps, "node" | "random" | "publicUrl"> {
  /** Whether `name`, in lower case, is a valid Host for this brick. */
  isOurName(name: string): boolean;
  /** All metrics, including those that name volumes and repositories. */
  metrics(): Promise<string>;
  /** Given if other parts of the brick share it. */
  readonly watch?: ClusterWatch;
}

export function httpApi(options: HttpApiOptions): ApiFrontOptions["http"] {
  const server = new HttpApi(options);
  return (request, reply, client) => {
    server.serve(request, reply, client).catch((error: unknown) => {
      // A caller that hangs up in the middle of its request is not a fault in END.
      if (error === request.errored) return;
      const why = error instanceof Error ? error.stack : String(error);
      options.node.platform.log(
        `api: ${request.method} ${pathOf(request)} failed: ${why}`,
        "error",
      );
      if (reply.headersSent) reply.destroy();
      else {
        const message = "this is a fault in END; the log of this brick says more";
        void write(request, reply, faultAnswer("failed", message));
      }
    });
  };
}

/** A request, its reply, and what is known of the other end. */
interface Exchange {
  readonly request: IncomingMessage;
  readonly reply: ServerResponse;
  readonly client: Client;
  readonly facts: RequestFacts;
}

class HttpApi {
  readonly #options: HttpApiOptions;
  readonly #deps: AdminDeps;
  /** One stream for each project whose users have watched, and one for all other users. */
  readonly #live = new Map<string | undefined, LiveStream>();
  readonly #catchUp: CatchUp;
  readonly #shares = new CallShares();
  #openApi: Promise<PageFile> | null = null;
  readonly #noting = new Set<string>();

  constructor(options: HttpApiOptions) {
    this.#options = options;
    this.#catchUp = sharedCatchUp(options.node.control);
    const { watch = new ClusterWatch(options.node) } = options;
    this.#deps = { ...options, watch, deliver, attempts: new Attempts() };
  }

  async serve(request: IncomingMessage, reply: ServerResponse, client: Client): Promise<void> {
    const facts = factsOf(request, client, this.#options);
    const exchange = { request, reply, client, facts };
    const path = pathOf(request);
    const isPage = path !== "/v1" && !path.startsWith("/v1/") && path !== "/metrics";
    const { isOurName, node } = this.#options;
    const inTheOpen = openFault(facts, client);
    const refusal = inTheOpen ?? (isPage ? hostFault(facts, isOurName) : null);
    if (inTheOpen !== null && isPage && node.control.loggedState().certificate !== null) {
      // A browser tries plain HTTP first if the user types no scheme.
      reply.writeHead(307, { location: `https://${request.headers.host}${request.url}` }).end();
    } else if (refusal !== null) {
      await write(request, reply, faultAnswer(refusal.code, refusal.message));
    } else if (path === "/v1/openapi.json") {
      writeFile(request, reply, await (this.#openApi ??= openApiFile()));
    } else if (path === "/metrics") {
      const scrape = async () => endWithMetrics(reply, await this.#options.metrics());
      if (await this.#catchUpFor(exchange, metricsCall)) {
        await this.#inShare(exchange, metricsCall, scrape);
      }
    } else if (isPage) await writePage(request, reply, path);
    else await this.#call(exchange);
  }

  async #call(exchange: Exchange): Promise<void> {
    const { request, reply, client, facts } = exchange;
    const { method } = facts;
    const path = pathOf(request);
    const found = findRoute(routes, { method, path });
    if ("status" in found) return write(request, reply, found);
    if (!(await this.#catchUpFor(exchange, found))) return;
    const caller = this.#callerOf(facts);
    const known = provenCaller(caller);
    // Renew the session only on a new request, not on the periodic checks of an open event stream.
    if (known !== null) this.#noteUse(known);
    const refusal = mayCall(found.route, caller);
    if (refusal !== null) return this.#refuse(exchange, found, known, refusal);
    if (known !== null) client.noteAccount(accountOf(known));
    const body = await readBody(request, requestBytesMax);
    if (body === null) {
      const message = `the body is larger than ${requestBytesMax} bytes`;
      return this.#refuse(exchange, found, known, faultAnswer("too_large", message));
    }
    return this.#inShare(exchange, found, async (current) => {
      if (found.route.isStream) return this.#watch(exchange, current!);
      // Signing in does not depend on who is signed in now, nor on that user's project.
      const actor = found.route.role === null ? null : current;
      const acting = new Admin(this.#deps, this.#requesterOf(facts, reply, actor));
      const callerNow = () => this.#callerOf(facts);
      const asked = { method, path, query: queryOf(request), body, callerNow };
      const answer = await audited(acting, found, (onInput) =>
        carryOut(found, asked, acting, onInput),
      );
      return write(request, reply, answer);
    });
  }

  /**
   * Catches up with the leader before a sign-in, and before a token or session is refused. Returns
   * false if the request has ended.
   */
  async #catchUpFor(exchange: Exchange, call: Call): Promise<boolean> {
    const { reply, facts } = exchange;
    const { authorization, cookie } = facts.headers;
    const caller = this.#callerOf(facts);
    const refusal = mayCall(call.route, caller);
    const isDoubted = (authorization ?? cookie) !== undefined && refusal !== null;
    if (!isDoubted && call.route.role !== null) return true;
    // A caller that hangs up must neither keep its request in memory nor escape the audit log.
    const closed = new Promise<void>((resolve) => reply.once("close", resolve));
    const isCurrent = await Promise.race([this.#catchUp(), closed]);
    if (reply.destroyed) {
      if (refusal !== null) await this.#refuse(exchange, call, provenCaller(caller), refusal);
      return false;
    }
    if (isCurrent || authorization === undefined) return true;
    if (mayCall(call.route, this.#callerOf(facts))?.status !== 401) return true;
    // The token may be good, so its program should fail over, not give up.
    const unknown = answerOf({ code: "unavailable", message: noContactText, askAnother: true });
    await this.#refuse(exchange, call, null, unknown);
    return false;
  }

  /** Runs `work` within the share of the caller's account, if the caller still has the role. */
  async #inShare(
    exchange: Exchange,
    call: Call,
    work: (caller: Caller | null) => Promise<void>,
  ): Promise<void> {
    const { reply, facts } = exchange;
    const run = async () => {
      const caller = this.#callerOf(facts);
      const refusal = mayCall(call.route, caller);
      const known = provenCaller(caller);
      return refusal === null ? work(known) : this.#refuse(exchange, call, known, refusal);
    };
    const caller = provenCaller(this.#callerOf(facts));
    // Strangers have had their turn already. The cluster secret can stop a brick in any case.
    if (caller === null || facts.memberName() !== null) return run();
    const isFree = call.route.isBytes === true;
    return this.#shares.run({ account: accountOf(caller), reply, isFree }, run);
  }

  async #refuse(
    { request, reply, facts }: Exchange,
    call: Call,
    caller: Caller | null,
    refusal: HttpAnswer,
  ): Promise<void> {
    // The dashboard asks who its user is, to find out whether it has to show the sign-in form.
    const isProbe = call.name === "GET /v1/session" && request.headers.authorization === undefined;
    if (isProbe) return write(request, reply, refusal);
    const admin = new Admin(this.#deps, this.#requesterOf(facts, reply, caller));
    return write(request, reply, await audited(admin, call, async () => refusal));
  }

  #callerOf(facts: RequestFacts): ReturnType<typeof callerOf> {
    const { node, isOurName } = this.#options;
    return callerOf(facts, {
      accounts: node.control.loggedState().accounts,
      nowMs: node.control.dateMs(),
      isOurName,
      cookieName: this.#cookieName(facts),
    });
  }

  /** Renews the session, at most every `noteSessionAfterMs`, because that takes a Raft command. */
  #noteUse({ session, by }: Caller): void {
    if (session === null || this.#noting.has(session.hash)) return;
    const { control } = this.#options.node;
    const nowMs = control.dateMs();
    const usedMs = control.loggedState().accounts.sessions[session.hash]!.usedMs;
    if (nowMs - usedMs < noteSessionAfterMs) return;
    const { hash } = session;
    this.#noting.add(hash);
    void control
      .submit({ type: "noteSession", hash, nowMs }, by)
      .then(() => control.refresh())
      .finally(() => this.#noting.delete(hash));
  }

  #watch({ request, reply, facts }: Exchange, watcher: Caller): void {
    // The stream also ends with a change of role, so that the page asks who its user is now.
    const isAllowed = () => provenCaller(this.#callerOf(facts))?.role === watcher.role;
    const [{ project }, { watch, node }] = [watcher, this.#deps];
    const live =
      this.#live.get(project) ?? new LiveStream(() => watch.live(project), node.platform.log);
    this.#live.set(project, live);
    live.add(reply, {
      account: accountOf(watcher),
      takesGzip: takesGzip(request),
      isAllowed,
    });
  }

  /** Cookies ignore ports, so the name has the cluster's id: two clusters may share a machine. */
  #cookieName(facts: RequestFacts): string {
    // RFC 6265bis §4.1.3.2: only this exact host can set a __Host- cookie, and only by HTTPS.
    const { clusterId } = this.#options.node.store.superblock;
    return `${isHttps(facts) ? "__Host-" : ""}endisk-${clusterId.slice(0, 8)}`;
  }

  #requesterOf(facts: RequestFacts, reply: ServerResponse, caller: Caller | null): Requester {
    const name = this.#cookieName(facts);
    const attributes = `Path=/; HttpOnly; SameSite=Strict${isHttps(facts) ? "; Secure" : ""}`;
    const setCookie = (value: string, more = "") =>
      reply.setHeader("set-cookie", `${name}=${value}; ${attributes}${more}`);
    // The secret is split between the cookie and the page's key: see caller.ts.
    const set = (secret: string) => {
      const half = Math.ceil(secret.length / 2);
      setCookie(secret.slice(0, half));
      reply.setHeader(sessionKeyHeader, secret.slice(half));
    };
    return {
      caller,
      from: facts.remote,
      cookie: { set, clear: () => setCookie("", "; Max-Age=0") },
    };
  }
}

function factsOf(
  { method, headers, socket }: IncomingMessage,
  client: Client,
  { node: { secrets }, publicUrl }: HttpApiOptions,
): RequestFacts {
  const isPublic = publicUrl !== undefined && headers.host?.toLowerCase() === publicUrl.host;
  return {
    method: method === "HEAD" ? "GET" : (method ?? "GET"),
    headers,
    remote: client.address,
    publicOrigin: isPublic ? publicUrl.origin : null,
    isEncrypted: "encrypted" in socket,
    memberName: () => {
      const proof = headers[proofHeader];
      if (typeof proof !== "string" || !isMember(socket, secrets.current, proof)) return null;
      return decodeURIComponent(String(headers[byHeader] ?? "")).slice(0, memberNameMax);
    },
  };
}

/** Null for a stranger, and for a caller whose credential was refused. */
function provenCaller(caller: Caller | CallerFault | null): Caller | null {
  return caller !== null && "role" in caller ? caller : null;
}

/** Whether the browser uses HTTPS, to this brick or to the proxy before it. */
function isHttps({ isEncrypted, publicOrigin }: RequestFacts): boolean {
  return isEncrypted || publicOrigin !== null;
}

/** Refuses plain HTTP from other machines, to protect passwords, cookies and tokens. */
function openFault({ isEncrypted }: RequestFacts, client: Client): CallerFault | null {
  // A connection to one of the machine's own addresses comes from that address.
  const { localAddress, remoteAddress } = client;
  if (isEncrypted || isLoopback(localAddress) || remoteAddress === localAddress) return null;
  const message =
    "beyond this machine, this API and the dashboard answer only by https; `endisk login`, run beside a brick, prints the address";
  return { code: "forbidden", message };
}

function pathOf({ url = "/" }: IncomingMessage): string {
  return url.split("?", 1)[0]!;
}

function queryOf({ url = "/" }: IncomingMessage): URLSearchParams {
  return new URLSearchParams(url.slice(pathOf({ url } as IncomingMessage).length));
}

function takesGzip({ headers }: IncomingMessage): boolean {
  return /\bgzip\b/.test(String(headers["accept-encoding"] ?? ""));
}

const compressed = promisify(gzip);

async function write(
  request: IncomingMessage,
  reply: ServerResponse,
  { status, body }: HttpAnswer,
): Promise<void> {
  const isJson = !Buffer.isBuffer(body);
  const text = isJson ? Buffer.from(`${JSON.stringify(body)}\n`) : body;
  const isCompressed = isJson && text.length >= gzipBytesMin && takesGzip(request);
  const bytes = isCompressed ? await compressed(text) : text;
  reply.writeHead(status, {
    ...headersOfAll,
    "content-type": isJson ? "application/json" : "application/octet-stream",
    "content-length": bytes.length,
    "cache-control": "no-store",
    ...(isCompressed && { "content-encoding": "gzip" }),
  });
  reply.end(bytes);
}

async function writePage(
  request: IncomingMessage,
  reply: ServerResponse,
  path: string,
): Promise<void> {
  const file = request.method === "GET" || request.method === "HEAD" ? await pageFile(path) : null;
  if (file === null) {
    await write(request, reply, faultAnswer("not_found", `there is no ${path}`));
    return;
  }
  writeFile(request, reply, file);
}

async function openApiFile(): Promise<PageFile> {
  const gzip = await compressed(`${JSON.stringify(await openApi(routes, nextTurn))}\n`);
  return { type: "application/json", caching: "no-store", gzip };
}

function writeFile(request: IncomingMessage, reply: ServerResponse, file: PageFile): void {
  const isCompressed = takesGzip(request);
  const bytes = isCompressed ? file.gzip : plainBytes(file);
  reply.writeHead(200, {
    ...headersOfAll,
    "content-type": file.type,
    "content-length": bytes.length,
    "cache-control": file.caching,
    vary: "accept-encoding",
    ...(isCompressed && { "content-encoding": "gzip" }),
  });
  reply.end(bytes);
}
