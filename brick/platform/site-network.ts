/**
 * The network between sites, which are END clusters that mirror to each other. It is separate from
 * the network between bricks, because the other site is not trusted and does not know the cluster's
 * secret. The real one is in brick/site/, and the simulated one in test/sim/platform/.
 */
export interface SiteNetwork {
  /** HOST:PORT at which other sites reach this brick by TCP and UDP. Null if the port is closed. */
  readonly address: string | null;
  /** Connects and proves the pairing. Rejects with an error whose message operators can act on. */
  dial(address: string, pairing: Pairing): Promise<SiteConnection>;
  /** Accepts the connections that prove one of `pairings`. Call it once. */
  listen(
    pairings: () => readonly Pairing[],
    accept: (connection: SiteConnection, pairing: Pairing) => void,
  ): void;
  /**
   * Sends a UDP packet, also if this brick's own port is closed. `sent` runs once the kernel has
   * taken or refused it. The packet may be lost, doubled or reordered.
   */
  sendPacket(address: string, packet: Buffer, sent?: (isTaken: boolean) => void): void;
  /** Sets the receiver of all UDP packets, once. Anybody may have sent them. */
  onPacket(receiver: (packet: Buffer) => void): void;
  /** The size of the UDP receive buffer that the kernel has granted, or 0 without a port. */
  readonly receiveBufferBytes: number;
}

/** What two paired sites share. */
export interface Pairing {
  /** 32 hex digits. */
  readonly id: string;
  readonly secret: Buffer;
  /** 1 at the site that made the token, and 2 at the other. */
  readonly side: 1 | 2;
}

/**
 * An encrypted, ordered connection to a brick of another site. It closes by itself when the other
 * end has been silent for `siteSilenceMsMax`, or lets more than `siteQueueBytesMax` pile up here.
 */
export interface SiteConnection {
  /**
   * Queues a message of at most `siteMessageBytesMax`, with a type from 1 to 255. The buffers must
   * not change afterwards. After `close` it does nothing.
   */
  send(type: number, body: readonly Buffer[]): void;
  /** Replaces the handlers. Messages and a close that came before the first call wait for it. */
  handle(handlers: SiteHandlers): void;
  /** Sends what is queued, and closes. No handler runs afterwards. */
  close(): void;
}

export interface SiteHandlers {
  /** The handler may keep `body`. */
  message(type: number, body: Buffer): void;
  closed(why: string): void;
}

export const siteSilenceMsMax = 4000;
export const siteMessageBytesMax = 1024 * 1024;
export const siteQueueBytesMax = 64 * 1024 * 1024;
/** A smaller UDP receive buffer overflows whenever the brick is busy for a few milliseconds. */
export const siteBufferBytesWanted = 4 * 1024 * 1024;
