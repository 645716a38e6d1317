import { constants } from "node:crypto";
import type net from "node:net";
import tls from "node:tls";
import { MiB } from "../sizes.ts";
import { type OnRead, takeHandle } from "./adopt-socket-io.ts";

/**
 * TLS 1.3 with a pre-shared key (RFC 8446 §2.2). It needs no certificates: each end proves that it
 * knows the key. Recorded traffic stays secret even if the key leaks later.
 */

let context: tls.SecureContext | null = null;

function sharedKeyContext(): tls.SecureContext {
  context ??= tls.createSecureContext({
    minVersion: "TLSv1.3",
    // The only cipher suite that OpenSSL uses with a pre-shared key.
    ciphers: "TLS_AES_128_GCM_SHA256",
    // No session tickets: each connection must prove the key itself.
    secureOptions: constants.SSL_OP_NO_TICKET,
    // There are no certificates. By default, Node would load the system's authorities.
    ca: [],
  });
  return context;
}

declare module "node:tls" {
  /** Internals that Node's type declarations omit. */
  interface TLSSocket {
    readonly _tlsOptions: SharedKeyOptions;
    _wrapHandle(wrap: null, handle: object | undefined, isWriting: boolean): object;
    /** Begins the handshake. */
    _start(): void;
    /** Makes the socket emit its errors from now on. */
    _releaseControl(): void;
  }
}

interface SharedKeyOptions extends tls.TLSSocketOptions {
  readonly pskCallback: () => Buffer | { psk: Buffer; identity: string };
  readonly handle: object;
  readonly onread: OnRead;
}

/**
 * The most bytes encrypted at once, since that takes memory for two copies. The largest message
 * fits; any remainder waits for the next turn of the event loop.
 */
const encryptedBytesMax = 2 * MiB;

interface TlsStart {
  readonly key: Buffer;
  /** Whether this end takes the server role in the TLS handshake. */
  readonly isServer: boolean;
  readonly onread: OnRead;
  /** Called once the other end has proven that it has the key. */
  readonly proven: () => void;
}

type Chunks = Parameters<NonNullable<net.Socket["_writev"]>>[0];

/**
 * Upgrades an open connection to TLS. TLS errors have codes that begin with ERR_SSL.
 *
 * It receives into our own memory: the buffers that Node would allocate cost a busy brick 70 MiB
 * and a quarter more CPU. Node allows that only for a TLS socket that creates its own handle, so
 * `_wrapHandle` substitutes the existing one.
 *
 * @public It is loaded on first use, by its path.
 */
export class SharedKeySocket extends tls.TLSSocket {
  constructor(connected: net.Socket, { key, isServer, onread, proven }: TlsStart) {
    const options: SharedKeyOptions = {
      secureContext: sharedKeyContext(),
      isServer,
      pskCallback: isServer ? () => key : () => ({ psk: key, identity: "END" }),
      handle: takeHandle(connected),
      onread,
    };
    super(undefined as unknown as net.Socket, options);
    Object.assign(this, { connecting: false });
    this.on("secure", () => {
      this._releaseControl();
      // OpenSSL reports a pre-shared key as a resumed session. Anything else used a certificate.
      if (this.isSessionReused()) proven();
      else this.destroy(Object.assign(new Error("no shared key"), { code: "ERR_SSL_NO_KEY" }));
    });
    if (!isServer) this._start();
    this.resume();
  }

  override _wrapHandle(_wrap: null, _handle: undefined, isWriting: boolean): object {
    return super._wrapHandle(null, this._tlsOptions.handle, isWriting);
  }

  /** Splits the write, because a slow peer's whole backlog arrives here at once. */
  override _writev(chunks: Chunks, done: (error?: Error | null) => void): void {
    let bytes = 0;
    const end = chunks.findIndex(({ chunk }, at) => {
      bytes += chunk.length;
      return at > 0 && bytes > encryptedBytesMax;
    });
    if (end < 0) {
      super._writev!(chunks, done);
      return;
    }
    super._writev!(chunks.slice(0, end), (error) => {
      if (error) done(error);
      else this._writev(chunks.slice(end), done);
    });
  }
}
