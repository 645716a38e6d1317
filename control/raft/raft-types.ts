import type { BrickNumber } from "../../brick/sizes.ts";

/** "noop" opens a leader's term; "configuration" carries an encoded Configuration. */
export type EntryKind = "command" | "configuration" | "noop";

export interface Entry {
  readonly index: number;
  readonly term: number;
  readonly kind: EntryKind;
  readonly payload: Buffer;
}

/** The members of the cluster. Both lists are sorted, and no brick is in both. */
export interface Configuration {
  readonly voters: readonly BrickNumber[];
  readonly learners: readonly BrickNumber[];
  /** Bricks that a forced quorum has expelled (force.ts), sorted. Absent if there are none. */
  readonly expelled?: readonly BrickNumber[];
}

/** A change of one server, or several new learners. The next may begin once it is committed. */
export type MembershipChange =
  | {
      readonly type: "addLearner";
      readonly brick: BrickNumber;
      readonly others?: readonly BrickNumber[];
    }
  | { readonly type: "promote"; readonly brick: BrickNumber }
  | { readonly type: "demote"; readonly brick: BrickNumber }
  | { readonly type: "remove"; readonly brick: BrickNumber };

export interface Snapshot {
  /** The index of the last entry that the snapshot covers. */
  readonly index: number;
  readonly term: number;
  readonly configuration: Configuration;
  readonly data: Buffer;
}

/**
 * The state of a server whose store lost entries that it may have acknowledged, including their
 * indexes and terms. The server neither votes nor stands for election until a leader has resent
 * every entry that may have been committed with its help.
 */
export interface Healing {
  /** The highest log index that the server may have acknowledged before the loss. */
  readonly throughIndex: number;
  /** The server's term when the damage was found. */
  readonly term: number;
}

/** The durable state besides the log (Raft figure 2, "persistent state"). */
export interface HardState {
  readonly term: number;
  /** 0 if the server has not voted in this term. */
  readonly votedFor: BrickNumber;
  readonly healing: Healing | null;
}

/** An entry whose content is damaged on this server, but whose index and term are known. */
export interface Hole {
  readonly index: number;
  readonly term: number;
}

/** What the store loaded at startup. The entries, some perhaps damaged, follow the snapshot. */
export interface Loaded {
  readonly hardState: HardState | null;
  readonly snapshot: Snapshot | null;
  readonly entries: readonly (Entry | Hole)[];
}

export type RaftMessage =
  | PreVote
  | PreVoteReply
  | Vote
  | VoteReply
  | Append
  | AppendReply
  | Heartbeat
  | HeartbeatReply
  | SnapshotChunk
  | SnapshotReply
  | TimeoutNow
  | RepairRequest
  | RepairReply;

/** "Would you vote for me in this term?" Changes nothing at the receiver. */
export interface PreVote {
  readonly type: "preVote";
  /** The term in which the sender would stand for election. */
  readonly term: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
}
export interface PreVoteReply {
  readonly type: "preVoteReply";
  /** The requested term if granted, otherwise the replying server's own. */
  readonly term: number;
  readonly granted: boolean;
}
export interface Vote {
  readonly type: "vote";
  readonly term: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** True in a leadership transfer: voters then respond even though they have a live leader. */
  readonly transfer: boolean;
}
export interface VoteReply {
  readonly type: "voteReply";
  readonly term: number;
  readonly granted: boolean;
}
export interface Append {
  readonly type: "append";
  readonly term: number;
  readonly previousIndex: number;
  readonly previousTerm: number;
  readonly commitIndex: number;
  readonly entries: readonly Entry[];
}
export interface AppendReply {
  readonly type: "appendReply";
  readonly term: number;
  readonly ok: boolean;
  /** If ok, the last log index that is durable and matches. Else the refused previousIndex. */
  readonly index: number;
  /** If not ok, the follower's last entry that may match the leader's log. */
  readonly hintIndex: number;
  readonly hintTerm: number;
  /** The follower has lost entries: the leader may have to lower its match index. */
  readonly healing: boolean;
}
export interface Heartbeat {
  readonly type: "heartbeat";
  readonly term: number;
  readonly round: number;
  readonly commitIndex: number;
}
export interface HeartbeatReply {
  readonly type: "heartbeatReply";
  readonly term: number;
  readonly round: number;
  /** The last index before the follower's first damaged entry, or the end of its log. */
  readonly lastIndex: number;
  /** The follower's log matches the leader's up to this index. Reset by a restart. */
  readonly agreedIndex: number;
  readonly healing: boolean;
}
export interface SnapshotChunk {
  readonly type: "snapshotChunk";
  readonly term: number;
  readonly index: number;
  readonly snapshotTerm: number;
  readonly configuration: Configuration;
  readonly sizeBytes: number;
  /** CRC-32 of the whole snapshot. */
  readonly checksum: number;
  readonly offsetBytes: number;
  readonly bytes: Buffer;
}
export interface SnapshotReply {
  readonly type: "snapshotReply";
  readonly term: number;
  readonly index: number;
  /** The follower has received all bytes before this offset. */
  readonly offsetBytes: number;
}
interface TimeoutNow {
  readonly type: "timeoutNow";
  readonly term: number;
}
/** Requests damaged entries from any member. Not part of the consensus protocol. */
export interface RepairRequest {
  readonly type: "repairRequest";
  readonly term: number;
  readonly fromIndex: number;
  readonly toIndex: number;
}
export interface RepairReply {
  readonly type: "repairReply";
  readonly term: number;
  readonly entries: readonly Entry[];
}

