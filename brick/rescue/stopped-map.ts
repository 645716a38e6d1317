import { decodeEntry } from "../map/messages/entry.ts";
import { replayRecord, restore, shardOfRecord } from "../map/replica/replay.ts";
import {
  commitTo,
  newReplica,
  overlaysOf,
  recordTagBytes,
  recordType,
  truncate,
} from "../map/replica/replica.ts";
import {
  decodeMetadata,
  emptyMetadata,
  type MetadataImage,
} from "../map/replica/replica-metadata.ts";
import type { Replica, ReplicaEffects } from "../map/replica/replica-state.ts";
import { MapTable } from "../map/table/map-table.ts";
import {
  type GrainKey,
  recordKey,
  recordsEnd,
  type TableName,
  tableOfKey,
  tablePrefix,
  uint32Max,
} from "../map/table/map-table-keys.ts";
import { DiskError, type Kv } from "../platform/platform.ts";
import { type BrickNumber, MiB } from "../sizes.ts";
import type { OpenedIndex } from "./opened-index.ts";

/** Tables created by the rescue are numbered from here, so as not to clash with the brick's own. */
const ownIncarnations = 2 ** 31;
const changesBytesMax = 64 * MiB;

/**
 * The shard replicas of a stopped brick, rebuilt from its checkpoint and log. A normal start stops
 * replaying a shard at a hole in the log, since its peers have the rest. A rescue may have no
 * peers. So a new replica begins after each hole, and holds only the later changes, like the
 * overlay of a replica that was down.
 */
export class StoppedMap {
  /** Set if no sound checkpoint covers the segments that the log has recycled. */
  lacksRecycled = false;
  readonly table = new MapTable();
  readonly #brick: BrickNumber;
  readonly #kv: Kv;
  readonly #lost: OpenedIndex["lost"];
  /** The shards that the index knew before the replay, each with its last overlay, or else 0. */
  readonly #indexed = new Map<number, number>();
  readonly #byShard = new Map<number, Replica[]>();
  #incarnationNext = ownIncarnations;
  #canSpill = true;

  /** Loads the replicas from the last checkpoint in the index. */
  constructor(brick: BrickNumber, { kv, lost, fault }: OpenedIndex) {
    this.#brick = brick;
    this.#kv = kv;
    this.#lost = lost;
    this.table.attach(kv);
    for (const { shard, state } of this.table.states()) {
      const replica = this.#firstOf(shard);
      if (!restore(replica, state)) replica.broken = true;
    }
    if (fault === "index_damaged") this.#restoreStates();
    for (const shard of this.shards) {
      this.#indexed.set(shard, overlaysOf(this.#firstOf(shard).metadata).at(-1)?.incarnation ?? 0);
    }
  }

  /** Whether all that is known of the shard is what recycling has left of the log. */
  hasOnlyRemnants(shard: number): boolean {
    return this.lacksRecycled && !this.#indexed.has(shard);
  }

  /** True if some records of the checkpoint are lost. */
  get isDamaged(): boolean {
    return this.#lost.length > 0;
  }

