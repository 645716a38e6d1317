import type { BrickNumber } from "../sizes.ts";

/** What is wrong with a link: it loses all large packets, or many packets of any size. */
export const linkFaults = ["mtu", "lossy"] as const;
export type LinkFault = (typeof linkFaults)[number];

/** What a probe has shown. Null means nothing, as when the peer is dead or too busy to answer. */
export type LinkFinding = LinkFault | "sound" | null;

/** Tests of the network below the messages. They are hints, on which safety must not rest. */
export interface Paths {
  /** The peers whose connections have had to send many packets again since the last call. */
  retransmitting(): BrickNumber[];
  /** Sends an inquiry, padded to many full packets. It queues behind no other message. */
  probe(peer: BrickNumber, address: string, question: Buffer): Promise<LinkFinding>;
  /** Whether the address accepts a TCP connection from this machine. */
  isOpen(address: string): Promise<boolean>;
}
