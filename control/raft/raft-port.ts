import type { BrickNumber } from "../../brick/sizes.ts";
import type { Configuration, MembershipChange } from "./raft-types.ts";

/** The control plane's interface to Raft, implemented by `openRaft` in raft-driver.ts. */
export interface RaftPort {
  /** Resolves when the entry is committed. Fails if this brick is not, or no longer, the leader. */
  propose(payload: Buffer): Promise<{ ok: boolean }>;
  /**
   * Succeeds if this brick was still the leader at some time after the call, and has applied
   * everything committed until then.
   */
  readBarrier(): Promise<{ ok: boolean }>;
  receive(from: BrickNumber, body: Buffer): void;
  leader(): BrickNumber;
  isLeader(): boolean;
  term(): number;
  members(): Configuration;
  change(change: MembershipChange): Promise<boolean>;
  transferLeadership(to: BrickNumber): void;
  /** Steps down without a successor, unless this brick has done so lately (transfer.ts). */
  resign(): void;
  logEnd(): LogEnd;
  /** On the leader: the last committed index that all these bricks have in their logs. */
  storedIndex(bricks: ReadonlySet<BrickNumber>): number;
  /** The commands in the log that are not applied yet, committed or not. */
  unapplied(): readonly Buffer[];
  /** Makes this brick the only voter (force.ts). Its log must have no damaged entries. */
  force(configuration: Configuration): void;
  close(): Promise<void>;
}

/** The last entry of a brick's Raft log. `isWhole` is true if no entry is damaged. */
export interface LogEnd {
  readonly lastTerm: number;
  readonly lastIndex: number;
  readonly isWhole: boolean;
}

export interface RaftCallbacks {
  /** `index` is that of the last entry, here and in `restore`, if the log numbers them. */
  apply(payloads: readonly Buffer[], index?: number): void;
  snapshot(): Buffer;
  restore(snapshot: Buffer, index?: number): void;
  /** Called when the brick gains or loses leadership. Leading in a new term counts as a change. */
  onRoleChange(leads: boolean, term: number): void;
}

export type OpenRaft = (bootstrap: boolean, callbacks: RaftCallbacks) => Promise<RaftPort>;
