import type { Branches } from "../../cluster/branches.ts";
import type { ClusterState, Point, ShardRecord } from "../../cluster/cluster-state.ts";
import type { Flattening } from "../../cluster/flattening.ts";
import type { SpaceInView } from "../../cluster/placement/full-bricks.ts";
import type { FallbackNote } from "../../cluster/records/fallback.ts";
import type { GrainRange } from "../../cluster/records/restore.ts";
import type { LinkedSet } from "../../memory/linked-set.ts";
import type { NumberMap } from "../../memory/number-map.ts";
import type { StageTimes } from "../../metrics/stage-times.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { Entry } from "../messages/entry.ts";
import type { TableEntry } from "../table/cached-records.ts";
import type { MapTable } from "../table/map-table.ts";
import type { GrainKey } from "../table/map-table-keys.ts";
import type { BitmapBudget, ChangeBitmap } from "./changed-grains.ts";
import type { Cut, ReplicaMetadata } from "./replica-metadata.ts";
import type { DedupWindows } from "./windows.ts";

export interface MapCounters {
  commits: number;
  /** Bytes of map records sent to replicas that are catching up. */
  transferBytes: number;
  /** Map records that were read to find those. */
  transferReadRecords: number;
  /** Bytes of inline chunks that a new view inherited or a recovery merged. */
  settleBytes: number;
  /** Small chunks that were not logged again, because the brick had them already. */
  inlineDedupHits: number;
  inlineDedupBytes: number;
  /** Bytes that clones have first written or unmapped, which may leave their origins' unread. */
  coveredBytes: number;
  /** The records that this brick has proposed for the merged branches of flattenings. */
  mergedRecords: number;
}

/** A record of the base table, before and after a committed entry. */
export interface ReplacedRecord {
  readonly key: GrainKey;
  readonly old: Buffer | undefined;
  readonly made: Buffer;
  /** A `drop` removes what nobody reads. A `move` changes only how the data are stored. */
  readonly cause: "write" | "unmap" | "drop" | "move";
}

/** The services that a brick provides to its replicas. No call blocks; callbacks run in order. */
export interface ReplicaEffects {
  nowMs(): number;
  /** Whether this brick's lease is valid right now, so that its primaries may answer requests. */
  leaseValid(): boolean;
  boot(): number;
  stateVersion(): number;
  clusterTimeMs(): number;
  gcEpoch(): number;
  /** Whether the brick has been up since the present GC epoch began. */
  isSteady(brick: BrickNumber): boolean;
  /** Whether no volume writes to this branch (line of history) any more. This is permanent. */
  isDead(branch: number): boolean;
  /**
   * An older cluster state, while some replica may lack the newest one. A forced quorum could go
   * back to it, so its readers keep their records (control/membership/stored-state.ts).
   */
  olderReaders(): { readonly branches: Branches; readonly state: ClusterState } | null;
  /** `Branches.isReadBetween` in the newest cluster state, or in that older one. */
  isReadBetween(branch: number, after: number, upTo: number): boolean;
  /** The next three apply the `Branches` methods of the same name to the newest cluster state. */
  originsOf(branch: number): readonly Point[] | null;
  pastOriginsOf(branch: number): readonly Point[] | null;
  unrestoredIn(branch: number): GrainRange;
  flattenings(): readonly Flattening[] | undefined;
  /** Whether these bricks have log space for another chunk. */
  spaceIn(bricks: readonly BrickNumber[]): SpaceInView;
  /** Whether the chunk is durable here. */
  hasChunk(key: Buffer): boolean;
  /**
   * Like `hasChunk` for the entry's inline chunk, but also claims it in the entry's GC epoch. If
   * the entry has the bytes to log instead, the answer may be false to save a look-up.
   */
  protectChunk(entry: Entry): boolean;
  /**
   * Appends a record to the brick's log, in order within the shard. If `inline` is set, the last
   * buffer is that entry's chunk. `control` marks the small records needed for failover, which get
   * log space first. `isBackground` means that no host is waiting. `done` gets false if the record
   * was abandoned.
   */
  journal(
    shard: number,
    record: {
      parts: readonly Buffer[];
      inline: Entry | null;
      control: boolean;
      isBackground?: boolean;
    },
    done: (isDurable: boolean) => void,
  ): void;
  /** Whether the log is so full that records are queued for space. */
  isLogShort(): boolean;
  /** Abandons the shard's records that are queued for log space. False if there are none. */
  abandonQueued(shard: number): boolean;
  send(to: BrickNumber, parts: readonly Buffer[]): void;
  /** Makes the tables and the metadata durable, then calls back. */
  checkpoint(durable: () => void): void;
  /** Whether the tables' changes have filled their memory, so that a checkpoint is due. */
  isTableFull(): boolean;
  /** False while a checkpoint would have to wait for space. */
  mayCheckpoint(): boolean;
  /** Runs the action at the end of the current event loop tick. */
  soon(action: () => void): void;
  /** Schedules one wake-up of the replica, no later than `delayMs` from now. */
  wakeAfter(shard: number, delayMs: number): void;
  /** If the replica is in no view, lets it join the shard's current one. */
  rejoin(replica: Replica): void;
  /** Submits the note to the cluster state. Whatever the outcome, the replica is woken after it. */
  submit(note: FallbackNote, done: () => void): void;
  /** See `lostFences` in fallback.ts. */
  lostFences(replica: Replica): { branch: number; epoch: number; generation: number }[];
  /** Called before a replica is emptied because its shard has gone on from `forkOp` without it. */
  discardsFork(replica: Replica, forkOp: number): void;
  counters: MapCounters;
  readonly bitmapBudget: BitmapBudget;
  stages(): StageTimes;
  replaced(replica: Replica, record: ReplacedRecord): void;
  /** Called for every commit, after the entry has been applied on this replica. */
  committed(replica: Replica, entry: Entry): void;
}

