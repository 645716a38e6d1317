import { assert } from "../assert.ts";
import { totalBytes } from "../memory/parts.ts";
import type { Message } from "../platform/platform.ts";
import {
  type SiteConnection,
  type SiteHandlers,
  siteMessageBytesMax,
  siteQueueBytesMax,
  siteSilenceMsMax,
} from "../platform/site-network.ts";
import type { Connection } from "../rpc/connection-io.ts";

const tickMs = 500;
const typeMax = 255;
/** After `close`, the other site has this long to take what is queued. */
const lingerMsMax = 30_000;
/** The most messages that wait for the first handlers. */
const earlyMessagesMax = 64;
/** A connection may always queue this much, whatever the others of its site have queued. */
const ownQueueBytes = 256 * 1024;

/** A `Connection` whose other end has proved a pairing. */
export class ProvenConnection implements SiteConnection {
  readonly #connection: Connection;
  readonly #queuedBytes: () => number;
  readonly #ticker = setInterval(() => this.#tick(), tickMs);
  /** Events that have not reached a handler yet. */
  readonly #early: ((handlers: SiteHandlers) => void)[] = [];
  #handlers: SiteHandlers | null = null;
  #isClosed = false;
  #seenReceivedMs = 0;
  /** Silence is counted in ticks, so that a pause of this process is not blamed on the peer. */
  #silentTicks = 0;
  #lingerTicks = 0;

  /** `queuedBytes` includes the other connections that the same site has made. */
  constructor(connection: Connection, queuedBytes: () => number) {
    this.#queuedBytes = queuedBytes;
    this.#connection = connection;
  }

  send(type: number, body: readonly Buffer[]): void {
    if (!this.#connection.usable) return;
    assert(type >= 1 && type <= typeMax);
    assert(totalBytes(body) <= siteMessageBytesMax);
    // TLS protects every byte, so the frame needs no checksum of the body.
    this.#connection.send([
      { type, request: 0, reply: false, boot: 0, body: [...body], sealedParts: 0 },
    ]);
    if (this.#connection.waitingBytes > ownQueueBytes && this.#queuedBytes() > siteQueueBytesMax)
      this.#break("the other site reads too slowly");
  }

  handle(handlers: SiteHandlers): void {
    this.#handlers = handlers;
    if (this.#early.length > 0) queueMicrotask(() => this.#runHandlers());
  }

  close(): void {
    this.#isClosed = true;
    this.#connection.end();
  }

  takeMessage({ type, body: [body], release }: Message): void {
    if (this.#isClosed) return;
    if (
      type > typeMax ||
      body!.length > siteMessageBytesMax ||
      this.#early.length >= earlyMessagesMax
    ) {
      this.#break("the other site has sent a message that no site sends");
      return;
    }
    // A short body is part of a large receive buffer, all of which a handler would keep alive.
    const own = release === undefined ? Buffer.from(body!) : body!;
    this.#early.push((handlers) => handlers.message(type, own));
    this.#runHandlers();
  }

  noteClosed(why: string): void {
    clearInterval(this.#ticker);
    this.#early.push((handlers) => handlers.closed(why));
    // The cause may be a call of `send`, whose caller does not expect a handler to run.
    queueMicrotask(() => this.#runHandlers());
  }

  #runHandlers(): void {
    while (this.#handlers !== null && !this.#isClosed && this.#early.length > 0) {
      this.#early.shift()!(this.#handlers);
    }
  }

  #tick(): void {
    const { lastReceivedMs, lastSentMs, usable } = this.#connection;
    this.#silentTicks = lastReceivedMs === this.#seenReceivedMs ? this.#silentTicks + 1 : 0;
    this.#seenReceivedMs = lastReceivedMs;
    if (this.#isClosed) this.#lingerTicks += 1;
    const isSilent = this.#silentTicks * tickMs >= siteSilenceMsMax;
    if (isSilent || this.#lingerTicks * tickMs >= lingerMsMax) {
      this.#break(`the other site has been silent for ${siteSilenceMsMax} ms`);
    } else if (usable && performance.now() - lastSentMs >= tickMs) {
      this.#connection.keepalive();
    }
  }

  #break(detail: string): void {
    this.#connection.close({ code: "closed", detail });
  }
}
