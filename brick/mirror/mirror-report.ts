import type { LinkCounts } from "./link/link-meter.ts";

/** What only the brick that serves a mirror knows about it. Status shows it beside the record. */
export interface MirrorReport {
  readonly id: string;
  /** Whether the sites are in a session now. An `async` mirror has none while writes wait. */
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

export function newLinkCounts(): LinkCounts {
  const counters = { streamBytes: 0, packets: 0, packetsLost: 0, blocksUnrepaired: 0 };
  return { ...counters, bytesPerSecond: 0, lossShare: 0 };
}