/**
 * The primary's state while it catches up another replica's base table. It sends the records of its
 * own table whose op is above `sinceOp`, one message at a time. A record holds the effect of
 * all entries up to its op, so it does not matter when it is read.
 */
export interface Transfer {
  readonly id: number;
  readonly sinceOp: number;
  /** The records that have yet to be read. Null before the first message. */
  pages: Iterator<readonly TableEntry[]> | null;
  /** The number of the current message, from 1. */
  part: number;
  inFlight: { isLast: boolean; sentMs: number; parts: Buffer[] } | null;
  done: boolean;
}

/** The receiver's state in a catch-up transfer. It applies each message once, in order. */
export interface IncomingTransfer {
  transfer: number;
  partNext: number;
  end: boolean;
}

/**
 * Another brick of the view, as the primary sees it. Invariant: ackedOp < nextOp.
 *
 *     greeting ──hello, its log reaches our commit point──▶ streaming
 *         └─────hello, it lacks committed entries──▶ streaming, with a transfer for its base
 */
export interface PeerReplica {
  readonly brick: BrickNumber;
  state: "greeting" | "streaming";
  /** The peer's boot number in its `hello`. */
  boot: number;
  nextOp: number;
  /** Entries up to this op are durable on the peer in this view; 0 before its first ack. */
  ackedOp: number;
  acked: boolean;
  /** The commit point last sent to the peer, and when it was sent. */
  sentCommitOp: number;
  sentCommitMs: number;
  lastHeardMs: number;
  transfer: Transfer | null;
}

/** Summarizes the uncommitted fence entries of one volume's branch. */
export interface Fencing {
  /** The highest attachment epoch and snapshot generation among these fences. */
  readonly epoch: number;
  readonly generation: number;
  /** The newest of these fences. When it commits, all of them have committed. */
  readonly last: Entry;
}

