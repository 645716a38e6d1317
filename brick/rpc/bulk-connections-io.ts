import type { BrickNumber } from "../sizes.ts";
import type { Connection } from "./connection-io.ts";

/**
 * TCP delivers in order. On a full link, a small write or a keepalive would wait behind megabytes
 * of chunks. So a brick sends its bulk messages on a second connection, which it dials when it
 * first has one for that peer. Short messages then wait only for the packets that are on their way.
 *
 * Nothing depends on that connection: while there is none, bulk messages take the regular one.
 */

/** A brick dials each peer at most this often. */
const redialAfterMs = 2000;
/** An unused connection is closed, because a large cluster would keep very many alive. */
const unusedMsMax = 60_000;

interface Dialed {
  readonly connection: Connection;
  readonly sinceMs: number;
  usedMs: number;
}

export class BulkConnections {
  readonly #dial: (peer: BrickNumber) => Connection | null;
  readonly #dialed = new Map<BrickNumber, Dialed>();
  /** The connection on which each peer sends. */
  readonly #accepted = new Map<BrickNumber, Connection>();

  /** `dial` returns null if the peer's address is unknown. */
  constructor(dial: (peer: BrickNumber) => Connection | null) {
    this.#dial = dial;
  }

  /** The open connections, with those that are still in their handshake. */
  all(): Connection[] {
    const dialed = [...this.#dialed.values()].map(({ connection }) => connection);
    return [...dialed, ...this.#accepted.values()].filter(({ isClosed }) => !isClosed);
  }

  /** The connection for a bulk message to this peer. If there is none yet, it is dialed. */
  use(peer: BrickNumber): Connection | null {
    const nowMs = performance.now();
    const dialed = this.#dialed.get(peer);
    if (dialed?.connection.usable) {
      dialed.usedMs = nowMs;
      return dialed.connection;
    }
    if (dialed && (!dialed.connection.isClosed || nowMs - dialed.sinceMs < redialAfterMs)) {
      return null;
    }
    const connection = this.#dial(peer);
    if (connection !== null) this.#dialed.set(peer, { connection, sinceMs: nowMs, usedMs: nowMs });
    return null;
  }

  waitingBytes(peer: BrickNumber): number {
    const connection = this.#dialed.get(peer)?.connection;
    return connection?.usable ? connection.waitingBytes : 0;
  }

  /** Call when a peer has proved itself on a connection that it has dialed. */
  accept(connection: Connection): void {
    this.#accepted.get(connection.peer)?.close({ code: "closed", detail: "the peer called again" });
    this.#accepted.set(connection.peer, connection);
  }

  /** Call when the regular connection has changed. The peer's process may have ended. */
  hangUp(peer: BrickNumber): void {
    this.#dialed.get(peer)?.connection.close({ code: "closed", detail: "no longer in use" });
    this.#dialed.delete(peer);
  }

  /** Closes unused connections, and frees the buffers of closed ones. */
  prune(nowMs: number): void {
    for (const [peer, { usedMs }] of this.#dialed) {
      if (nowMs - usedMs > unusedMsMax) this.hangUp(peer);
    }
    for (const [peer, { isClosed }] of this.#accepted) if (isClosed) this.#accepted.delete(peer);
  }
}
