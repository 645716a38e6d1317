/** What only the brick that serves a mirror knows about it. Status shows it beside the record. */
export interface MirrorReport {
  readonly id: string;
  /** Whether the sites are in a session now. An `async` mirror has none between two resyncs. */
  readonly isConnected: boolean;
  /** Why the last session failed, in words for the operator. Empty once a resync has succeeded. */
  readonly fault: string;
  /** The age of the oldest write that a failover would lose. Null before the first copy. */
  readonly lagMs: number | null;
  /** The running resync: how much of the volumes is compared, and since when it runs. */
  readonly resync: { doneBytes: number; totalBytes: number; elapsedMs: number } | null;
  /** The bytes of records that wait for the secondary's acknowledgement. */
  readonly queuedBytes: number;
  /** Counters since this brick began to serve the mirror. */
  readonly link: LinkCounts;
}

/** Both ends of a link count. The sender learns of losses from the receiver. */
export interface LinkCounts {
  /** The bytes of the stream that were acknowledged. */
  streamBytes: number;
  /** UDP packets that were sent, and those of them that did not arrive. */
  packets: number;
  packetsLost: number;
  /** FEC blocks that lost more than their repair packets restore, and went by TCP again. */
  blocksUnrepaired: number;
  /** Not counters: the stream's bytes in the last second, and the share of packets lost lately. */
  bytesPerSecond: number;
  lossShare: number;
}

export function newLinkCounts(): LinkCounts {
  const counters = { streamBytes: 0, packets: 0, packetsLost: 0, blocksUnrepaired: 0 };
  return { ...counters, bytesPerSecond: 0, lossShare: 0 };
}
