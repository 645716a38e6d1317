import { Agent, type RequestOptions } from "node:https";
import type { Duplex } from "node:stream";
import { type ConnectionOptions, connect } from "node:tls";
import { StoreError } from "./backup-store.ts";

/**
 * An HTTPS agent with certificate pinning: it accepts exactly one certificate, whatever its issuer
 * and name. No request is sent before the fingerprint has been compared.
 */
export class PinnedAgent extends Agent {
  readonly #fingerprint: string;
  readonly #connectMsMax: number;

  /** `fingerprint`: SHA-256, 64 hex digits. */
  constructor(fingerprint: string, connectMsMax = 5000) {
    super({ keepAlive: true });
    this.#fingerprint = fingerprint;
    this.#connectMsMax = connectMsMax;
  }

  override createConnection(
    options: RequestOptions,
    done?: (error: Error | null, socket: Duplex) => void,
  ): null {
    const socket = connect({ ...(options as ConnectionOptions), rejectUnauthorized: false });
    const fail = (error: Error) => {
      clearTimeout(timer);
      done?.(error, socket);
    };
    // Home routers often silently drop packets for a machine that is switched off.
    const timer = setTimeout(() => {
      socket.destroy(new Error(`no connection within ${this.#connectMsMax} ms`));
    }, this.#connectMsMax);
    socket.once("error", fail);
    socket.once("secureConnect", () => {
      clearTimeout(timer);
      socket.off("error", fail);
      const shown = socket.getPeerCertificate().fingerprint256?.replaceAll(":", "").toLowerCase();
      if (shown === this.#fingerprint) {
        done?.(null, socket);
        return;
      }
      socket.destroy();
      const text = `${options.host}:${options.port} has a certificate that does not match its access token`;
      fail(new StoreError("wrong", `${text}: ask its owner for a new token`));
    });
    return null;
  }
}
