import { setTimeout as sleep } from "node:timers/promises";
import { type AdminReply, faultReply } from "../api.ts";
import { isChange, uncertainText } from "../uncertain.ts";
import { type Api, type ApiRequest, apiOver, replyIn } from "./api-call.ts";
import { NotMemberError, noGreeting, sendWithSecret } from "./http-client-io.ts";
import { errorText, unreachedText, whyUnreached } from "./unreached.ts";

/** Time limit of a call. */
const callDeadlineMsDefault = 10_000;
/** The timeout for changes. It exceeds a brick's total wait for leader, hosts and snapshot. */
const changeDeadlineMs = 90_000;
/** A brick that takes longer to connect is retried after the others. */
const quickConnectMs = 1000;
const startingAgainMs = 100;
/** The deadline of calls that access a repository, perhaps many times over the internet. */
const storeDeadlineMs = 5 * 60_000;
/** A brick waits half a minute for a block of a backup. */
const dataDeadlineMs = 40_000;

interface ApiClientOptions {
  /** "HOST:PORT" of bricks' api ports; the first that answers is used. */
  addresses: readonly string[];
  secret: Buffer;
  /** The folder that the secret was read from, for error messages. */
  secretFolder?: string;
  /** Secrets to try if a brick refuses the first. A rotation leaves old ones in some folders. */
  otherSecrets?: readonly Buffer[];
  deadlineMs?: number;
  /** The caller's name, for the event log. */
  by?: string;
  /** Whether a brick that refuses connections is still starting, and should be waited for. */
  isStarting?(address: string): Promise<boolean>;
}

export interface Turn {
  readonly address: string;
  readonly isQuick: boolean;
}

/** A brick's reply, or a connection error as text. After that, another brick is tried. */
export type Attempt = AdminReply<unknown> | string;

/** Calls the API of a cluster with its secret, and fails over from one brick to the next. */
export function apiClient(options: ApiClientOptions): Api {
  return apiOver((request) =>
    sendToAny(options, (turn) => sendToBrick(options, request, turn), request.method === "GET"),
  );
}

/**
 * Tries the bricks in order, until one of them takes the request. If it `isRead`, the silent bricks
 * get their second try together, so that any number of dead machines costs one long timeout.
 */
export async function sendToAny(
  { addresses, isStarting }: Pick<ApiClientOptions, "addresses" | "isStarting">,
  send: (turn: Turn) => Promise<Attempt>,
  isRead = false,
): Promise<AdminReply<unknown>> {
  const turns = addresses.map((address) => ({ address, isQuick: addresses.length > 1 }));
  const unreached = new Map<string, string>();
  const sentEarly = new Map<Turn, Promise<Attempt>>();
  let refusal: AdminReply<unknown> | null = null;
  for (let turn = turns.shift(); turn !== undefined; turn = turns.shift()) {
    const { address, isQuick } = turn;
    const attempt = sentEarly.get(turn) ?? send(turn);
    sentEarly.delete(turn);
    for (const later of isRead && !isQuick ? turns : []) {
      if (!sentEarly.has(later)) sentEarly.set(later, send(later));
    }
    const reply = withOlderBuild(await attempt, address);
    if (typeof reply !== "string") {
      if (reply.ok || reply.fault.askAnother !== true) return reply;
      refusal ??= reply;
      continue;
    }
    unreached.set(address, whyUnreached(reply));
    if (isQuick && reply.includes(noGreeting)) turns.push({ address, isQuick: false });
    else if (reply.includes("ECONNREFUSED") && (await isStarting?.(address))) {
      await sleep(startingAgainMs);
      turns.push(turn);
    }
  }
  const silent = [...unreached].map(([address, why]) => ({ address, why }));
  // Prefer a brick's own error, which already names the unreachable bricks, to connection errors.
  return refusal ?? faultReply("unavailable", unreachedText(silent));
}

/** How a brick refuses a route or a field that it does not know (http/dispatch.ts). */
const unknownToBrick = /^(?:there is no \/v1\/[^\s:]+|unknown field "[^"]+")(?=: )/;

/**
 * This client sends only what its own build knows. So a brick that does not know it runs another
 * build, as during an upgrade. It has done nothing, and the next brick may be upgraded already.
 */
function withOlderBuild(reply: Attempt, address: string): Attempt {
  if (typeof reply === "string" || reply.ok) return reply;
  const [unknown] = unknownToBrick.exec(reply.fault.message) ?? [];
  if (unknown === undefined) return reply;
  const message = `${unknown}: the brick at ${address} runs an older build; finish the upgrade first`;
  return { ok: false, fault: { ...reply.fault, message, askAnother: true } };
}

async function sendToBrick(
  options: ApiClientOptions,
  request: ApiRequest,
  turn: Turn,
): Promise<Attempt> {
  const { secret: clusterSecret, secretFolder = "", by = "" } = options;
  const { address } = turn;
  const link = linkOf(request, turn, options.deadlineMs);
  try {
    const { status, body } = await sendWithSecret({ ...link.request, clusterSecret, by });
    return replyIn(status, body);
  } catch (error) {
    const secret = secretText(secretFolder);
    if (isOtherSecret(error)) {
      const [other, ...otherSecrets] = options.otherSecrets ?? [];
      if (other !== undefined) {
        return sendToBrick({ ...options, secret: other, otherSecrets }, request, turn);
      }
      // The brick may be one that a rotation has left out.
      const message = `the brick at ${address} refuses ${secret}`;
      return { ok: false, fault: { code: "refused", message, askAnother: true } };
    }
    if (error instanceof NotMemberError) {
      return faultReply("refused", `what answers at ${address} does not know ${secret}`);
    }
    return link.unanswered(error);
  }
}

/** One try at one brick: the request with its timeouts, and what a connection error means. */
export function linkOf(request: ApiRequest, { address, isQuick }: Turn, deadlineMs?: number) {
  const { route } = request;
  const timeoutMs = deadlineMs ?? deadlineMsOf(route);
  const connectMs = isQuick ? quickConnectMs : callDeadlineMsDefault;
  let isSent = false;
  const onSend = () => {
    isSent = true;
  };
  const unanswered = (error: unknown): Attempt => {
    if (request.isDryRun) return errorText(error);
    if (!isSent || !isChange(route)) return errorText(error);
    const why = `${address}: ${whyUnreached(error)}`;
    return faultReply("unavailable", uncertainText(why, route));
  };
  const isData = route.endsWith("/data");
  return { request: { ...request, address, timeoutMs, connectMs, onSend, isData }, unanswered };
}

function deadlineMsOf(route: string): number {
  if (/ \/v1\/backups|^POST \/v1\/(?:repositories|mounts$)/.test(route)) return storeDeadlineMs;
  if (route.endsWith("/data")) return dataDeadlineMs;
  // Listing sites may call each of them.
  return route.startsWith("POST") || route === "GET /v1/sites"
    ? changeDeadlineMs
    : callDeadlineMsDefault;
}

/** Describes a rejected secret. It names the folder, which may be left from an older cluster. */
function secretText(folder: string): string {
  if (folder === "") return "the secret: it belongs to another cluster, or has been rotated";
  return `the cluster secret in ${folder}: name the folder of one of its own bricks with --data; after \`endisk secret rotate\`, copy cluster.secret from such a folder again`;
}

/** RFC 8446 §4.2.11: a wrong key ends the connection with the alert decrypt_error. */
function isOtherSecret(error: unknown): boolean {
  return /alert decrypt error|alert number 51/.test(String(error));
}
