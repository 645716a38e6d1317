import type { Socket } from "node:net";
import type { SecureContextOptions, Server, TLSSocket } from "node:tls";
import {
  exporterBytes,
  exporterLabel,
  isMemberProof,
  memberCipher,
  memberIdentity,
  memberKey,
} from "./member-key.ts";

/** Terminates TLS on the API port: a certificate for browsers, a pre-shared key for `endisk`. */

/** Both suites use SHA-256, so the pre-shared key works with either. */
const ciphers = `${memberCipher}:TLS_CHACHA20_POLY1305_SHA256`;

/** A certificate chain and its private key, both in PEM text. */
export interface Certificate {
  readonly cert: string;
  readonly key: string;
}

export interface TlsFrontOptions {
  clusterSecret(): Buffer;
  /** The current certificate. If it is null, only clients with the cluster secret can connect. */
  certificate(): Certificate | null;
  readonly handshakeMsMax: number;
  /** Takes a connection once it is encrypted. */
  serve(socket: TLSSocket): void;
  log(line: string): void;
}

export class TlsFront {
  readonly #options: TlsFrontOptions;
  /** Created on the first TLS connection, because most bricks never get one. */
  #server: Server | null = null;
  #certificate: Certificate | null = null;

  constructor(options: TlsFrontOptions) {
    this.#options = options;
  }

  accept(socket: Socket): void {
    this.#server ??= this.#makeServer();
    const certificate = this.#options.certificate();
    if (certificate !== this.#certificate) {
      this.#certificate = certificate;
      this.#useCertificate(this.#server, certificate);
    }
    this.#server.emit("connection", socket);
  }

  #makeServer(): Server {
    const { clusterSecret, serve, handshakeMsMax } = this.#options;
    const { createServer } = process.getBuiltinModule("node:tls");
    const server = createServer({
      ...contextOptions(null),
      handshakeTimeout: handshakeMsMax,
      pskCallback: (_socket, identity) =>
        identity === memberIdentity ? memberKey(clusterSecret()) : null,
    });
    server.on("secureConnection", serve);
    // Failed handshakes are not worth logging.
    server.on("tlsClientError", (_error, socket) => socket.destroy());
    return server;
  }

  #useCertificate(server: Server, certificate: Certificate | null): void {
    try {
      server.setSecureContext(contextOptions(certificate));
    } catch (error) {
      this.#options.log(`api: the certificate for browsers cannot be used: ${String(error)}`);
    }
  }
}

function contextOptions(certificate: Certificate | null): SecureContextOptions {
  // Clients send no certificates, so an empty `ca` saves loading the system's root certificates.
  return { minVersion: "TLSv1.3", ciphers, ca: [], ...certificate };
}

/** Whether the other end knows the cluster's secret; `proof` is what it sent. */
export function isMember(socket: Socket, clusterSecret: Buffer, proof: string): boolean {
  if (!("encrypted" in socket)) return false;
  const exported = (socket as TLSSocket).exportKeyingMaterial(
    exporterBytes,
    exporterLabel,
    Buffer.alloc(0),
  );
  return isMemberProof(clusterSecret, exported, proof);
}
