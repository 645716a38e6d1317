import { isPastBranch, ownBranch } from "../cluster/branch-numbers.ts";
import { Branches } from "../cluster/branches.ts";
import {
  type ClusterState,
  isReturnAwaited,
  replicasOf,
  type ShardRecord,
  type ShardView,
  volumeByUuid,
} from "../cluster/cluster-state.ts";
import { isSteady } from "../cluster/epochs.ts";
import { spaceInView } from "../cluster/placement/full-bricks.ts";
import type { Fallback, FallbackNote } from "../cluster/records/fallback.ts";
import { newestRecoveryPoint } from "../cluster/recovery-points.ts";
import { type MemoryParts, memoryPartsDefault } from "../memory/memory-budget.ts";
import { NumberMap } from "../memory/number-map.ts";
import type { Platform } from "../platform/platform.ts";
import type { Calls } from "../rpc/calls.ts";
import { type BrickNumber, sectorBytes } from "../sizes.ts";
import { MapLog } from "./map-log.ts";
import { MessageDispatch } from "./message-dispatch.ts";
import type { Entry } from "./messages/entry.ts";
import { becomeBackupReplica, startAfresh, wakeBackup } from "./replica/backup-replica.ts";
import { lostFences, planFallback } from "./replica/fallback.ts";
import { LogMerges } from "./replica/log-merges.ts";
import { type MergePlan, planMerge, type ReplicaReport } from "./replica/merge-plan.ts";
import { becomePrimary, lateReplicas, wakePrimary } from "./replica/primary.ts";
import { type Fetch, mapFetchMessage, mergeLogs, reportOf } from "./replica/recovery.ts";
import { abandonQueuedRecords, journalMetadata, leads } from "./replica/replica.ts";
import { mapReplicaMessage } from "./replica/replica-messages.ts";
import type { MapCounters, Replica, ReplicaEffects } from "./replica/replica-state.ts";
import { type ShardStatus, statusOf } from "./replica/shard-status.ts";
import type { MapTable } from "./table/map-table.ts";

/** A primary that commits nothing for this long traces which bricks it waits for. */
const commitLateMs = 500;
/** A note that the cluster state has not taken is submitted again after this time. */
const noteAgainMs = 100;

/**
 * The address map records which chunks hold each grain of each volume, and must survive the loss of
 * bricks. It is split into shards, each replicated by a primary and its backup replicas. The
 * control plane assigns these roles in numbered views. This service runs one brick's replicas and
 * gives each the role that the current view assigns.
 */
export class MapService {
  readonly counters: MapCounters = {
    commits: 0,
    transferBytes: 0,
    transferReadRecords: 0,
    settleBytes: 0,
    inlineDedupHits: 0,
    inlineDedupBytes: 0,
    coveredBytes: 0,
    mergedRecords: 0,
  };
  /** The last GC epoch whose mark phase this brick finished as the shard's primary. */
  markedIn: (replica: Replica) => number | undefined = () => undefined;
  /** Submits a command to the control plane, once that has started. */
  submit: (note: FallbackNote) => Promise<unknown> = async () => {};
  /** Called when a commit changes a record of a complete replica. */
  readonly onReplaced: ReplicaEffects["replaced"][] = [];
  /** Called for every commit of every replica. */
  readonly onCommit: ((replica: Replica, entry: Entry) => void)[] = [];
  /** Persists the replicas in the brick's store. */
  readonly log: MapLog;
  readonly #platform: Platform;
  readonly #calls: Calls;
  readonly #self: BrickNumber;
  readonly #dispatch: MessageDispatch;
  #state: ClusterState | null = null;
  readonly #branches = new Branches();
  readonly #olderBranches = new Branches();
  #older: ReturnType<ReplicaEffects["olderReaders"]> = null;
  #leaseUntilMs = Number.NEGATIVE_INFINITY;
  /** The time of the next scheduled wake-up, by shard. */
  readonly #wakes = new NumberMap<number>();
  /** The op that each primary was last seen to wait for, and since when, by shard. */
  readonly #commitWaits = new NumberMap<{ op: number; sinceMs: number }>();
  readonly #logMerges = new LogMerges();
  #closed = false;

