import { Branches } from "../../cluster/branches.ts";
import { brickOf, type ClusterState, widenedVolumes } from "../../cluster/cluster-state.ts";
import { type MapRecord, redundancyOf } from "../../cluster/placement/redundancy.ts";
import type { MapService } from "../../map/map-service.ts";
import type { Entry } from "../../map/messages/entry.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { isLeadConfirmed } from "../../map/replica/upkeep-changes.ts";
import type { Extent } from "../../map/table/grain.ts";
import { formKeyOf } from "../../map/table/stored-parts.ts";
import { Throughput } from "../../metrics/throughput.ts";
import { ownShareUrgency } from "../../platform/time-share.ts";
import type { BrickNumber } from "../../sizes.ts";
import { ChunkMover } from "../repair/chunk-mover.ts";
import { CopyService, type ServiceDeps } from "../repair/copy-service.ts";
import { repairCause } from "../repair/repair-plan.ts";
import { committedChunks } from "../walk/committed-chunks.ts";
import type { MapWalk, Page, WalkOf } from "../walk/map-walk.ts";
import type { CopyRow, JobFacts, RecordFacts } from "./copy-row.ts";
import { type CopyCause, copyRows } from "./copy-rows.ts";
import { CopyWalk } from "./copy-walk.ts";

interface JobDeps extends ServiceDeps, Pick<RecordFacts, "isWrittenOff"> {
  readonly map: MapService;
  readonly walk: MapWalk;
  isLost(replica: Replica, key: Buffer): boolean;
}

/** A row at work on this brick. */
interface Lane {
  readonly row: CopyRow;
  readonly walkOf: WalkOf<CopyWalk>;
  goals: { readonly state: ClusterState; of(shard: number): string | null } | null;
  refreshedFor: string;
  /** It counts progress, not transfers: a target may have had the chunk already. */
  rate: Throughput;
}

/**
 * Bricks fail, drain and join, and operators ask for more copies or pin a volume. Each time, chunks
 * are not where they belong. This one job puts that right for the shards led here: it walks the map
 * records, has other bricks make copies, and lists those in the map. What it copies is decided by a
 * table with one row for each cause (copy-rows.ts).
 *
 * Each row has its own walk of a shard, so a tenant's raise never voids what repair knows. The map
 * is the only persistent state, so a new primary finds the remaining work. A brick that merely
 * reboots causes no copying.
 */
export class CopyJob implements JobFacts {
  /** Bytes of copies that were lost or never made, that move, are pinned, or change class. */
  readonly counters = { repairBytes: 0, rebalanceBytes: 0, pinBytes: 0, classBytes: 0 };
  /** The bytes copied so far for each draining or lost brick, and at 0 for copies never made. */
  readonly replacedBytes = new Map<BrickNumber, number>();
  readonly mover: ChunkMover;
  readonly #deps: JobDeps;
  readonly #service: CopyService;
  readonly #lanes = new Map<CopyRow, Lane>();
  readonly #branches = new Branches();
  #seenState: ClusterState | null = null;
  /** Counts the cluster states in which more than the time was new. */
  #stateChanges = 0;

