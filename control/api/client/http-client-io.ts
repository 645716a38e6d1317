import type { IncomingMessage, OutgoingHttpHeaders } from "node:http";
import type { Agent, RequestOptions } from "node:https";
import type { ConnectionOptions, TLSSocket } from "node:tls";
import { parseAddress } from "../../../brick/rpc/address.ts";
import { replyBytesMax } from "../call-limits.ts";
import {
  byHeader,
  exporterBytes,
  exporterLabel,
  memberCipher,
  memberIdentity,
  memberKey,
  memberProof,
  proofHeader,
} from "../member-key.ts";
import { readBody } from "../read-body-io.ts";

/** Sends one HTTPS request to a brick, authenticated by the cluster secret or by an API token. */

interface HttpRequest {
  /** "HOST:PORT". */
  readonly address: string;
  readonly method: "GET" | "POST";
  readonly path: string;
  readonly body: string;
  readonly timeoutMs: number;
  /** A shorter timeout for the TLS handshake, as a frozen brick accepts TCP but never replies. */
  readonly connectMs?: number;
  /** The request reads a volume's data. Many follow, so its connection is kept. */
  readonly isData?: boolean;
  /** Called before the request leaves. Until then, the brick cannot have seen it. */
  onSend?(): void;
}

export interface MemberRequest extends HttpRequest {
  readonly clusterSecret: Buffer;
  /** The caller's name, for the event log. */
  readonly by: string;
}

export interface HttpReply {
  readonly status: number;
  /** A Buffer only if a request for data has succeeded. */
  readonly body: string | Buffer;
}

/** The server at the address cannot prove that it is a brick of the cluster. */
export class NotMemberError extends Error {
  override readonly name = "NotMemberError";
}

/** The error message when the TLS handshake takes longer than `connectMs`. */
export const noGreeting = "no TLS handshake";

/** Rejects if there is no reply, or if the server is not a brick of this cluster. */
export function sendWithSecret(asked: MemberRequest): Promise<HttpReply> {
  const { clusterSecret, by } = asked;
  const psk = memberKey(clusterSecret);
  const options: TlsOptions = {
    agent: false,
    minVersion: "TLSv1.3",
    ciphers: memberCipher,
    // No certificate counts here, and loading the system's slows every command.
    ca: [],
    pskCallback: () => ({ psk, identity: memberIdentity }),
  };
  return sendToChecked(asked, options, (socket) => {
    // RFC 8446 §2.2: a handshake with a pre-shared key counts as a resumed session.
    if (!socket.isSessionReused()) {
      return new NotMemberError("it has a certificate, but not the secret");
    }
    const exported = socket.exportKeyingMaterial(exporterBytes, exporterLabel, Buffer.alloc(0));
    return {
      [byHeader]: encodeURIComponent(by),
      [proofHeader]: memberProof(clusterSecret, exported),
    };
  });
}

type TlsOptions = RequestOptions & ConnectionOptions;

/**
 * Sends nothing until `check` has accepted the server. That function alone decides whom to trust,
 * and returns the headers that authenticate the request, or the error to reject with.
 */
export async function sendToChecked(
  asked: HttpRequest,
  tls: TlsOptions,
  check: (socket: TLSSocket) => OutgoingHttpHeaders | NotMemberError,
): Promise<HttpReply> {
  const { address, method, path, body, timeoutMs } = asked;
  const options: TlsOptions = {
    ...parseAddress(address),
    ...tls,
    ...(asked.isData && { agent: dataAgent(tls) }),
    method,
    path,
    signal: AbortSignal.timeout(timeoutMs),
    rejectUnauthorized: false,
    headers: { "content-type": "application/json", "content-length": Buffer.byteLength(body) },
  };
  // An `import` would also load node:https's unused exports, which slows every start.
  const request = process.getBuiltinModule("node:https").request(options);
  const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
  request.on("response", resolve);
  request.on("error", reject);
  const giveUp = () => request.destroy(new DOMException(noGreeting, "TimeoutError"));
  const connecting = setTimeout(giveUp, asked.connectMs ?? timeoutMs);
  request.on("close", () => clearTimeout(connecting));
  const send = (socket: TLSSocket) => {
    clearTimeout(connecting);
    const headers = check(socket);
    if (headers instanceof NotMemberError) return void request.destroy(headers);
    for (const [name, value] of Object.entries(headers)) request.setHeader(name, value!);
    asked.onSend?.();
    request.end(body);
  };
  request.on("socket", (socket: TLSSocket) => {
    if (request.reusedSocket) send(socket);
    else socket.once("secureConnect", () => send(socket));
  });
  const reply = await promise;
  const answer = await readBody(reply, replyBytesMax);
  if (answer === null) throw new Error(`the answer is larger than ${replyBytesMax} bytes`);
  const status = reply.statusCode ?? 0;
  return { status, body: asked.isData && status === 200 ? answer : answer.toString("utf8") };
}

/** Shorter than the 5 s after which a brick closes an idle connection. */
const idleMsMax = 3000;
const agents = new Map<string, Agent>();

/** An agent tells connections apart by their certificates, but not by their pre-shared keys. */
function dataAgent({ pskCallback }: TlsOptions): Agent {
  const { Agent } = process.getBuiltinModule("node:https");
  const options = { keepAlive: true, timeout: idleMsMax, maxCachedSessions: 0 };
  return agents.getOrInsertComputed(String(pskCallback?.(null)?.psk), () => new Agent(options));
}