/** Why a proposal, read or membership change was refused. A refused request has no effect. */
export type RejectFault =
  /** Retry at `leader`, which is 0 if no leader is known. */
  | { readonly code: "not_leader"; readonly leader: BrickNumber }
  /** Leadership is being transferred to the brick `leader`. */
  | { readonly code: "transferring"; readonly leader: BrickNumber }
  /** A limit has been reached: retry later. */
  | { readonly code: "busy" }
  | { readonly code: "too_large"; readonly bytesMax: number }
  /** The previous change, or the first entry of this term, is not yet committed. */
  | { readonly code: "change_pending" }
  | { readonly code: "not_caught_up" }
  /** The change is not valid in the current configuration. */
  | { readonly code: "invalid_change"; readonly reason: string };

export type RaftEvent =
  | { readonly type: "message"; readonly from: BrickNumber; readonly message: RaftMessage }
  /** Reports that every store write up to this ticket (write sequence number) is durable. */
  | { readonly type: "persisted"; readonly ticket: number }
  /** The timer event: the time `raft.wakeAtMs` has been reached. */
  | { readonly type: "wake" }
  | {
      readonly type: "propose";
      readonly proposals: readonly { readonly id: number; readonly payload: Buffer }[];
    }
  | { readonly type: "read"; readonly id: number }
  | { readonly type: "changeMembership"; readonly id: number; readonly change: MembershipChange }
  /** Makes this server the only voter (force.ts). */
  | { readonly type: "force"; readonly configuration: Configuration }
  | { readonly type: "transferLeadership"; readonly to: BrickNumber }
  /** A leader steps down without a successor (transfer.ts). */
  | { readonly type: "resign" }
  /** Delivers a snapshot of the state machine, taken after it applied the entry `index`. */
  | { readonly type: "snapshotMade"; readonly index: number; readonly data: Buffer };

export type RaftEffect =
  | PersistEffect
  /** The message may be lost, duplicated or reordered. */
  | { readonly type: "send"; readonly to: BrickNumber; readonly message: RaftMessage }
  /** Committed entries, in order, each once. Only kind "command" goes to the state machine. */
  | { readonly type: "apply"; readonly entries: readonly Entry[] }
  /** The state machine replaces its state with this snapshot. */
  | { readonly type: "restore"; readonly snapshot: Snapshot }
  | {
      readonly type: "accepted";
      readonly id: number;
      readonly index: number;
      readonly term: number;
    }
  | { readonly type: "rejected"; readonly id: number; readonly fault: RejectFault }
  /** This server was leader after the read was requested, and has applied entries up to `index`. */
  | { readonly type: "readConfirmed"; readonly id: number; readonly index: number }
  | { readonly type: "readRejected"; readonly id: number; readonly fault: RejectFault }
  | {
      readonly type: "roleChanged";
      readonly leads: boolean;
      readonly term: number;
      readonly leader: BrickNumber;
    };

/**
 * Writes for the store, performed in ticket order and answered by `persisted`. The order within one
 * effect: hard state, snapshot, log reset, truncation, repairs, entries.
 */
export interface PersistEffect {
  readonly type: "persist";
  readonly ticket: number;
  readonly hardState: HardState | null;
  readonly snapshot: Snapshot | null;
  /** Discards every entry: the snapshot replaces a log that conflicted with the leader's. */
  readonly resetsLog: boolean;
  /** Truncates the log after this index; null for no truncation. */
  readonly cutAfterIndex: number | null;
  /** Good copies of damaged entries. Unlike `entries`, they do not truncate the log. */
  readonly repairs: readonly Entry[];
  /** Consecutive entries to append. They replace all existing entries from their first index on. */
  readonly entries: readonly Entry[];
  /** The store may discard the entries up to this index. */
  readonly compactThroughIndex: number;
}
