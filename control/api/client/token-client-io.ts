import { X509Certificate } from "node:crypto";
import { Agent } from "node:https";
import type { TLSSocket } from "node:tls";
import { faultReply } from "../api.ts";
import { type Api, type ApiRequest, apiOver, replyIn } from "./api-call.ts";
import { type Attempt, linkOf, sendToAny, type Turn } from "./api-client-io.ts";
import { NotMemberError, sendToChecked } from "./http-client-io.ts";

/**
 * The API client of a long-running program with an API token. It keeps its connections, because
 * bricks ration TLS handshakes, and takes the bricks in turn, because each rations an account's
 * calls. The brick with the fewest unanswered calls comes first, or those to a frozen one would
 * soon fill all places until they time out. A brick that has not answered comes last for a while.
 */

export interface TokenCredentials {
  /** "HOST:PORT" of bricks' API ports. */
  readonly addresses: readonly string[];
  readonly token: string;
  /**
   * In PEM: the cluster's own certificate, whose key is trusted at any address, or those of the
   * authorities that may vouch for an address.
   */
  readonly certificates: string;
}

/** Part of the fault's message if a brick shows another certificate. */
export const untrustedText = "its certificate is not trusted";

/** More would only wait at the bricks, with their timeouts running. */
const runningCallsMax = 8;
const waitingCallsMax = 1024;
const avoidMs = 30_000;
/** Shorter than the 5 s after which a brick closes an idle connection. */
const idleMsMax = 3000;

export function tokenClient(credentials: TokenCredentials): Api {
  return apiOver(tokenSender(credentials));
}

interface SendLimits {
  /** No further brick is asked after it. */
  readonly signal?: AbortSignal;
  /** Replaces the timeout of a POST. */
  readonly changeMsMax?: number;
}

export function tokenSender({ addresses, token, certificates }: TokenCredentials) {
  const agent = new Agent({ keepAlive: true, timeout: idleMsMax, maxCachedSessions: 0 });
  const check = serverCheck({ token, certificates });
  const avoidedUntilMs = new Map<string, number>();
  const unanswered = new Map(addresses.map((address) => [address, 0]));
  const count = (address: string, more: number) =>
    unanswered.set(address, unanswered.get(address)! + more);
  const sendToBrick = async (
    request: ApiRequest,
    turn: Turn,
    { signal, changeMsMax }: SendLimits,
  ): Promise<Attempt> => {
    if (signal?.aborted) return faultReply("unavailable", "the caller has given up");
    const link = linkOf(request, turn, request.method === "POST" ? changeMsMax : undefined);
    count(turn.address, 1);
    try {
      const { status, body } = await sendToChecked(
        link.request,
        { agent, ca: certificates },
        check,
      );
      return replyIn(status, body);
    } catch (error) {
      avoidedUntilMs.set(turn.address, performance.now() + avoidMs);
      return link.unanswered(error);
    } finally {
      count(turn.address, -1);
    }
  };
  const order = [...addresses];
  const inOrder = () => {
    order.push(order.shift()!);
    const nowMs = performance.now();
    const loadOf = (address: string) =>
      (avoidedUntilMs.get(address) ?? 0) > nowMs ? runningCallsMax : unanswered.get(address)!;
    return order.toSorted((a, b) => loadOf(a) - loadOf(b));
  };
  let running = 0;
  const waiting: (() => void)[] = [];
  return async (request: ApiRequest, limits: SendLimits = {}) => {
    if (waiting.length >= waitingCallsMax) {
      return faultReply("too_many", `${waitingCallsMax} calls wait for the cluster; try again`);
    }
    if (running < runningCallsMax) running += 1;
    else await new Promise<void>((resume) => waiting.push(resume));
    try {
      return await sendToAny({ addresses: inOrder() }, (turn) =>
        sendToBrick(request, turn, limits),
      );
    } finally {
      const next = waiting.shift();
      if (next === undefined) running -= 1;
      else next();
    }
  };
}

/**
 * The client of a command with an API token. It keeps no connection, because a question at the
 * terminal blocks the timer that would close it before the brick does.
 */
export function commandClient(credentials: TokenCredentials, deadlineMs?: number): Api {
  const check = serverCheck(credentials);
  const tls = { agent: false, ca: credentials.certificates };
  const sendToBrick = async (request: ApiRequest, turn: Turn): Promise<Attempt> => {
    const link = linkOf(request, turn, deadlineMs);
    try {
      const { status, body } = await sendToChecked(link.request, tls, check);
      return replyIn(status, body);
    } catch (error) {
      if (!(error instanceof NotMemberError)) return link.unanswered(error);
      const message = `the token was not sent to ${turn.address}: ${error.message}; if the cluster has a new certificate, ask for a new token file`;
      return { ok: false, fault: { code: "refused", message, askAnother: true } };
    }
  };
  return apiOver((request) =>
    sendToAny(credentials, (turn) => sendToBrick(request, turn), request.method === "GET"),
  );
}

/** Gives the token only to a server that has the trusted certificate. */
function serverCheck({ token, certificates }: Omit<TokenCredentials, "addresses">) {
  const pinned = new X509Certificate(certificates).publicKey;
  const hasPinnedKey = (socket: TLSSocket) => {
    const { raw } = socket.getPeerCertificate();
    return raw !== undefined && new X509Certificate(raw).publicKey.equals(pinned);
  };
  return (socket: TLSSocket) =>
    socket.authorized || hasPinnedKey(socket)
      ? { authorization: `Bearer ${token}` }
      : new NotMemberError(`${untrustedText} (${socket.authorizationError})`);
}
