import { handoffBranch, ownBranch } from "../../cluster/branch-numbers.ts";
import { Branches } from "../../cluster/branches.ts";
import { type BrickHealth, deferredBranchesMax } from "../../cluster/brick-reports.ts";
import { brickOf, type ClusterState, widenedVolumes } from "../../cluster/cluster-state.ts";
import { isGone } from "../../cluster/losses.ts";
import { areTogether } from "../../cluster/placement/failure-domain.ts";
import {
  copiesFor,
  isShort,
  type MapRecord,
  type RecordRedundancy,
  redundancyOf,
} from "../../cluster/placement/redundancy.ts";
import type { MapService } from "../../map/map-service.ts";
import type { Entry } from "../../map/messages/entry.ts";
import { readPartOf } from "../../map/replica/needed-records.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { isLeadConfirmed } from "../../map/replica/upkeep-changes.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { type Extent, hasChunk } from "../../map/table/grain.ts";
import { formKeyOf, type HeldChunk } from "../../map/table/stored-parts.ts";
import { Throughput } from "../../metrics/throughput.ts";
import type { Platform } from "../../platform/platform.ts";
import type { TimeShare } from "../../platform/time-share.ts";
import type { Calls } from "../../rpc/calls.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { Store } from "../../store/store.ts";
import { committedChunks } from "../walk/committed-chunks.ts";
import type { MapWalk, Page, WalkOf } from "../walk/map-walk.ts";
import { addBalance } from "./balance.ts";
import { ChunkMover } from "./chunk-mover.ts";
import { CopyService } from "./copy-service.ts";
import { fatalSets, lacksFragments } from "./fragment-plan.ts";
import { isBeingRaised, isRaisedByCoder, planRedundancy, raiseCause } from "./raise-plan.ts";
import { extentsByChunk, type RepairTask, repairCause, spreadCause } from "./repair-plan.ts";
import { copiedBytes, RepairWalk } from "./repair-walk.ts";

export interface RepairCounters {
  /** Bytes copied to replace copies that were lost or never made. */
  repairBytes: number;
  /** Bytes copied to drain bricks or to fill newly added ones. */
  rebalanceBytes: number;
}

/** The progress of repair in the shards whose primary is this brick. */
export interface RepairProgress {
  /** The number of under-replicated extents that the scans have found so far. */
  readonly short: number;
  /** How many of the `short` extents cannot be repaired until more bricks are up or have space. */
  readonly stuck: number;
  /** The bytes of repairs, and of raises (raise-plan.ts), that no brick can take now. */
  readonly blockedBytes: { readonly repair: number; readonly raise: number };
  /**
   * Bytes still to copy, and the current rate. Each is 0 if there is none or it is not known yet.
   */
  readonly leftBytes: number;
  readonly bytesPerSecond: number;
  /** The rate at which rebalancing moves chunks to newly added bricks. */
  readonly fillBytesPerSecond: number;
  /** The number of shards not yet rescanned since a brick last started draining or was lost. */
  readonly uncounted: number;
  /** The bytes copied (since startup) and still to copy for each draining or lost brick. */
  readonly moves: readonly DataMove[];
  /** The sets of bricks whose chunks have too few copies or too few failure domains. */
  readonly thinHolders: readonly (readonly BrickNumber[])[];
  /** The bricks with chunks that want only one copy. */
  readonly singleHolders: ReadonlySet<BrickNumber>;
}

/** The progress of replacing a draining or lost brick's copies, in this primary's shards. */
export interface DataMove {
  /** The draining or lost brick, or 0 for copies never made because too few bricks were up. */
  readonly brick: BrickNumber;
  readonly doneBytes: number;
  readonly leftBytes: number;
}

interface RepairDeps {
  readonly platform: Platform;
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly map: MapService;
  readonly store: Store;
  readonly state: () => ClusterState;
  readonly walk: MapWalk;
  readonly share: TimeShare;
  /** Whether the chunk is lost and no volume or snapshot in that shard still references it. */
  isWrittenOff(replica: Replica, key: Buffer): boolean;
  readonly copyBytesPerSecondMax?: number | undefined;
}

/**
 * Restores redundancy when bricks fail or drain. For the shards led here, it keeps every chunk in
 * enough copies, in as many failure domains as possible. It walks the map records, has other bricks
 * make the missing copies, and lists those in the map. The map is its only persistent state, so a
 * new primary finds the remaining work. A brick that merely reboots causes no copying.
 */