export interface Primary {
  readonly is: "primary";
  readonly peers: Map<BrickNumber, PeerReplica>;
  /** The first of the consecutive views that this brick has led without a break. */
  readonly sinceView: number;
  /** The last op when the view began. Look-ups wait until it has committed. */
  readonly startOp: number;
  /**
   * The log ends where a torn write was dropped. Rare damage looks the same, so this primary steps
   * down for a member whose log is longer.
   */
  readonly isTorn: boolean;
  /**
   * Commits are held back until this op is durable, so that entries inherited from an older view
   * commit together with the entries that correct their chunk locations.
   */
  hintedOp: number;
  /** Fences up to this op have taken effect, although a fallback delays their commit. */
  effectiveOp: number;
  /** True while a note about the fallback is on its way to the cluster state. */
  isNoting: boolean;
  /** Entries up to this op are durable on the primary itself. */
  durableOp: number;
  /** True once the log record that makes this brick the view's primary is durable. */
  startDurable: boolean;
  /** The bytes of entries in flight, and of requests that wait for one of them. */
  pendingBytes: number;
  /** The number of requests that are blocked until an in-flight entry commits. */
  waitingCount: number;
  /** The fences in flight, by branch. */
  readonly fencing: Map<number, Fencing>;
  /** The op of each in-flight entry that saves a record for snapshots, by branch and grain. */
  readonly preserving: Map<number, NumberMap<number>>;
  /** The number of `rehint` and `rewrite` entries in flight. */
  ownChanges: number;
  /** At this many dedup windows, the next fence request removes those of deleted volumes. */
  retireFromCount: number;
  /** The number of dedup windows whose removal is in flight. */
  retiringCount: number;
  /** Entries in flight by branch and sequence number, to recognise retried requests. */
  readonly bySequence: Map<number, NumberMap<Entry>>;
  /** The callbacks to run when an entry commits, keyed by the entry's op. */
  readonly waiting: NumberMap<((entry: Entry) => void)[]>;
  /** The id of the next transfer in this view, counted from 1. */
  transferNext: number;
  /** The primary has stepped down and answers no more requests in this view. */
  released: boolean;
}

/**
 * A member or candidate that does not lead.
 *
 *     waiting ──start──▶ greeted ──has what the view began with──▶ accepting ──logged──▶ acks
 *                          └──overlay (it lacks committed entries)──┘
 */
export interface Backup {
  readonly is: "backup";
  greeted: boolean;
  /** The view that this replica accepted before the current one. It is reported in `hello`. */
  acceptedBefore: number;
  /** The last op up to which this log is known to match the primary's. */
  validatedOp: number;
  durableOp: number;
  /** The op to reach before accepting the view: the primary's last op or, on a retry, commit op. */
  startLastOp: number;
  accepting: boolean;
  startDurable: boolean;
  /** True once the replica holds the whole shard durably, so that a power cut cannot undo it. */
  completeDurable: boolean;
  ackDue: boolean;
  /** The op up to which entries are about to be applied, or null if that is not scheduled. */
  commitOpDue: number | null;
  lastNeedMs: number;
  readonly incoming: IncomingTransfer;
  /** The cursor of `mergeOverlay`, or null unless a merge is running. */
  mergedTo: GrainKey | null;
}

/** One brick's replica of one shard of the address map (docs/internals/replication.md). */
export interface Replica {
  readonly shard: number;
  readonly self: BrickNumber;
  readonly table: MapTable;
  readonly effects: ReplicaEffects;
  metadata: ReplicaMetadata;
  /** Logged entries that have not committed, by op: commitOp + 1 to lastOp. */
  readonly pending: NumberMap<Entry>;
  /** Pending entries that no flush has covered yet. A checkpoint leaves them out. */
  readonly undurable: LinkedSet<Entry>;
  /** The last value of `metadata.accepted` that is durable in the log. */
  acceptedDurable: number;
  /** The values of `metadata.accepted` in metadata records that are not durable yet. */
  readonly acceptedInFlight: LinkedSet<number>;
  /** The last value of `metadata.promised` that was made durable since the brick started. */
  promisedDurable: number;
  /** True from the end of a merge until its checkpoint is durable; see `saveMerge`. */
  isSavingMerge: boolean;
  /**
   * Dedup windows that were received from another brick or reset, and are not in a metadata record
   * yet. All other changes to the windows can be replayed from the entries.
   */
  newWindows: DedupWindows | null;
  /**
   * Log truncations whose metadata records are not flushed yet. A checkpoint taken now is ahead of
   * the log, so replay needs these to know which earlier entries are still valid.
   */
  cuts: Cut[];
  /** The current view, while this brick takes part in it. */
  view: ShardRecord | null;
  role: { is: "idle" } | Primary | Backup;
  /** Replay found a hole in the log, and ignores the records after it. */
  broken: boolean;
  /** Where this start found the log torn, and until when that counts; see `Primary.isTorn`. */
  torn: { readonly afterOp: number; untilMs: number } | null;
  /** The number of mapped sectors in the base table, for each branch (one volume's history). */
  readonly mapped: Map<number, number>;
  readonly changedGrains: ChangeBitmap;
}
