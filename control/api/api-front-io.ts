import type { IncomingMessage, ServerResponse } from "node:http";
import type { AddressInfo, Socket } from "node:net";
import type { Duplex } from "node:stream";
import { createTcpServer } from "../../brick/platform/linux/tcp-server-io.ts";
import type { Log } from "../../brick/platform/log-levels.ts";
import { oldestOfBusiest } from "../../brick/rpc/eviction.ts";
import { listenHost } from "../../brick/rpc/listen-host-io.ts";
import { Turns } from "../../brick/rpc/turns-io.ts";
import { MiB } from "../../brick/sizes.ts";
import { ApiConnection } from "./api-connection-io.ts";
import { proofHeader } from "./member-key.ts";
import { clientAddress } from "./reverse-proxy-io.ts";
import { TlsFront, type TlsFrontOptions } from "./tls-front-io.ts";

// An `import` would load all of node:http's exports, including an unused client that takes 6 MiB.
const { createServer: createHttpServer } = process.getBuiltinModule("node:http");

/**
 * Serves HTTPS and plain HTTP on one port. A TLS connection begins with byte 22 (RFC 8446 §5.1).
 *
 * Anybody can reach this port, and its thread also serves the volumes. So all input waits for its
 * turn, a connection carries one request at a time, and a limit that is reached evicts the caller
 * that uses most of it.
 */

/** The most concurrent connections. A further one evicts one of them. */
export const apiConnectionsMax = 256;
/** The memory for answers that their callers have not read. A single answer may be larger. */
export const unsentBytesMax = 24 * MiB;
/** The timeout for a connection's first byte, and for receiving a whole request. */
const requestMsMaxDefault = 10_000;
const tlsHandshake = 22;

export interface ApiFrontOptions {
  host: string;
  port: number;
  /** The metrics that anybody may see. */
  metrics: () => Promise<string>;
  health: () => Health;
  /** Whether the next machine may stop, for /ready. Anybody may ask, so it must be cached. */
  isRecovered?: () => Promise<boolean>;
  /** The cluster secret for the command line, and the certificate for browsers. */
  tls: Pick<TlsFrontOptions, "clusterSecret" | "certificate">;
  /** Answers every other request: the HTTP API and the dashboard. */
  http: (request: IncomingMessage, reply: ServerResponse, client: Client) => void;
  /** The addresses of reverse proxies whose X-Forwarded-For is believed. */
  trustedProxies?: readonly string[];
  requestMsMax?: number;
  log: Log;
}

/** The other end of a request. */
export type Client = Pick<
  ApiConnection,
  "address" | "localAddress" | "remoteAddress" | "noteAccount"
>;

export interface ApiFront {
  readonly port: number;
  close(): Promise<void>;
}

export async function listenApiFront(options: ApiFrontOptions): Promise<ApiFront> {
  const host = await listenHost(options.host);
  const front = new Front(options);
  const server = createTcpServer((socket) => front.accept(socket));
  await new Promise<void>((resolve, reject) => {
    server.once("error", reject);
    server.listen(options.port, host, () => {
      server.off("error", reject);
      resolve();
    });
  });
  server.on("error", (error) => options.log(`api: ${error.message}`, "warn"));
  return {
    port: (server.address() as AddressInfo).port,
    close() {
      const closed = new Promise<void>((resolve) => server.close(() => resolve()));
      front.close();
      return closed;
    },
  };
}

class Front {
  readonly #options: ApiFrontOptions;
  readonly #requestMsMax: number;
  readonly #turns = new Turns();
  readonly #connections = new Set<ApiConnection>();
  readonly #byStream = new WeakMap<Duplex, ApiConnection>();
  readonly #http: ReturnType<typeof createHttpServer>;
  readonly #tls: TlsFront;

  constructor(options: ApiFrontOptions) {
    const { log, requestMsMax = requestMsMaxDefault } = options;
    this.#options = options;
    this.#requestMsMax = requestMsMax;
    const limits = {
      maxHeaderSize: 8192,
      requestTimeout: requestMsMax,
      headersTimeout: requestMsMax,
      connectionsCheckingInterval: requestMsMax,
    };
    this.#http = createHttpServer(limits, (request, reply) => this.#receive(request, reply));
    // The HTTP server never listens itself, but enforces request timeouts only after this event.
    this.#http.emit("listening");
    this.#tls = new TlsFront({ ...options.tls, log });
  }