  constructor(
    platform: Platform,
    calls: Calls,
    self: BrickNumber,
    memory: Pick<MemoryParts, "mapTableBytes" | "changedRecordBytes"> = memoryPartsDefault,
  ) {
    this.#platform = platform;
    this.#calls = calls;
    this.#self = self;
    this.log = new MapLog(platform, self, memory, this.#brickEffects(memory.mapTableBytes));
    this.#dispatch = new MessageDispatch(calls, this.log);
  }

  get table(): MapTable {
    return this.log.table;
  }

  replicas(): IterableIterator<Replica> {
    return this.log.replicas();
  }

  /** The replicas on this brick that are their shards' primaries. */
  led(): Replica[] {
    return [...this.replicas()].filter(leads);
  }

  /** The bricks that a shard's next commit waits for, if this brick is its primary. */
  lateReplicas(shard: number): BrickNumber[] {
    const replica = this.log.get(shard);
    return replica === undefined ? [] : lateReplicas(replica);
  }

  /** Mapped bytes by volume branch, summed over the shards that this brick leads. */
  mappedBytes(): Map<number, number> {
    const total = new Map<number, number>();
    for (const { role, mapped } of this.replicas()) {
      if (role.is !== "primary") continue;
      for (const [branch, sectors] of mapped) {
        if (isPastBranch(branch) || this.#isDead(ownBranch(branch))) continue;
        total.set(branch, (total.get(branch) ?? 0) + sectors * sectorBytes);
      }
    }
    return total;
  }

  /** The uuids of volumes written since their last recovery point, in shards this brick leads. */
  changedVolumes(): string[] {
    const state = this.#state;
    if (state === null) return [];
    return Object.entries(state.journals).flatMap(([uuid, journal]) => {
      const volume = volumeByUuid(state, uuid);
      const recoveryPoint = newestRecoveryPoint(journal);
      if (volume === undefined || recoveryPoint === null) return [];
      const isChanged = volume.shards.some((shard) => {
        const replica = this.log.get(shard);
        if (replica?.role.is !== "primary") return false;
        return replica.metadata.windows.changedIn(volume.branch) >= recoveryPoint.generation;
      });
      return isChanged ? [uuid] : [];
    });
  }

  close(): void {
    this.#closed = true;
    this.log.close();
  }

  setLease(untilMs: number): void {
    this.#leaseUntilMs = untilMs;
  }

  keepReadersOf(state: ClusterState | null): void {
    this.#older = state && { state, branches: this.#olderBranches };
  }

  onState(state: ClusterState): void {
    const before = this.#state;
    this.#state = state;
    for (const [shard, record] of state.shards.entries()) {
      if (before?.shards[shard] !== record) this.#followView(shard, record);
    }
  }

  /** Becomes the shard's primary or backup replica, or leaves it, as the current view requires. */
  #followView(shard: number, record: ShardRecord): void {
    const known = this.log.get(shard);
    if (!replicasOf(record).includes(this.#self)) {
      if (known !== undefined) this.#leaveShard(known, record);
      return;
    }
    this.#logMerges.noteViewBegun(shard, record.view);
    const replica = known ?? this.log.getOrMake(shard);
    const isSameView = replica.view?.view === record.view;
    if (replica.metadata.promised > record.view || (replica.isSavingMerge && !isSameView)) {
      // A report for a recovery must stay true, and a merge must be saved before it is logged.
      leaveView(replica);
      return;
    }
    const isVoid = !isSameView && replica.metadata.accepted < (record.restartedIn ?? 0);
    if (isVoid) startAfresh(replica);
    replica.view = record;
    if (!isSameView) {
      const { view, primary, members, candidates } = record;
      this.#platform.trace("shard.view", { shard, view, primary, members, candidates });
    }
    replica.changedGrains.noteView(isReturnAwaited(record), replica.metadata.lastOp);
    if (isSameView) {
      if (record.transfer || record.fallback !== undefined) this.#wake(shard);
    } else if (record.primary === this.#self) becomePrimary(replica);
    else {
      becomeBackupReplica(replica);
      this.#dispatch.deliverEarlyStart(shard, record.view);
    }
  }

  /** Drops the replica's content, unless a recovery may still need it. */
  #leaveShard(replica: Replica, record: ShardRecord): void {
    leaveView(replica);
    const { metadata } = replica;
    replica.changedGrains.noteView(false, metadata.lastOp);
    const inChain = record.chain.some((view) => replicasOf(view).includes(this.#self));
    const isAwaited = record.awaited?.some(({ brick }) => brick === this.#self) === true;
    // Keep the data if the cluster state is stale, as it can be just after a restart.
    const isNews = record.view >= metadata.promised;
    if (isNews && !inChain && !isAwaited && (metadata.lastOp > 0 || metadata.baseOp > 0)) {
      startAfresh(replica);
      journalMetadata(replica, 0, () => {});
    }
  }

  // Calls from the control plane: see MapControl in control/membership/map-control.ts.

  shardStatus(): ShardStatus[] {
    const shards = this.#state?.shards;
    return [...this.replicas()]
      .map((replica) => statusOf(replica, shards?.[replica.shard], this.markedIn))
      .filter((status) => status !== null);
  }

  release(shard: number, view: number): void {
    const replica = this.log.get(shard);
    if (replica?.role.is === "primary" && replica.view?.view === view) replica.role.released = true;
  }

  async discardReplicas(): Promise<void> {
    for (const replica of this.replicas()) {
      leaveView(replica);
      startAfresh(replica);
    }
    await this.log.checkpoint();
  }

  async report(shard: number, view: number): Promise<ReplicaReport | null> {
    const replica = this.log.getOrMake(shard);
    const { metadata } = replica;
    const known = this.#state?.shards[shard]?.view ?? 0;
    if (metadata.promised > view || metadata.accepted >= view || known >= view) return null;
    if (replica.isSavingMerge) return null;
    // From here on, the replica answers no request of an older view.
    leaveView(replica);
    abandonQueuedRecords(replica);
    metadata.promised = view;
    // A repeated request gets the same report, and nothing is logged again.
    if (replica.promisedDurable !== view || replica.acceptedInFlight.size > 0) {
      await new Promise<void>((resolve) => journalMetadata(replica, 0, resolve));
    }
    if (replica.metadata.promised !== view) return null;
    this.#platform.trace("shard.promised", { shard, view });
    return reportOf(replica);
  }

  planMerge(request: {
    chain: readonly ShardView[];
    reports: ReadonlyMap<BrickNumber, ReplicaReport>;
    everyoneReported: boolean;
    /** Bricks known to have lost records. A brick that lost a whole shard cannot report that. */
    damaged: readonly BrickNumber[];
    fallback?: Fallback | undefined;
    acceptsLoss?: boolean;
  }):
    | { ok: true; brick: BrickNumber; plan: MergePlan; fallsBack?: "current" | "outdated" }
    | { ok: false; reason: string } {
    const reports: ReplicaReport[] = [];
    for (const [brick, report] of request.reports) {
      const damaged = report.damaged || request.damaged.includes(brick);
      reports.push({ ...report, damaged });
    }
    const decision = planMerge(request.chain, reports, request.everyoneReported);
    if (decision.ok) return { ...decision, brick: decision.plan.leader };
    const { fallback, acceptsLoss = false } = request;
    const older = fallback && planFallback(fallback, reports, acceptsLoss);
    return older ? { ok: true, brick: older.plan.leader, ...older } : decision;
  }

  mergeLogs(shard: number, view: number, plan: MergePlan): Promise<boolean> {
    return this.#logMerges.merge(shard, view, plan, () => this.#mergeLogs(shard, view, plan));
  }

  async #mergeLogs(shard: number, view: number, plan: MergePlan): Promise<boolean> {
    const fetch: Fetch = (from, request) => this.#calls.request(from, mapFetchMessage, request);
    const replica = this.log.getOrMake(shard);
    const isMerged = await mergeLogs(replica, view, plan, fetch, (entry) =>
      this.log.storeChunk(entry),
    );
    this.#platform.trace("shard.merged", { shard, view, isMerged });
    return isMerged;
  }

  #rejoin({ shard, view }: Replica): void {
    const record = this.#state?.shards[shard];
    if (view === null && record !== undefined && !this.#closed) this.#followView(shard, record);
  }

  // The callbacks through which replicas use this brick and its cluster state.

  #brickEffects(bitmapBytesMax: number): ConstructorParameters<typeof MapLog>[3] {
    const { clock } = this.#platform;
    return {
      counters: this.counters,
      bitmapBudget: { leftBytes: bitmapBytesMax },
      replaced: (replica, record) => {
        for (const callback of this.onReplaced) callback(replica, record);
      },
      committed: (replica, entry) => {
        for (const callback of this.onCommit) callback(replica, entry);
      },
      nowMs: () => clock.nowMs(),
      leaseValid: () => !this.#closed && clock.nowMs() < this.#leaseUntilMs,
      stateVersion: () => this.#state?.version ?? 0,
      clusterTimeMs: () => this.#state?.clusterTimeMs ?? 0,
      gcEpoch: () => this.#state?.gcEpoch ?? 0,
      isSteady: (brick) => this.#state !== null && isSteady(this.#state, brick),
      isDead: (branch) => this.#isDead(branch),
      isReadBetween: (branch, after, upTo) =>
        this.#state === null ||
        this.#branches.isReadBetween(this.#state, branch, after, upTo) ||
        this.#older?.branches.isReadBetween(this.#older.state, branch, after, upTo) === true,
      olderReaders: () => this.#older,
      originsOf: (branch) => this.#state && this.#branches.originsOf(this.#state, branch),
      pastOriginsOf: (branch) => this.#state && this.#branches.pastOriginsOf(this.#state, branch),
      flattenings: () => this.#state?.flattenings,
      // `#state` is set here: without it `originsOf` returns null, and writes are refused earlier.
      unrestoredIn: (branch) => this.#branches.unrestoredIn(this.#state!, branch),
      spaceIn: (bricks) => {
        const out = this.log.isOutOfSpace ? [this.#self] : [];
        if (this.#state === null) return out.length === 0 ? "space" : "soon";
        return spaceInView(this.#state, bricks, out);
      },
      send: (to, parts) => this.#calls.tell(to, mapReplicaMessage, parts),
      soon: (action) => clock.soon(action),
      wakeAfter: (shard, delayMs) => this.#wakeAfter(shard, delayMs),
      rejoin: (replica) => this.#rejoin(replica),
      submit: (note, done) => {
        void this.submit(note).then(() => {
          clock.after(noteAgainMs, () => {
            done();
            this.#wake(note.shard);
          });
        });
      },
      lostFences: (replica) => lostFences(this.#state!, replica),
      discardsFork: ({ shard, metadata }, forkOp) => {
        const lost = `${metadata.commitOp - forkOp} changes that this brick had committed`;
        const cause = "another brick's disk may have lost flushed writes";
        this.#platform.log(`map: shard ${shard} has gone on without ${lost}; ${cause}`, "error");
      },
    };
  }

  #isDead(branch: number): boolean {
    return this.#state !== null && !this.#branches.isWritten(this.#state, branch);
  }

  #wakeAfter(shard: number, delayMs: number): void {
    const { clock } = this.#platform;
    const atMs = clock.nowMs() + delayMs;
    const planned = this.#wakes.get(shard);
    if (planned !== undefined && planned <= atMs) return;
    this.#wakes.set(shard, atMs);
    clock.after(delayMs, () => {
      if (this.#wakes.get(shard) !== atMs) return;
      this.#wakes.delete(shard);
      this.#wake(shard);
    });
  }

  #wake(shard: number): void {
    const replica = this.log.get(shard);
    if (replica === undefined || replica.view === null || this.#closed) return;
    const { role } = replica;
    if (role.is === "primary") wakePrimary(replica, role);
    else if (role.is === "backup") wakeBackup(replica, role);
    this.#traceLateCommit(replica);
  }

  #traceLateCommit({ shard, role, metadata }: Replica): void {
    const op = metadata.commitOp + 1;
    if (role.is !== "primary" || Math.max(op, role.effectiveOp + 1) > metadata.lastOp) return;
    const nowMs = this.#platform.clock.nowMs();
    const wait = this.#commitWaits.get(shard);
    if (wait?.op === op) {
      if (nowMs - wait.sinceMs < commitLateMs) return;
      this.#platform.trace("shard.waiting", { shard, bricks: this.lateReplicas(shard) });
    }
    this.#commitWaits.set(shard, { op, sinceMs: nowMs });
  }
}

function leaveView(replica: Replica): void {
  replica.view = null;
  replica.role = { is: "idle" };
}