export class Repair {
  readonly counters: RepairCounters = { repairBytes: 0, rebalanceBytes: 0 };
  readonly mover: ChunkMover;
  readonly balanceReport: () => Pick<BrickHealth, "balanced">;
  readonly #deps: RepairDeps;
  readonly #service: CopyService;
  readonly #walkOf: WalkOf<RepairWalk>;
  /** Shards have such a walk only while the copies of some volume are raised. */
  readonly #raiseOf: WalkOf<RepairWalk>;
  #copying = new Throughput();
  /** The rate at which rebalancing moves chunks to newly added bricks. */
  readonly #filling = new Throughput();
  /** The bytes copied so far for each draining or lost brick. */
  readonly #copied = new Map<BrickNumber, number>();
  readonly #branches = new Branches();
  #known: { state: ClusterState; repair: string; raise: string } | null = null;
  /** The `raiseCause` for which the scans of repair were last refreshed. */
  #refreshedFor = "";
  #seenState: ClusterState | null = null;
  /** Counts the cluster states in which more than the time was new. */
  #stateChanges = 0;

  constructor(deps: RepairDeps) {
    this.#deps = deps;
    this.mover = new ChunkMover(deps);
    this.#walkOf = deps.walk.add("repair", {
      newWalk: () => new RepairWalk(),
      goalOf: () => this.#causes().repair,
      mayRun: (replica, walk) => {
        this.#noteNews(replica, walk);
        // A scan waits as marks and the compactor do, so that a new primary reads once for all.
        return walk.livingMax !== null || isLeadConfirmed(replica);
      },
      visit: (page) => this.#visit("repair", page),
    });
    this.#raiseOf = deps.walk.add("further copies", {
      newWalk: () => new RepairWalk(),
      goalOf: () => {
        const { repair, raise } = this.#causes();
        return raise === "" ? null : `${repair};${raise}`;
      },
      mayRun: (replica, walk) => {
        this.#noteNews(replica, walk);
        if (!walk.isDue(deps.platform.clock.nowMs())) return false;
        return walk.livingMax === null ? isLeadConfirmed(replica) : !this.isCopying;
      },
      visit: (page) => this.#visit("raise", page),
    });
    this.balanceReport = addBalance({
      ...deps,
      mover: this.mover,
      wantedOf: (entry) => this.#wantedOf(entry),
      isInOrder: () => this.pendingShards().length === 0,
      isRepairing: () => this.isCopying,
      moved: (bytes) => {
        this.counters.rebalanceBytes += bytes;
        this.#filling.add(deps.platform.clock.nowMs(), bytes);
      },
    });
    this.#service = new CopyService(deps);
    deps.map.onCommit.push((replica, entry) => this.#committed(replica, entry));
  }

  close(): void {
    this.#service.close();
  }

  onState(state: ClusterState): void {
    const { version, clusterTimeMs, wallTimeMs } = state;
    const later: Record<string, unknown> = {
      ...this.#seenState,
      version,
      clusterTimeMs,
      wallTimeMs,
    };
    if (Object.entries(state).some(([name, part]) => part !== later[name])) this.#stateChanges += 1;
    this.#seenState = state;
    this.#forgetEndedMoves(state);
    // The walks must see each goal, or a drain could be cancelled and begun again unnoticed.
    for (const replica of this.#deps.map.led())
      for (const walkOf of [this.#walkOf, this.#raiseOf]) walkOf(replica);
    const { raise } = this.#causes();
    if (raise === this.#refreshedFor) return;
    this.#refreshedFor = raise;
    // A raise that has ended changes which chunks count as thin or single.
    for (const replica of this.#deps.map.led()) this.#walkOf(replica)!.refresh();
  }

  /**
   * Counts the shards led here that have not been found fully replicated since a brick left or was
   * lost, or a volume's copies were raised. `endisk status` shows them as repair still to do.
   */
  restoringShards(): number {
    const state = this.#deps.state();
    if (repairCause(state) === "") return this.#raisingShards().length;
    return this.pendingShards().length;
  }

  /** Whether a scan has found repairs that can be done now. Raises do not count. */
  get isCopying(): boolean {
    return this.#deps.map.led().some((replica) => this.#walkOf(replica)!.livingMax !== null);
  }

  /** Which data wait for the coder, for repair or for space to get their further copies. */
  deferredRaises(): Pick<BrickHealth, "deferredBranches"> {
    const walks = this.#deps.map.led().flatMap((replica) => this.#raiseOf(replica) ?? []);
    const branches = [...new Set(walks.flatMap(({ deferred }) => [...deferred.branches]))];
    if (branches.length === 0) return {};
    branches.sort((a, b) => a - b);
    return { deferredBranches: branches.length > deferredBranchesMax ? "any" : branches };
  }

  /** This primary's shards that may have repairs left, or raises that are not deferred. */
  pendingShards(): number[] {
    return [...new Set([...this.#ledWithout(this.#walkOf, "cleanGoal"), ...this.#raisingShards()])];
  }

  #raisingShards(): number[] {
    return this.#causes().raise === "" ? [] : this.#ledWithout(this.#raiseOf, "cleanGoal");
  }

  /** This primary's shards whose walks have not reached the present goal. */
  #ledWithout(walkOf: WalkOf<RepairWalk>, stage: "cleanGoal" | "scannedGoal"): number[] {
    const { map, self, state } = this.#deps;
    const reached = new Set<number>();
    for (const replica of map.replicas()) {
      const walk = walkOf(replica);
      if (walk !== undefined && walk[stage] === walk.goal) reached.add(replica.shard);
    }
    return state().shards.flatMap(({ primary }, shard) =>
      primary === self && !reached.has(shard) ? shard : [],
    );
  }

  /** Fingerprints of why copies may be missing. When one changes, its walks begin again. */
  #causes(): { repair: string; raise: string } {
    const state = this.#deps.state();
    if (this.#known?.state !== state) {
      const repair = `${repairCause(state)};${spreadCause(state)}`;
      this.#known = { state, repair, raise: raiseCause(state) };
    }
    return this.#known;
  }

  progress(): RepairProgress {
    const state = this.#deps.state();
    let short = 0;
    let stuck = 0;
    const blockedBytes = { repair: 0, raise: 0 };
    let leftBytes = 0;
    const leftOf = new Map<BrickNumber, number>();
    const singleHolders = new Set<BrickNumber>();
    const thin = new Map<string, readonly BrickNumber[]>();
    for (const replica of this.#deps.map.led()) {
      const walk = this.#walkOf(replica);
      if (walk === undefined) continue;
      short += walk.left;
      stuck += walk.stuck;
      const raise = this.#raiseOf(replica);
      blockedBytes.repair += walk.deferred.blockedBytes;
      blockedBytes.raise += raise?.deferred.blockedBytes ?? 0;
      for (const brick of walk.singleHolders) singleHolders.add(brick);
      for (const holders of walk.thinHolders) thin.set(holders.join(), holders);
      for (const [brick, bytes] of [...walk.leftBytes, ...(raise?.leftBytes ?? [])]) {
        leftBytes += bytes;
        leftOf.set(brick, (leftOf.get(brick) ?? 0) + bytes);
      }
    }
    const leaving = Object.values(state.bricks).filter(({ moving }) => moving);
    const moves = [0, ...leaving.map(({ number }) => number)].map((brick) => ({
      brick,
      doneBytes: this.#copied.get(brick) ?? 0,
      leftBytes: leftOf.get(brick) ?? 0,
    }));
    const uncounted = this.#ledWithout(this.#walkOf, "scannedGoal").length;
    const nowMs = this.#deps.platform.clock.nowMs();
    const bytesPerSecond = this.#copying.bytesPerSecond(nowMs);
    const fillBytesPerSecond = this.#filling.bytesPerSecond(nowMs);
    const speeds = { bytesPerSecond, fillBytesPerSecond };
    return {
      short,
      stuck,
      blockedBytes,
      leftBytes,
      ...speeds,
      uncounted,
      moves,
      thinHolders: [...thin.values()],
      singleHolders,
    };
  }

  /**
   * A gateway with a stale cluster state may place a chunk on a draining brick, and the write may
   * commit after the repair scan has passed its grain. The shard then needs another scan.
   */
  #committed(replica: Replica, entry: Entry): void {
    if (replica.role.is !== "primary") return;
    const state = this.#deps.state();
    for (const record of committedChunks(replica, entry)) {
      const wanted = this.#wantedOf(record);
      if (wanted === null) continue;
      for (const chunk of record.chunks) {
        const { copies, copiesMade } = copiesFor(wanted, chunk);
        const needsRepair =
          chunk.dataFragments === undefined
            ? isShort(state, { copies: copiesMade }, chunk.holders)
            : lacksFragments(state, copiesMade, chunk);
        const isThin =
          copiesMade < Math.max(2, copies) || areTogether(state, chunk.holders, copies);
        if (!needsRepair && !isThin) continue;
        const [walk, nowMs] = [this.#walkOf(replica)!, this.#deps.platform.clock.nowMs()];
        if (needsRepair) walk.noteCommittedShort(nowMs);
        if (copiesMade < copies || (needsRepair && isBeingRaised(wanted))) {
          this.#raiseOf(replica)?.noteCommittedUnraised(nowMs, ownBranch(record.branch));
        }
        noteThin(walk, state, wanted, [chunk]);
      }
    }
  }

  #noteNews({ view, metadata }: Replica, walk: RepairWalk): void {
    walk.noteView(view?.view);
    walk.noteChanges(this.#stateChanges + metadata.commitOp);
  }

  /** Null if nothing uses the record, or its branch is too new for this brick's cluster state. */
  #wantedOf(entry: MapRecord): RecordRedundancy | null {
    const wanted = redundancyOf(this.#branches, this.#deps.state(), entry, 0);
    return wanted?.copies === 0 ? null : wanted;
  }

  #forgetEndedMoves(state: ClusterState): void {
    for (const brick of this.#copied.keys()) {
      const goesOn =
        brick === 0
          ? widenedVolumes(state).length > 0 || this.pendingShards().length > 0
          : brickOf(state, brick)?.moving === true;
      if (!goesOn) this.#copied.delete(brick);
    }
  }

  #visit(work: "repair" | "raise", page: Page<RepairWalk>): Promise<boolean> {
    const { replica, walk } = page;
    if (walk.after === null) this.#forgetEndedMoves(this.#deps.state());
    const tasks = this.#tasksIn(work, page);
    if (tasks.length > 0) {
      this.#deps.platform.trace("repair.copying", { shard: replica.shard, chunks: tasks.length });
    }
    return this.mover.move(page, tasks, {
      urgency: work,
      moved: ({ to }, { bytes, done }) => this.#noteRepaired(walk, to, bytes, done),
    });
  }

  /** Plans the repair tasks for these map records. During a scan pass, it only counts them. */
  #tasksIn(
    work: "repair" | "raise",
    { replica, entries, walk }: Page<RepairWalk>,
  ): { entry: TableEntry; to: RepairTask }[] {
    const { livingMax } = walk;
    const tasks: { entry: TableEntry; to: RepairTask }[] = [];
    const state = this.#deps.state();
    for (const entry of entries) {
      const wanted = this.#wantedOf(entry);
      if (wanted === null || (work === "raise" && !isBeingRaised(wanted))) continue;
      const extents = entry.value.extents.filter(
        (extent) => hasChunk(extent) && !this.#deps.isWrittenOff(replica, formKeyOf(extent)),
      );
      if (livingMax === null && work === "repair") noteThin(walk, state, wanted, extents);
      const isLeft = (extent: Extent) => this.#isLeftToCoder(replica, entry, wanted, extent);
      const planned = [...extentsByChunk(extents)].flatMap((same) =>
        planRedundancy(work, state, wanted, { grain: entry.grain, extents: same }, isLeft),
      );
      for (const task of planned) {
        if (task !== "stuck" && "blockedBytes" in task) {
          if (livingMax === null) walk.noteDeferred(task, ownBranch(entry.branch));
        } else if (livingMax === null) walk.noteShort(task);
        else if (task !== "stuck" && task.living <= livingMax) tasks.push({ entry, to: task });
      }
    }
    return tasks;
  }

  /** The coder skips grains that await their handoff, and extents that nobody reads. */
  #isLeftToCoder(replica: Replica, entry: TableEntry, wanted: RecordRedundancy, extent: Extent) {
    const state = this.#deps.state();
    const form = this.#branches.coldFormOf(state, entry.branch)!;
    if (entry.branch === handoffBranch(ownBranch(entry.branch))) return false;
    if (!isRaisedByCoder(state, wanted, form, extent)) return false;
    const { extents = [] } = readPartOf(replica, this.#branches, state, entry) ?? {};
    return extents.some(
      (read) => read.key.equals(extent.key) && isRaisedByCoder(state, wanted, form, read),
    );
  }

  #noteRepaired(walk: RepairWalk, task: RepairTask, bytes: number, done: boolean): void {
    if (task.lost) this.counters.repairBytes += bytes;
    else this.counters.rebalanceBytes += bytes;
    walk.noteRepaired(task, done);
    if (!done) {
      this.#deps.platform.trace("repair.failed", { targets: task.targets });
      return;
    }
    // A new repair job starts with a new rate measurement.
    if (this.#copied.size === 0) this.#copying = new Throughput();
    this.#copying.add(this.#deps.platform.clock.nowMs(), copiedBytes(task));
    this.#copied.set(task.from, (this.#copied.get(task.from) ?? 0) + copiedBytes(task));
  }
}

/** Records the chunks that are on a single brick, too few bricks or too few failure domains. */
function noteThin(
  walk: RepairWalk,
  state: ClusterState,
  wanted: RecordRedundancy,
  chunks: readonly HeldChunk[],
): void {
  for (const chunk of chunks) {
    const copies = copiesFor(wanted, chunk).copiesMade;
    if (chunk.dataFragments !== undefined) {
      for (const bricks of fatalSets(state, copies, chunk)) walk.noteThin(bricks);
      continue;
    }
    const left = chunk.holders.filter((brick) => !isGone(state, brick));
    // Skip a chunk with no copy left: the loss check reports it as lost.
    const isThin = left.length < Math.max(2, copies) || areTogether(state, left, copies);
    if (copies === 1 && left.length === 1) walk.noteSingle(left[0]!);
    else if (left.length > 0 && isThin) walk.noteThin(left.sort((a, b) => a - b));
  }
}