  accept(socket: Socket): void {
    if (this.#connections.size >= apiConnectionsMax) {
      oldestOfBusiest(this.#connections)!.close();
    }
    const connection: ApiConnection = new ApiConnection(socket, {
      turns: this.#turns,
      silentMsMax: this.#requestMsMax,
      begin: (received, firstByte) => {
        const stream = firstByte === tlsHandshake ? this.#tls.accept(received) : received;
        this.#byStream.set(stream, connection);
        this.#http.emit("connection", stream);
        return stream;
      },
      closed: () => this.#connections.delete(connection),
    });
    this.#connections.add(connection);
  }

  close(): void {
    this.#http.close(() => {});
    for (const connection of this.#connections) connection.close();
  }

  #receive(request: IncomingMessage, reply: ServerResponse): void {
    const connection = this.#byStream.get(request.socket)!;
    // Browsers and libraries do not pipeline requests; floods do.
    if (connection.isServed) {
      connection.close();
      return;
    }
    const { remoteAddress } = connection;
    const address = clientAddress(remoteAddress, request.headers, this.#options.trustedProxies);
    connection.beginRequest(reply, address);
    const serve = () => {
      this.#limitUnsent();
      serveHttp(this.#options, request, reply, connection);
    };
    const awaitTurn = () => reply.on("close", this.#turns.take(address, serve));
    // A reply gets the socket when the one before it has been sent.
    if (reply.socket === null) reply.once("socket", awaitTurn);
    else awaitTurn();
  }

  #limitUnsent(): void {
    for (;;) {
      const slow = [...this.#connections].filter(({ unsentBytes }) => unsentBytes > 0);
      const bytes = slow.reduce((sum, { unsentBytes }) => sum + unsentBytes, 0);
      if (bytes <= unsentBytesMax || slow.length === 1) return;
      oldestOfBusiest(slow, ({ unsentBytes }) => unsentBytes)!.close();
    }
  }
}

/** They tell that the process runs, that it serves, and that the cluster has recovered. */
const probePaths = ["/alive", "/health", "/ready"];

function serveHttp(
  options: ApiFrontOptions,
  request: IncomingMessage,
  reply: ServerResponse,
  client: Client,
): void {
  const path = (request.url ?? "").split("?")[0];
  const isAnonymous = (request.headers.authorization ?? request.headers[proofHeader]) === undefined;
  const isOpen = probePaths.includes(path!) || (path === "/metrics" && isAnonymous);
  if (!isOpen) {
    options.http(request, reply, client);
  } else if (request.method !== "GET" && request.method !== "HEAD") {
    end(reply, 405, "only GET\n");
  } else if (path === "/alive") {
    end(reply, 200, "alive\n");
  } else if (path === "/health") {
    const health = options.health();
    const body = JSON.stringify({ status: health.ready ? "ok" : "not ready", ...health.facts });
    end(reply, health.ready ? 200 : 503, `${body}\n`, "application/json");
  } else {
    const answered =
      path === "/ready"
        ? endWithReadiness(reply, options)
        : options.metrics().then((text) => endWithMetrics(reply, text));
    answered.catch((error) => {
      options.log(`api: ${path!.slice(1)} failed: ${error?.stack ?? error}`, "error");
      end(reply, 500, "failed\n");
    });
  }
}

async function endWithReadiness(reply: ServerResponse, options: ApiFrontOptions): Promise<void> {
  const isReady = options.health().ready && (await options.isRecovered?.());
  end(reply, isReady ? 200 : 503, isReady ? "ready\n" : "not ready\n");
}

export function endWithMetrics(reply: ServerResponse, text: string): void {
  end(reply, 200, text, "text/plain; version=0.0.4; charset=utf-8");
}

function end(reply: ServerResponse, code: number, body: string, type = "text/plain"): void {
  reply.writeHead(code, { "content-type": type, "content-length": Buffer.byteLength(body) });
  reply.end(reply.req.method === "HEAD" ? undefined : body);
}

export interface Health {
  /** Whether this brick can serve hosts now. */
  ready: boolean;
  /** Details for the JSON reply of /health. */
  facts: Record<string, unknown>;
}