  constructor(deps: JobDeps) {
    this.#deps = deps;
    this.mover = new ChunkMover(deps);
    this.#service = new CopyService(deps);
    for (const row of Object.values(copyRows)) {
      const walkOf = deps.walk.add(row.name, {
        newWalk: () => new CopyWalk(row),
        goalOf: ({ shard }) => this.#goalOf(lane, shard),
        mayRun: (replica, walk) => this.#mayRun(row, replica, walk),
        visit: (page) => this.#visit(lane, page),
        urgency: () => this.#readUrgency(row),
      });
      const lane: Lane = { row, walkOf, goals: null, refreshedFor: "", rate: new Throughput() };
      this.#lanes.set(row, lane);
    }
    deps.map.onCommit.push((replica, entry) => this.#committed(replica, entry));
  }

  close(): void {
    this.#service.close();
  }

  onState(state: ClusterState): void {
    const { version, clusterTimeMs, wallTimeMs } = state;
    const times = { version, clusterTimeMs, wallTimeMs };
    const later: Record<string, unknown> = { ...this.#seenState, ...times };
    if (Object.entries(state).some(([name, part]) => part !== later[name])) this.#stateChanges += 1;
    this.#seenState = state;
    this.#forgetEndedMoves(state);
    for (const lane of this.#lanes.values()) {
      // The walks must see each goal, or a drain could be cancelled and begun again unnoticed.
      const walks = this.#walksIn(lane);
      const refresh = lane.row.refreshIn?.(state) ?? "";
      if (refresh !== lane.refreshedFor) for (const { walk } of walks) walk.refresh();
      lane.refreshedFor = refresh;
    }
  }

  /** The shards led here in which the cause has a goal, each with its walk and backlog. */
  walksOf(cause: CopyCause): { replica: Replica; walk: CopyWalk }[] {
    return this.#walksIn(this.#laneOf(cause));
  }

  bytesPerSecond(cause: CopyCause): number {
    return this.#laneOf(cause).rate.bytesPerSecond(this.#deps.platform.clock.nowMs());
  }

  /** The shards that this brick is to lead, and that have not reached this stage of the goal. */
  shardsShortOf(cause: CopyCause, stage: "isScanned" | "isClean" | "isPassed"): number[] {
    const { self, state } = this.#deps;
    const reached = new Set(this.walksOf(cause).map((it) => it.walk[stage] && it.replica.shard));
    const hasGoal = (shard: number) => this.#goalOf(this.#laneOf(cause), shard) !== null;
    return state().shards.flatMap(({ primary }, shard) =>
      primary === self && !reached.has(shard) && hasGoal(shard) ? shard : [],
    );
  }

  /** The number of shards that this brick is to lead. */
  get shardCount(): number {
    return this.#deps.state().shards.filter(({ primary }) => primary === this.#deps.self).length;
  }

  pendingShards(): number[] {
    const causes = ["repair", "raise"] as const;
    return [...new Set(causes.flatMap((cause) => this.shardsShortOf(cause, "isClean")))];
  }

  /**
   * Counts the shards led here that have not been found fully replicated since a brick left or was
   * lost, or a volume's copies were raised. `endisk status` shows them as repair still to do.
   */
  restoringShards(): number {
    const isLeaving = repairCause(this.#deps.state()) !== "";
    return (isLeaving ? this.pendingShards() : this.shardsShortOf("raise", "isClean")).length;
  }

  get isRepairing(): boolean {
    return this.walksOf("repair").some(({ walk }) => walk.isActing);
  }

  quietMs(): number {
    return this.#deps.share.quietMs();
  }

  #laneOf(cause: CopyCause): Lane {
    return this.#lanes.get(copyRows[cause])!;
  }

  #walksIn({ walkOf }: Lane): { replica: Replica; walk: CopyWalk }[] {
    return this.#deps.map.led().flatMap((replica) => {
      const walk = walkOf(replica);
      return walk === undefined ? [] : { replica, walk };
    });
  }

  #goalOf(lane: Lane, shard: number): string | null {
    const state = this.#deps.state();
    if (lane.goals?.state !== state) lane.goals = { state, of: lane.row.goalsIn(state) };
    return lane.goals.of(shard);
  }

  #mayRun(row: CopyRow, replica: Replica, walk: CopyWalk): boolean {
    walk.noteView(replica.view?.view);
    walk.noteChanges(this.#stateChanges + replica.metadata.commitOp);
    if (!walk.isDue(this.#deps.platform.clock.nowMs())) return false;
    // A scan waits as marks and the compactor do, so that a new primary reads once for all.
    if (!walk.isActing) return isLeadConfirmed(replica);
    return row.mayAct?.(this.#deps.state(), this) ?? true;
  }

  /** A rebuild begins only after its scan, so other background work must not hold that up. */
  #readUrgency({ urgency }: CopyRow): number {
    const { share, state } = this.#deps;
    const isRebuild = urgency === "repair" && repairCause(state()) !== "";
    return Math.max(share.usualUrgency, isRebuild ? ownShareUrgency : 0);
  }

  /** Null if nothing uses the record, or its branch is too new for this brick's cluster state. */
  #factsOf(replica: Replica, record: MapRecord): RecordFacts | null {
    const [state, branches] = [this.#deps.state(), this.#branches];
    const wanted = redundancyOf(branches, state, record, 0);
    if (wanted === null || wanted.copies === 0) return null;
    const { isWrittenOff } = this.#deps;
    const isLost = (extent: Extent) => this.#deps.isLost(replica, formKeyOf(extent));
    return { state, branches, replica, wanted, isLost, isWrittenOff };
  }

  /**
   * A gateway with a stale cluster state may place a chunk on a draining brick, or skip a pinned
   * one. The write may commit after a scan has passed its grain, and the shard then needs another.
   */
  #committed(replica: Replica, entry: Entry): void {
    if (replica.role.is !== "primary") return;
    for (const record of committedChunks(replica, entry)) {
      const facts = record.chunks.length === 0 ? null : this.#factsOf(replica, record);
      if (facts === null) continue;
      for (const { row, walkOf } of this.#lanes.values()) {
        const walk = row.judgeNew && walkOf(replica);
        if (walk === undefined) continue;
        for (const chunk of record.chunks) {
          for (const finding of row.judgeNew!(record, chunk, facts))
            walk.noteCommitted(finding, this.#deps.platform.clock.nowMs());
        }
      }
    }
  }

  #visit(lane: Lane, page: Page<CopyWalk>): Promise<boolean> {
    const { replica, walk } = page;
    const { platform, state } = this.#deps;
    if (walk.after === null) {
      this.#forgetEndedMoves(state());
      // Idle time must not count towards the rate of the next job.
      const hasWork = this.#walksIn(lane).some(
        (it) => it.walk.isActing || it.walk.backlog.has("due"),
      );
      if (!hasWork) lane.rate = new Throughput();
    }
    const moves = page.entries.flatMap((entry) => {
      const facts = this.#factsOf(replica, entry);
      const due = facts === null ? [] : lane.row.plan(entry, facts).filter((it) => walk.note(it));
      const byMove = Map.groupBy(due, ({ move }) => move!);
      return [...byMove].map(([to, findings]) => ({ entry, to, findings }));
    });
    const { name: job, urgency, counter } = lane.row;
    if (moves.length > 0) {
      platform.trace("repair.copying", { job, shard: replica.shard, chunks: moves.length });
    }
    const isDone = this.mover.move(page, moves, {
      urgency,
      moved: ({ to: { lost, from, targets }, findings }, { bytes, done }) => {
        this.counters[lost ? "repairBytes" : counter] += bytes;
        for (const finding of findings) walk.noteMoved(finding, done);
        if (!done) return platform.trace("repair.failed", { job, targets });
        const doneBytes = findings.reduce((sum, finding) => sum + finding.bytes!, 0);
        lane.rate.add(platform.clock.nowMs(), doneBytes);
        if (from !== undefined)
          this.replacedBytes.set(from, (this.replacedBytes.get(from) ?? 0) + doneBytes);
      },
    });
    // A page ends with two commits, during which a rebuild would leave the link idle.
    return urgency === "repair" && walk.isActing ? page.overlap(isDone) : isDone;
  }

  #forgetEndedMoves(state: ClusterState): void {
    for (const brick of this.replacedBytes.keys()) {
      const goesOn =
        brick === 0
          ? widenedVolumes(state).length > 0 || this.pendingShards().length > 0
          : brickOf(state, brick)?.moving === true;
      if (!goesOn) this.replacedBytes.delete(brick);
    }
  }
}
