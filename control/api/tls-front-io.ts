import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import type { SecureContext, SecureContextOptions, TLSSocket } from "node:tls";
import type { Log } from "../../brick/platform/log-levels.ts";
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
  readonly log: Log;
}

export class TlsFront {
  readonly #options: TlsFrontOptions;
  /** Created on the first TLS connection, because most bricks never get one. */
  #context: SecureContext | null = null;
  #certificate: Certificate | null = null;

  constructor(options: TlsFrontOptions) {
    this.#options = options;
  }

  /** Returns the decrypted stream. It closes if the handshake fails, which is not worth logging. */
  accept(encrypted: Duplex): TLSSocket {
    const { TLSSocket } = process.getBuiltinModule("node:tls");
    const { clusterSecret } = this.#options;
    const pskCallback = (_socket: TLSSocket, identity: string) =>
      identity === memberIdentity ? memberKey(clusterSecret()) : null;
    const options = { isServer: true, secureContext: this.#currentContext(), pskCallback };
    const socket = new TLSSocket(encrypted, options);
    socket.on("secure", () => socket._releaseControl());
    return socket;
  }

  #currentContext(): SecureContext {
    const { createSecureContext } = process.getBuiltinModule("node:tls");
    this.#context ??= createSecureContext(contextOptions(null));
    const certificate = this.#options.certificate();
    if (certificate === this.#certificate) return this.#context;
    this.#certificate = certificate;
    try {
      this.#context = createSecureContext(contextOptions(certificate));
    } catch (error) {
      this.#options.log(
        `api: the certificate for browsers cannot be used: ${String(error)}`,
        "warn",
      );
    }
    return this.#context;
  }
}

function contextOptions(certificate: Certificate | null): SecureContextOptions {
  // Clients send no certificates, so an empty `ca` saves loading the system's root certificates.
  return { minVersion: "TLSv1.3", ciphers, honorCipherOrder: true, ca: [], ...certificate };
}

/** Whether the other end knows the cluster's secret; `proof` is what it sent. */
export function isMember(socket: Socket, clusterSecret: Buffer, proof: string): boolean {
  // A closed connection has no keys any more.
  if (!("encrypted" in socket) || socket.destroyed) return false;
  const exported = (socket as TLSSocket).exportKeyingMaterial(
    exporterBytes,
    exporterLabel,
    Buffer.alloc(0),
  );
  return isMemberProof(clusterSecret, exported, proof);
}
