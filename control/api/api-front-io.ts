import type { IncomingMessage, ServerResponse } from "node:http";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { TlsFront, type TlsFrontOptions } from "./tls-front-io.ts";

// An `import` would load all of node:http's exports, including an unused client that takes 6 MiB.
const { createServer: createHttpServer } = process.getBuiltinModule("node:http");

/**
 * Serves HTTPS and plain HTTP on one port. A TLS connection begins with byte 22 (RFC 8446 §5.1).
 */

/** The most concurrent connections. Further ones are closed at once. */
const apiConnectionsMax = 512;
/** The timeout for a connection's first byte, and for receiving a whole request. */
const requestMsMaxDefault = 10_000;
const tlsHandshake = 22;

export interface ApiFrontOptions {
  host: string;
  port: number;
  metrics: () => Promise<string>;
  health: () => Health;
  /** The cluster secret for the command line, and the certificate for browsers. */
  tls: Pick<TlsFrontOptions, "clusterSecret" | "certificate">;
  /** Answers every other request: the HTTP API and the dashboard. */
  http: (request: IncomingMessage, reply: ServerResponse) => void;
  requestMsMax?: number;
  log: (line: string) => void;
}

export interface ApiFront {
  readonly port: number;
  close(): Promise<void>;
}

export async function listenApiFront(options: ApiFrontOptions): Promise<ApiFront> {
  const { log, requestMsMax = requestMsMaxDefault } = options;
  const limits = {
    maxHeaderSize: 8192,
    requestTimeout: requestMsMax,
    headersTimeout: requestMsMax,
    connectionsCheckingInterval: requestMsMax,
  };
  const http = createHttpServer(limits, (request, reply) => serveHttp(options, request, reply));
  // The HTTP server never listens itself, but enforces request timeouts only after this event.
  http.emit("listening");
  const tls = new TlsFront({
    ...options.tls,
    handshakeMsMax: requestMsMax,
    serve: (socket) => http.emit("connection", socket),
    log,
  });
  const sockets = new Set<Socket>();
  const server = createServer({ noDelay: true }, (socket) => {
    sockets.add(socket);
    socket.on("close", () => sockets.delete(socket));
    socket.on("error", () => socket.destroy());
    detectProtocol(socket, requestMsMax, (isEncrypted) => {
      if (isEncrypted) tls.accept(socket);
      else http.emit("connection", socket);
    });
  });
  server.maxConnections = apiConnectionsMax;
  await new Promise<void>((resolve, reject) => {
    server.once("error", reject);
    server.listen(options.port, options.host, () => {
      server.off("error", reject);
      resolve();
    });
  });
  server.on("error", (error) => options.log(`api: ${error.message}`));
  return {
    port: (server.address() as AddressInfo).port,
    close() {
      const closed = new Promise<void>((resolve) => server.close(() => resolve()));
      http.close(() => {});
      for (const socket of sockets) socket.destroy();
      return closed;
    },
  };
}

/** Peeks at the first byte to tell TLS from plain HTTP. */
function detectProtocol(
  socket: Socket,
  firstByteMs: number,
  serve: (isEncrypted: boolean) => void,
): void {
  socket.setTimeout(firstByteMs, () => socket.destroy());
  const onReadable = () => {
    const bytes: Buffer | null = socket.read();
    if (bytes === null) return;
    socket.off("readable", onReadable);
    socket.setTimeout(0);
    socket.removeAllListeners("timeout");
    socket.unshift(bytes);
    serve(bytes[0] === tlsHandshake);
  };
  socket.on("readable", onReadable);
}

function serveHttp(
  options: ApiFrontOptions,
  request: IncomingMessage,
  reply: ServerResponse,
): void {
  const path = (request.url ?? "").split("?")[0];
  if (path !== "/health" && path !== "/metrics") {
    options.http(request, reply);
  } else if (request.method !== "GET" && request.method !== "HEAD") {
    end(reply, 405, "only GET\n");
  } else if (path === "/health") {
    const health = options.health();
    const body = JSON.stringify({ status: health.ready ? "ok" : "not ready", ...health.facts });
    end(reply, health.ready ? 200 : 503, `${body}\n`, "application/json");
  } else {
    options.metrics().then(
      (text) => end(reply, 200, text, "text/plain; version=0.0.4; charset=utf-8"),
      (error) => {
        options.log(`api: metrics failed: ${error?.stack ?? error}`);
        end(reply, 500, "failed\n");
      },
    );
  }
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
