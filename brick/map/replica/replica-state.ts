import type { Point, ShardRecord } from "../../cluster/cluster-state.ts";
import type { SpaceInView } from "../../cluster/full-bricks.ts";
import type { GrainRange } from "../../cluster/restore.ts";
import type { LinkedSet } from "../../memory/linked-set.ts";
import type { NumberMap } from "../../memory/number-map.ts";
import type { StageTimes } from "../../metrics/stage-times.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { Entry } from "../messages/entry.ts";
import type { MapTable } from "../table/map-table.ts";
import type { GrainKey } from "../table/map-table-keys.ts";
import type { Cut, ReplicaMetadata } from "./replica-facts.ts";
import type { Windows } from "./windows.ts";

export interface MapCounters {
  commits: number;
  /** Map records sent to candidates. */
  transferBytes: number;
  /** Chunks inside entries that a new view took over, or a recovery merged. */
  settleBytes: number;
  /** Small chunks that were not logged again, because the brick had them already. */
  inlineDedupHits: number;
  inlineDedupBytes: number;
  /** Bytes of chunks that overwrites and unmaps have left unnamed, on complete replicas. */
  releasedBytes: number;
}

/** What a replica may ask of its brick. No call waits; callbacks run later, in order. */
export interface ReplicaEffects {
  nowMs(): number;
  /** Whether this brick may answer for the shards that it leads, at this instant. */
  leaseValid(): boolean;
  boot(): number;
  clusterTimeMs(): number;
  gcEpoch(): number;
  /** Whether no volume writes the branch any more. Its number is never used again. */
  isDead(branch: number): boolean;
  /** As in `Branches`, by this brick's newest cluster state. */
  isReadBetween(branch: number, after: number, upTo: number): boolean;
  originsOf(branch: number): readonly Point[] | null;
  unrestoredIn(branch: number): GrainRange;
  /** Whether these bricks of the view can log another chunk. */
  spaceIn(bricks: readonly BrickNumber[]): SpaceInView;
  /** Whether the chunk is durable here. */
  hasChunk(key: Buffer): boolean;
  /** The same. A chunk that is here is also kept from now on, like one stored in that epoch. */
  protectChunk(key: Buffer, gcEpoch: number): boolean;
  /**
   * Appends a record to the log. `inline` is the entry whose chunk is the last part. `control`
   * marks the small records without which a shard could not change hands: they have space when
   * others wait. `isBackground`: no host waits for it. `done` tells whether the record is durable,
   * or was abandoned. Records of one shard stay in order.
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
  /** Whether records wait for space in the log. */
  isLogShort(): boolean;
  /** Abandons the shard's records that wait for space in the log; false when there are none. */
  abandonQueued(shard: number): boolean;
  send(to: BrickNumber, parts: readonly Buffer[]): void;
  /** Makes the tables and the facts durable, then calls back. */
  checkpoint(durable: () => void): void;
  /** False while a checkpoint would have to wait for space. */
  mayCheckpoint(): boolean;
  /** Runs the action once this tick's work is done. */
  soon(action: () => void): void;
  /** Has the replica woken once, after this time or earlier. */
  wakeAfter(shard: number, delayMs: number): void;
  counters: MapCounters;
  stages(): StageTimes;
  /** Is called for every commit, after the entry was applied here. */
  committed(replica: Replica, entry: Entry): void;
}

/**
 * The primary's side of bringing a candidate's base up to date. It sends the records of its own
 * table whose op is above `sinceOp`, in key order, one message at a time. A record holds the effect
 * of all entries up to its op, so it does not matter when it is read.
 */
export interface Transfer {
  readonly id: number;
  readonly sinceOp: number;
  /** The candidate has the records up to this key. */
  after: GrainKey | null;
  /** The number of the present message, from 1. */
  part: number;
  /** The message in flight, and where the one after it begins; `next` null: it is the last. */
  inFlight: { next: GrainKey | null; sentMs: number; parts: Buffer[] } | null;
  done: boolean;
}

/** The candidate's side of a transfer: it takes each message once, in order. */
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
  /** Its boot number when it greeted. */
  boot: number;
  nextOp: number;
  /** Entries up to here are durable there, in this view; 0 before its first ack. */
  ackedOp: number;
  acked: boolean;
  /** The commit point that it was told of last, and when. */
  sentCommitOp: number;
  sentCommitMs: number;
  lastHeardMs: number;
  transfer: Transfer | null;
}

