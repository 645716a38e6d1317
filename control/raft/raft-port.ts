import type { BrickNumber } from "../../brick/sizes.ts";
import type { Configuration, MembershipChange } from "./raft-types.ts";

/** What the control plane needs of Raft; control/raft/ keeps it. */
export interface RaftPort {
  /** Resolves when the entry is committed; not ok when this brick does not lead, or no more. */
  propose(payload: Buffer): Promise<{ ok: boolean }>;
  /**
   * ok: at some moment after the call this brick was still the leader, and everything committed
   * until then has been applied here.
   */
  readBarrier(): Promise<{ ok: boolean }>;
  receive(from: BrickNumber, body: Buffer): void;
  leader(): BrickNumber;
  isLeader(): boolean;
  term(): number;
  members(): Configuration;
  change(change: MembershipChange): Promise<boolean>;
  transferLeadership(to: BrickNumber): void;
  logEnd(): LogEnd;
  /** The commands that the log has beyond those applied, whether they are committed or not. */
  unapplied(): readonly Buffer[];
  /** Makes this brick the only voter (force.ts). Its log must be whole. */
  force(configuration: Configuration): void;
  close(): Promise<void>;
}

/** The last entry of a brick's log. `isWhole`: none before it is damaged. */
export interface LogEnd {
  readonly lastTerm: number;
  readonly lastIndex: number;
  readonly isWhole: boolean;
}

export interface RaftCallbacks {
  apply(payloads: readonly Buffer[]): void;
  snapshot(): Buffer;
  restore(snapshot: Buffer): void;
  /** `term` grows with each leader; a brick that leads again in a later term begins anew. */
  onRoleChange(leads: boolean, term: number): void;
}

export type OpenRaft = (bootstrap: boolean, callbacks: RaftCallbacks) => Promise<RaftPort>;
