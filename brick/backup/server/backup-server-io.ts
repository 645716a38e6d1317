import { createHash } from "node:crypto";
import {
  createServer as createHttp,
  type IncomingMessage,
  type Server,
  type ServerResponse,
} from "node:http";
import { createServer as createHttps } from "node:https";
import type { Socket } from "node:net";
import { addressGroups, type Grouped, oldestOfBusiest } from "../../rpc/eviction.ts";
import { type BackupServer, refusal, type ServerReply } from "./backup-server.ts";
import { oneAtATime } from "./one-at-a-time.ts";
import { type Credentials, signatureFault } from "./signature.ts";

/** The HTTPS front end of a backup server. It accepts only requests signed with its credentials. */

const bodyBytesMax = 64 * 1024 ** 2;
/** The limit on the total body size of all requests and replies in flight. */
const bodiesBytesMax = 4 * bodyBytesMax;
/** The most connections that have sent no signed request yet. A further one evicts one of them. */
export const unprovenMax = 128;
const connectionsMax = 512;

const slowDown = refusal(503, "SlowDown", "");

export interface HttpsServerOptions {
  readonly backupServer: BackupServer;
  readonly credentials: Credentials;
  /** The TLS certificate and key in PEM format. Tests pass null to use plain HTTP. */
  readonly certificate: { readonly cert: string; readonly key: string } | null;
  readonly nowMs?: () => number;
  log(line: string): void;
}

export function createHttpsServer(options: HttpsServerOptions): Server {
  const { credentials, nowMs = Date.now } = options;
  let bodiesBytes = 0;
  const unproven = new Map<string, Unproven>();
  const serve = async (
    request: IncomingMessage,
    response: ServerResponse,
  ): Promise<ServerReply> => {
    const { method = "", url = "", headers } = request;
    const fault = signatureFault({ method, target: url, headers }, credentials, nowMs());
    if (fault !== null) return refusal(403, fault, "");
    unproven.delete(peerOf(request.socket));
    const sizeBytes = Number(headers["content-length"] ?? 0);
    if (!(sizeBytes <= bodyBytesMax)) return refusal(400, "EntityTooLarge", "");
    // A pipelined request has no socket yet. Refusing it bounds the requests by the connections.
    if (response.socket === null || bodiesBytes + sizeBytes > bodiesBytesMax) return slowDown;
    bodiesBytes += sizeBytes;
    try {
      const body = await readBody(request, sizeBytes);
      if (body === null || !isIntact(body, headers)) return refusal(400, "BadDigest", "");
      const { pathname, searchParams } = new URL(url, "http://server");
      const path = decodeURIComponent(pathname);
      const act = () =>
        options.backupServer.answer({ method, path, query: searchParams, headers, body });
      if (method !== "GET") return await act();
      return await (searchParams.has("list-type") ? listings : reads)(() => hold(act, response));
    } finally {
      bodiesBytes -= sizeBytes;
    }
  };
  // A reply's size is known only once it is in memory, so replies are made one at a time.
  const [listings, reads] = [oneAtATime(), oneAtATime()];
  /** Makes a reply, and counts its body until the client has read it. */
  const hold = async (act: () => Promise<ServerReply>, response: ServerResponse) => {
    if (response.closed || bodiesBytes >= bodiesBytesMax) return slowDown;
    const reply = await act();
    const sizeBytes = response.closed ? 0 : (reply.body?.length ?? 0);
    bodiesBytes += sizeBytes;
    response.once("close", () => (bodiesBytes -= sizeBytes));
    return reply;
  };
  const answer = (request: IncomingMessage, response: ServerResponse) => {
    void serve(request, response)
      .catch((error) => {
        options.log(`${request.method} ${request.url} failed: ${String(error)}`);
        return refusal(500, "InternalError", "");
      })
      .then(({ status, headers = {}, body = Buffer.alloc(0) }) => {
        response.writeHead(status, { "content-length": body.length, ...headers });
        response.end(body);
      });
  };
  const { certificate } = options;
  const server =
    certificate === null
      ? createHttp(answer)
      : createHttps({ ...certificate, minVersion: "TLSv1.3" }, answer);
  server.maxConnections = connectionsMax;
  server.on("connection", (socket: Socket) => admit(unproven, socket));
  return server;
}

interface Unproven extends Grouped {
  readonly peer: string;
  readonly socket: Socket;
}

/** Adds a new connection to the unproven ones, so that strangers cannot keep the client out. */
function admit(unproven: Map<string, Unproven>, socket: Socket): void {
  const peer = peerOf(socket);
  unproven.set(peer, { peer, socket, groups: addressGroups(socket.remoteAddress ?? "") });
  socket.once("close", () => unproven.get(peer)?.socket === socket && unproven.delete(peer));
  if (unproven.size <= unprovenMax) return;
  const evicted = oldestOfBusiest(unproven.values())!;
  unproven.delete(evicted.peer);
  evicted.socket.destroy();
}

/** Names a connection alike for its TCP socket and for the TLS socket on top of it. */
function peerOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress} ${remotePort}`;
}

/** Returns null if the body's length differs from its Content-Length. */
async function readBody(request: IncomingMessage, sizeBytes: number): Promise<Buffer | null> {
  const body = Buffer.allocUnsafe(sizeBytes);
  let at = 0;
  for await (const part of request) {
    if (at + part.length > sizeBytes) return null;
    at += part.copy(body, at);
  }
  return at === sizeBytes ? body : null;
}

function isIntact(body: Buffer, headers: IncomingMessage["headers"]): boolean {
  const md5 = headers["content-md5"];
  const sha256 = String(headers["x-amz-content-sha256"] ?? "");
  const sumOf = (kind: string, form: "base64" | "hex") =>
    createHash(kind).update(body).digest(form);
  if (md5 !== undefined && md5 !== sumOf("md5", "base64")) return false;
  return !/^[0-9a-f]{64}$/.test(sha256) || sha256 === sumOf("sha256", "hex");
}
