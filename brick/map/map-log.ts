import { assert } from "../assert.ts";
import { noOwner } from "../chunk/owner.ts";
import type { MemoryParts } from "../memory/memory-budget.ts";
import type { Kv, KvChange, Platform } from "../platform/platform.ts";
import type { BrickNumber } from "../sizes.ts";
import type { Store } from "../store/store.ts";
import type { PutResult, StoreParticipant } from "../store/store-options.ts";
import { type Entry, originOf } from "./messages/entry.ts";
import { checkpointImage, replayRecord, restore, shardOfRecord } from "./replica/replay.ts";
import { isLiveTable, newReplica, truncate } from "./replica/replica.ts";
import { emptyMetadata } from "./replica/replica-metadata.ts";
import type { Replica, ReplicaEffects } from "./replica/replica-state.ts";
import { MapTable } from "./table/map-table.ts";
import { TableQueries } from "./table-queries.ts";

/** Background cleanup of discarded replica tables: records deleted per step, and the interval. */
const sweepStepRecords = 1024;
const sweepEveryMs = 1000;
/** The memory of a small cached record, with V8's objects and the buffer that RocksDB allocates. */
const cachedRecordBytes = 640;
/** The key of a persistent flag which says that this brick has lost map records. */
const lossNote = "lost-records";
/** After an unreadable checkpoint, a replica's table gets this number, higher than any before. */
const brokenIncarnation = 2 ** 31;

/** The replica callbacks that need the brick's store. The map service supplies the rest. */
type StoreEffects = Pick<
  ReplicaEffects,
  | "stages"
  | "boot"
  | "hasChunk"
  | "protectChunk"
  | "journal"
  | "isTableFull"
  | "mayCheckpoint"
  | "isLogShort"
  | "abandonQueued"
  | "checkpoint"
>;

/**
 * Holds one brick's replicas and persists them. Their records go to the brick's log and are
 * replayed when the store opens. Their tables and metadata go into the store's checkpoints.
 */
export class MapLog implements StoreParticipant {
  readonly table: MapTable;
  readonly effects: ReplicaEffects;
  readonly #platform: Platform;
  readonly #self: BrickNumber;
  readonly #replicas = new Map<number, Replica>();
  #store: Store | null = null;
  #queries: TableQueries | null = null;
  /** Callbacks that wait for the next checkpoint, and for the checkpoint in progress. */
  #onCollected: (() => void)[] = [];
  #collecting: (() => void)[] = [];
  /** True if a log record was too damaged to tell which shard it belongs to. */
  #isUnreadable = false;
  /** True if the brick has lost log records. It may even have lost all trace of some shards. */
  #hasLostRecords = false;
  /** True while records that are queued for log space are being abandoned. */
  #isAbandoning = false;
  #closed = false;

