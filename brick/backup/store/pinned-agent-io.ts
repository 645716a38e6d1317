import { Agent, type RequestOptions } from "node:https";
import type { Duplex } from "node:stream";
import type { TLSSocket } from "node:tls";
import { StoreError } from "./backup-store.ts";
import { proxyEnvFor } from "./proxy-io.ts";

/**
 * An HTTPS agent with certificate pinning: it accepts exactly one certificate, whatever its issuer
 * and name. No request is sent before the fingerprint has been compared. It follows HTTPS_PROXY
 * and NO_PROXY.
 */
export class PinnedAgent extends Agent {
  readonly #fingerprint: string;
  readonly #connectMsMax: number;

  /** `fingerprint`: SHA-256, 64 hex digits. */
  constructor(origin: string, fingerprint: string, connectMsMax = 5000) {
    // A resumed TLS session would show no certificate.
    const tls = { rejectUnauthorized: false, maxCachedSessions: 0 };
    super({ keepAlive: true, proxyEnv: proxyEnvFor(origin), ...tls });
    this.#fingerprint = fingerprint;
    this.#connectMsMax = connectMsMax;
  }

  override createConnection(
    options: RequestOptions,
    done?: (error: Error | null, socket: Duplex) => void,
  ): null {
    const { promise, resolve, reject } = Promise.withResolvers<TLSSocket>();
    // Node calls back only for a tunnel through a proxy. `first` then leads to that proxy.
    const first = super.createConnection(options, (error, tunnel) =>
      error ? reject(error) : resolve(tunnel as TLSSocket),
    ) as TLSSocket;
    first.on("error", reject);
    first.once("secureConnect", () => first.remotePort === Number(options.port) && resolve(first));
    // Home routers often silently drop packets for a machine that is switched off.
    const timeout = () => reject(new Error(`no connection within ${this.#connectMsMax} ms`));
    const timer = setTimeout(timeout, this.#connectMsMax);
    promise
      .finally(() => clearTimeout(timer))
      .then((socket) => this.#requirePinned(socket, options))
      .then(
        (socket) => done?.(null, socket),
        (error) => done?.(error, first.destroy()),
      );
    return null;
  }

  #requirePinned(socket: TLSSocket, { host, port }: RequestOptions): TLSSocket {
    const shown = socket.getPeerCertificate().fingerprint256?.replaceAll(":", "").toLowerCase();
    if (shown === this.#fingerprint) return socket;
    socket.destroy();
    const text = `${host}:${port} has a certificate that does not match its access token`;
    throw new StoreError("wrong", `${text}: ask its owner for a new token`);
  }
}