/** The fences of one branch that are in flight. */
export interface Fencing {
  /** The highest epoch and the highest generation among them. */
  readonly epoch: number;
  readonly generation: number;
  /** When it commits, all have. */
  readonly last: Entry;
}

export interface Primary {
  readonly is: "primary";
  readonly peers: Map<BrickNumber, PeerReplica>;
  /** The last op when the view began. Look-ups wait until it has committed. */
  readonly startOp: number;
  /**
   * Nothing commits before this op. Entries that the view took over commit together with the
   * rehints that say where their chunks are now.
   */
  hintedOp: number;
  /** Our own entries up to here are durable. */
  durableOp: number;
  /** Our log says that we lead this view. */
  startDurable: boolean;
  /** The bytes of entries in flight, and of requests that wait for one of them. */
  pendingBytes: number;
  /** Requests that wait for an entry in flight, and are then carried out. */
  waitingCount: number;
  /** By branch. */
  readonly fencing: Map<number, Fencing>;
  /** By branch, the grains whose records an entry in flight sets aside, with its op. */
  readonly preserving: Map<number, NumberMap<number>>;
  /** The shard's own rehints and rewrites in flight. */
  ownChanges: number;
  /** From this many windows on, the next fence looks for those of destroyed volumes. */
  retireFromCount: number;
  /** Windows whose removal is in flight. */
  retiringCount: number;
  /** Entries in flight by branch and sequence, to recognise requests that are sent again. */
  readonly bySequence: Map<number, NumberMap<Entry>>;
  /** Callbacks for the commit of an op. */
  readonly waiting: NumberMap<((entry: Entry) => void)[]>;
  /** Numbers the transfers of this view from 1. */
  transferNext: number;
  /** It has given up the lead, and answers nothing more in this view. */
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
  /** The view accepted before this one, for the `hello`. */
  acceptedBefore: number;
  /** The log is the same as the primary's up to here. */
  validatedOp: number;
  durableOp: number;
  /** The primary's last op when the view began, or its commit point when it greeted us again. */
  startLastOp: number;
  accepting: boolean;
  startDurable: boolean;
  /** The replica is complete, and a power cut cannot change that. */
  completeDurable: boolean;
  ackDue: boolean;
  /** It is about to commit up to here; null: nothing is due. */
  commitOpDue: number | null;
  lastNeedMs: number;
  readonly incoming: IncomingTransfer;
}

/**
 * One brick's replica of one shard of the address map. docs/replication.md explains its base, its
 * overlay and its pending entries.
 */
export interface Replica {
  readonly shard: number;
  readonly self: BrickNumber;
  readonly table: MapTable;
  readonly effects: ReplicaEffects;
  facts: ReplicaMetadata;
  /** Logged entries that have not committed, by op: commitOp + 1 to lastOp. */
  readonly pending: NumberMap<Entry>;
  /** Pending entries that no flush has covered yet. A checkpoint leaves them out. */
  readonly undurable: LinkedSet<Entry>;
  /** `facts.accepted` as it is durable in the log. */
  acceptedDurable: number;
  /** `facts.accepted` in state records that are on their way to the log. */
  readonly acceptedInFlight: LinkedSet<number>;
  /** `facts.promised` as this boot has made it durable. */
  promisedDurable: number;
  /** The log that a recovery merged here is not durable yet. The replica takes part in no view. */
  isMergingLogs: boolean;
  /**
   * Windows that came from another brick or were reset, until a state record has them. All other
   * changes of windows follow from the entries.
   */
  newWindows: Windows | null;
  /**
   * Entries dropped by state records that no flush has covered yet. A checkpoint made now is ahead
   * of the log, so a replay needs these to know which of the earlier entries still count.
   */
  cuts: Cut[];
  /** The present view, while this brick takes part in it. */
  view: ShardRecord | null;
  role: { is: "idle" } | Primary | Backup;
  /** The replay of the log met a hole. Records after it do not count. */
  broken: boolean;
  /** Mapped sectors by branch, of the base table. */
  readonly mapped: Map<number, number>;
  /** By how much hosts have changed its hidden bytes since the brick's start; may be negative. */
  hiddenBytes: number;
}