  constructor(
    platform: Platform,
    self: BrickNumber,
    memory: Pick<MemoryParts, "mapTableBytes" | "changedRecordBytes">,
    effects: Omit<ReplicaEffects, keyof StoreEffects>,
  ) {
    const cacheEntriesMax = Math.floor(memory.mapTableBytes / cachedRecordBytes);
    this.table = new MapTable({ cacheBytesMax: memory.mapTableBytes, cacheEntriesMax });
    this.#platform = platform;
    this.#self = self;
    this.effects = { ...effects, ...this.#storeEffects(memory.changedRecordBytes) };
  }

  replicas(): IterableIterator<Replica> {
    return this.#replicas.values();
  }

  get(shard: number): Replica | undefined {
    return this.#replicas.get(shard);
  }

  /** Returns the shard's replica, creating an empty one if needed. */
  getOrMake(shard: number): Replica {
    let replica = this.#replicas.get(shard);
    if (replica === undefined) {
      replica = newReplica(shard, this.#self, this.table, this.effects);
      if (this.#hasLostRecords) replica.metadata.damaged = true;
      this.#replicas.set(shard, replica);
    }
    return replica;
  }

  begin(kv: Kv): void {
    this.table.attach(kv);
    this.#queries = new TableQueries(this.table, kv);
    this.#hasLostRecords = this.table.getNote(lossNote) !== undefined;
    for (const { shard, state } of this.table.states()) {
      const replica = this.getOrMake(shard);
      if (restore(replica, state)) continue;
      replica.metadata = emptyMetadata(brokenIncarnation);
      replica.broken = true;
    }
  }

  replay(record: Buffer): void {
    const shard = shardOfRecord(record);
    if (shard === null) {
      this.#platform.log(
        "map: a log record cannot be read, so all replicas here are restored from other bricks",
        "error",
      );
      this.#isUnreadable = true;
    } else replayRecord(this.getOrMake(shard), record);
  }

  collect(): Iterable<KvChange> {
    this.#collecting.push(...this.#onCollected);
    this.#onCollected = [];
    for (const replica of this.#replicas.values()) {
      this.table.putState(replica.shard, checkpointImage(replica));
    }
    return this.table.collect();
  }

  collected(): void {
    this.table.collected();
    const waiting = this.#collecting;
    this.#collecting = [];
    for (const done of waiting) this.#platform.clock.soon(done);
  }

  /** True if the file system is full and the log is down to its last reserved space. */
  get isOutOfSpace(): boolean {
    return this.#store!.gauge.isOutOfSpace();
  }

  get dirtyBytes(): number {
    return this.table.dirtyBytes;
  }

  /** Call once the store is open. Reloads the small chunks embedded in pending log entries. */
  async attach(store: Store): Promise<void> {
    this.#store = store;
    for (const replica of this.#replicas.values()) {
      await this.#readInlineChunks(replica, store);
      if (store.damaged || this.#isUnreadable || replica.broken) replica.metadata.damaged = true;
      if (store.tornTail) replica.torn = { afterOp: replica.metadata.lastOp, untilMs: Infinity };
      if (replica.broken)
        this.#platform.log(`map: the log of shard ${replica.shard} has a hole`, "error");
    }
    if (store.damaged || this.#isUnreadable) {
      this.#hasLostRecords = true;
      this.table.putNote(lossNote, Buffer.from([1]));
    }
    if (store.tornTail || store.damaged) {
      // This checkpoint records any loss, so the superblock's flags can then be cleared.
      const settled = this.checkpoint().then(() => store.settleLoss());
      // If there is no space for a checkpoint, start anyway: the superblock keeps its flag.
      if (!store.postponesCheckpoints) await settled;
      else settled.catch((error: unknown) => this.#platform.crash(error));
    }
    this.#sweepLater();
  }

  async #readInlineChunks(replica: Replica, store: Store): Promise<void> {
    for (let op = replica.metadata.commitOp + 1; op <= replica.metadata.lastOp; op += 1) {
      const entry = replica.pending.get(op);
      if (entry === undefined || entry.inlineBytes === 0 || entry.inline !== null) continue;
      const read = await store.chunks.read(entry.key!);
      if (read.ok) entry.inline = read.bytes;
      else {
        truncate(replica, op - 1);
        replica.broken = true;
      }
    }
  }

  checkpoint(): Promise<void> {
    return new Promise((resolve) => this.effects.checkpoint(resolve));
  }

  /** Stores the small chunk embedded in another brick's log entry. Resolves false on failure. */
  storeChunk(entry: Entry): Promise<boolean> {
    if (entry.inline === null) {
      const isHere = entry.inlineBytes === 0 || this.effects.protectChunk(entry);
      return Promise.resolve(isHere);
    }
    this.effects.counters.settleBytes += entry.inline.length;
    return new Promise((resolve) => {
      const done = ({ ok }: PutResult) => resolve(ok);
      // Allow the use of reserved space, because a shard must be able to recover on a full brick.
      const as = { purpose: "upkeep", owner: entry.owner } as const;
      this.#store!.chunks.put(entry.key!, entry.inline!, originOf(entry), done, as);
    });
  }

  endRound(gateway: BrickNumber, isLast: boolean): void {
    this.#store?.mapRecords.endRound(gateway, isLast);
  }

  get queries(): TableQueries {
    return this.#queries!;
  }

  /** Makes the replicas' look-ups of this chunk cheap; see `ChunkIndex.load`. */
  loadChunk(key: Buffer): Promise<void> | null {
    return this.#store!.chunks.load([key]);
  }

  close(): void {
    this.#closed = true;
    this.#queries?.close();
    for (const replica of this.#replicas.values()) replica.role = { is: "idle" };
  }

  #storeEffects(changedBytesMax: number): StoreEffects {
    return {
      stages: () => this.#store!.stages,
      boot: () => this.#store!.superblock.boot,
      hasChunk: (key) => this.#store!.chunks.has(key),
      protectChunk: ({ key, owner, gcEpoch, inline }) => {
        const { protection, chunks } = this.#store!;
        protection.advanceTo(gcEpoch);
        return inline === null ? chunks.protect(key!, owner) : chunks.protectIfCached(key!, owner);
      },
      journal: (shard, record, done) => this.#journal(shard, record, done),
      isTableFull: () => this.dirtyBytes > changedBytesMax,
      mayCheckpoint: () => !this.#store!.postponesCheckpoints,
      isLogShort: () => this.#store!.mapRecords.isWaitingForSpace,
      abandonQueued: (shard) => {
        this.#isAbandoning = true;
        const hasAbandoned = this.#store!.mapRecords.refuseWaiting(streamOf(shard));
        this.#isAbandoning = false;
        return hasAbandoned;
      },
      checkpoint: (durable) => {
        this.#onCollected.push(durable);
        this.#store!.checkpoint();
      },
    };
  }

  #journal(
    shard: number,
    { parts, inline, control, isBackground = false }: Parameters<ReplicaEffects["journal"]>[1],
    done: (isDurable: boolean) => void,
  ): void {
    const chunk =
      inline === null
        ? null
        : {
            key: inline.key!,
            offsetBytes: parts.reduce((sum, { length }) => sum + length, -inline.inlineBytes),
            lengthBytes: inline.inlineBytes,
            origin: originOf(inline),
          };
    const logged = (ok: boolean) => {
      // The log never rejects a map record: without space, the record waits unacknowledged. The
      // append fails only if the shard abandons the record or the brick shuts down.
      assert(
        ok || this.#closed || this.#isAbandoning,
        "an entry of the map was refused by the log",
      );
      if (ok || this.#isAbandoning) done(ok);
    };
    const claim = control ? "control" : "reserve";
    const owner = inline?.owner ?? noOwner;
    const options = { claim, stream: streamOf(shard), isBackground, owner } as const;
    this.#store!.mapRecords.append(parts, chunk, logged, options);
  }

  /** Removes the records of tables that replicas have dropped, some at a time. */
  #sweepLater(): void {
    this.#platform.clock.after(sweepEveryMs, () => {
      if (this.#closed) return;
      const metadataOf = (shard: number) => this.#replicas.get(shard)?.metadata ?? emptyMetadata(0);
      this.table.sweep((table) => isLiveTable(metadataOf(table.shard), table), sweepStepRecords);
      this.#sweepLater();
    });
  }
}

/** Each shard has its own log stream, so that the log never reorders the shard's records. */
function streamOf(shard: number): number {
  return shard + 1;
}