  /** The shards of which this brick has a replica. */
  get shards(): readonly number[] {
    return [...this.#byShard.keys()];
  }

  /** The shard's replicas in log order: the original, then one after each hole. */
  replicasOf(shard: number): readonly Replica[] {
    return this.#byShard.get(shard) ?? [];
  }

  /** Whether index damage may have lost this table's records of these grains. */
  hasLost(table: TableName, branch: number, firstGrain: number, count: number): boolean {
    if (this.#lost.length === 0) return false;
    // A later overlay was rebuilt from the log alone.
    const indexedTo = this.#indexed.get(table.shard) ?? 0;
    if (table.kind === "overlay" && table.incarnation > indexedTo) return false;
    const lastGrain = firstGrain + count - 1;
    const first = recordKey(table, { branch, grain: firstGrain, generation: 0 });
    const last = recordKey(table, { branch, grain: lastGrain, generation: uint32Max });
    return this.#lost.some(
      (range) => range.first.compare(last) <= 0 && range.end.compare(first) > 0,
    );
  }

  /** Moves changes to the key-value store if they take much memory. */
  spill(): void {
    if (this.table.dirtyBytes < changesBytesMax || !this.#canSpill) return;
    try {
      this.#kv.write([...this.table.collect()], { sync: false });
      this.table.collected();
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      // A damaged key-value store refuses writes, so keep all further changes in memory.
      this.#canSpill = false;
    }
  }

  /** Marks all replicas as damaged: acknowledged entries may be missing anywhere. */
  doubtAll(): void {
    for (const replicas of this.#byShard.values()) {
      for (const replica of replicas) replica.metadata.damaged = true;
    }
  }

  /** Replays the next record of the log, which may predate the checkpoint. */
  replay(record: Buffer): void {
    const shard = shardOfRecord(record);
    if (shard === null) return;
    const first = this.#firstOf(shard);
    const replicas = this.#byShard.get(shard)!;
    const last = replicas.at(-1)!;
    if (last === first && isFromElsewhere(first, record)) first.broken = true;
    else if (last === first || record[0] === recordType.entry) replayRecord(last, record);
    else applyMetadata(last, decodeMetadata(record.subarray(recordTagBytes))!);
    if (!last.broken) return;
    last.metadata.damaged = true;
    const next = this.#beginAfterHole(last, record);
    if (next !== null) replicas.push(next);
  }

  #firstOf(shard: number): Replica {
    let replicas = this.#byShard.get(shard);
    if (replicas === undefined) {
      replicas = [newReplica(shard, this.#brick, this.table, stoppedEffects)];
      this.#byShard.set(shard, replicas);
    }
    return replicas[0]!;
  }

  /**
   * Recreates replicas whose map tables survived but whose metadata was lost. A table is taken as
   * complete up to the newest op in it; later ops are replayed from the log.
   */
  #restoreStates(): void {
    const known = new Set(this.#byShard.keys());
    let from = tablePrefix("base", 0, 0);
    for (;;) {
      const first = this.#kv.range(from, recordsEnd, 1)[0]?.[0];
      if (first === undefined) return;
      const { kind, shard, incarnation, end } = tableOfKey(first);
      if (kind !== "base") return;
      from = end;
      if (known.has(shard)) continue;
      const replica = this.#firstOf(shard);
      // If a shard has several tables, the newest comes last and wins.
      const op = this.#newestOpIn(shard, incarnation);
      const ops = { baseOp: op, commitOp: op, lastOp: op };
      // Metadata records in the log may be older than this table, so none may override it.
      const number = Number.MAX_SAFE_INTEGER;
      replica.metadata = { ...emptyMetadata(incarnation), ...ops, number, damaged: true };
    }
  }

  #newestOpIn(shard: number, incarnation: number): number {
    let newest = 0;
    let after: GrainKey | null = null;
    do {
      const page = this.table.scan("base", shard, incarnation, after, 1024);
      for (const { value } of page.entries) newest = Math.max(newest, value.op);
      after = page.next;
    } while (after !== null);
    return newest;
  }

  /** After a hole in the log, starts a new replica at `record`. Null if the record is malformed. */
  #beginAfterHole(last: Replica, record: Buffer): Replica | null {
    const replica = newReplica(last.shard, this.#brick, this.table, stoppedEffects);
    const metadata = { ...emptyMetadata(this.#incarnationNext), damaged: true };
    this.#incarnationNext += 1;
    if (record[0] === recordType.entry) {
      const decoded = decodeEntry(record, recordTagBytes);
      if (decoded === null) return null;
      const { promised, accepted, starts } = last.metadata;
      replica.metadata = {
        ...metadata,
        promised,
        accepted,
        starts,
        ...endAt(decoded.entry.op - 1),
      };
      replayRecord(replica, record);
    } else {
      const { promised, accepted, starts, commitOp } = decodeMetadata(
        record.subarray(recordTagBytes),
      )!.metadata;
      replica.metadata = { ...metadata, promised, accepted, starts, ...endAt(commitOp) };
    }
    return replica;
  }
}

/**
 * Whether the record refers to a base table whose contents never passed through the log. Such a
 * table was copied from another brick straight into the index.
 */
function isFromElsewhere({ metadata }: Replica, record: Buffer): boolean {
  if (record[0] !== recordType.facts) return false;
  const next = decodeMetadata(record.subarray(recordTagBytes))!.metadata;
  return next.incarnation > metadata.incarnation && next.baseOp > 0;
}

/** The metadata of a replica that holds only the changes after `commitOp`. */
function endAt(commitOp: number) {
  return { commitOp, lastOp: commitOp, overlayFrom: commitOp + 1 };
}

/** Applies a metadata record to a replica that began after a hole and has its own tables. */
function applyMetadata(replica: Replica, { metadata: next, acceptedTo }: MetadataImage): void {
  const { metadata, pending } = replica;
  if (next.commitOp > metadata.lastOp) {
    replica.broken = true;
    return;
  }
  commitTo(replica, next.commitOp);
  truncate(replica, Math.max(next.lastOp, metadata.commitOp));
  for (const entry of pending.values()) if (entry.op <= acceptedTo) entry.view = next.accepted;
  metadata.promised = next.promised;
  metadata.accepted = next.accepted;
  metadata.starts = next.starts;
}

function refuse(): never {
  throw new Error("a replica of a stopped brick takes part in no view");
}

/** A rescue only replays, merges and reads replicas, so it needs no running brick's services. */
const stoppedEffects: ReplicaEffects = {
  nowMs: refuse,
  leaseValid: refuse,
  boot: refuse,
  clusterTimeMs: refuse,
  gcEpoch: refuse,
  isSteady: refuse,
  isDead: refuse,
  olderReaders: refuse,
  isReadBetween: refuse,
  originsOf: () => null,
  pastOriginsOf: refuse,
  unrestoredIn: refuse,
  flattenings: refuse,
  spaceIn: refuse,
  hasChunk: refuse,
  protectChunk: refuse,
  stateVersion: refuse,
  journal: refuse,
  isLogShort: refuse,
  abandonQueued: refuse,
  send: refuse,
  checkpoint: refuse,
  mayCheckpoint: () => true,
  soon: refuse,
  wakeAfter: refuse,
  rejoin: refuse,
  isTableFull: refuse,
  submit: refuse,
  lostFences: refuse,
  discardsFork: refuse,
  stages: refuse,
  replaced: () => {},
  committed: () => {},
  bitmapBudget: { leftBytes: 0 },
  counters: {
    commits: 0,
    transferBytes: 0,
    transferReadRecords: 0,
    settleBytes: 0,
    inlineDedupHits: 0,
    inlineDedupBytes: 0,
    coveredBytes: 0,
    mergedRecords: 0,
  },
};
