import { handoffBranch, isPastBranch, pastBranch } from "../cluster/branch-numbers.ts";
import { liveGeneration } from "../cluster/branches.ts";
import { type Point, replicasOf, type ShardView } from "../cluster/cluster-state.ts";
import { applyEntry, mergeOverlay } from "../map/replica/apply-entry.ts";
import {
  inOneHistory,
  type MergePlan,
  type OpRange,
  planMerge,
  planWithGaps,
  type ReplicaReport,
} from "../map/replica/merge-plan.ts";
import { readThrough } from "../map/replica/read-points.ts";
import { reportOf } from "../map/replica/recovery.ts";
import { overlaysOf } from "../map/replica/replica.ts";
import type { Replica } from "../map/replica/replica-state.ts";
import { type Extent, layOver } from "../map/table/grain.ts";
import {
  type GrainKey,
  type TableKind,
  type TableName,
  uint32Max,
} from "../map/table/map-table-keys.ts";
import type { StoppedMap } from "./stopped-map.ts";

const pageRecords = 1024;
/** Replicas are identified by brick number. Further ones on a brick add multiples of this. */
const brickNumbers = 2 ** 16;

/** The recovered mapping of a grain. */
export interface StoppedGrain {
  readonly grain: number;
  readonly extents: readonly Extent[];
  /** If true, sectors without an extent are zeros. If false, their contents are unknown. */
  readonly isWhole: boolean;
}

/** A grain's extents in one branch (one line of a volume's history). */
interface BranchGrain {
  readonly branch: number;
  readonly grain: number;
  readonly extents: readonly Extent[];
}

interface Source {
  readonly map: StoppedMap;
  readonly replica: Replica;
}

interface StoppedTable extends TableName {
  readonly map: StoppedMap;
}

/**
 * One shard of the address map, merged from the replicas on all available stopped bricks by the
 * rules of a recovery (docs/internals/replication.md). Entries that may not have committed are
 * included: an unacknowledged write may read as written.
 */
export class MergedShard {
  /** True if the merged replicas hold every change committed in the shard's known views. */
  readonly isComplete: boolean;
  /** True if the shard continued on other bricks, so any number of changes may be missing. */
  readonly isOutdated: boolean;
  /** How many changes are missing for certain. */
  readonly missingOps: number;
  readonly #source: Source;
  readonly #sources: readonly Source[];
  /** The base table, and the overlays that were merged into it. */
  readonly #tables: readonly StoppedTable[];
  /** True if the oldest or recycled ops are missing, so an unmapped sector may have held data. */
  readonly #lacksBase: boolean;
  /** The same shard merged without the damaged brick. It supplies grains that were lost there. */
  readonly #spare: MergedShard | null;

  /** Returns null if no brick has any of the shard. */
  static merge(
    shard: number,
    maps: readonly StoppedMap[],
    views: readonly ShardView[],
  ): MergedShard | null {
    const sources = new Map<number, Source>();
    for (const map of maps) {
      for (const replica of map.replicasOf(shard)) {
        let id = replica.self;
        while (sources.has(id)) id += brickNumbers;
        sources.set(id, { map, replica });
      }
    }
    const all = [...sources].map(([brick, { replica }]) => ({ ...reportOf(replica), brick }));
    const reports = inOneHistory(all);
    const sound = planMerge(views, reports, false);
    const merge = sound.ok ? { plan: sound.plan, gaps: [] } : planWithGaps(reports);
    if (merge === null) return null;
    const { plan, gaps } = merge;
    const leader = sources.get(plan.leader)!;
    const tables = carryOut(plan, leader, sources);
    const others = leader.map.isDamaged ? maps.filter((map) => map !== leader.map) : [];
    const spare = MergedShard.merge(shard, others, views);
    const status = { isComplete: sound.ok, isOutdated: !isUpToDate(views, reports) };
    const merged = reports.map(({ brick }) => sources.get(brick)!);
    return new MergedShard(leader, merged, tables, gaps, status, spare);
  }

  private constructor(
    source: Source,
    sources: readonly Source[],
    tables: readonly StoppedTable[],
    gaps: readonly OpRange[],
    status: Pick<MergedShard, "isComplete" | "isOutdated">,
    spare: MergedShard | null,
  ) {
    this.#source = source;
    this.#sources = sources;
    this.#tables = tables;
    this.isComplete = status.isComplete;
    this.isOutdated = status.isOutdated;
    this.missingOps = gaps.reduce((sum, { firstOp, lastOp }) => sum + lastOp + 1 - firstOp, 0);
    const isRemnant = !status.isComplete && source.map.hasOnlyRemnants(source.replica.shard);
    this.#lacksBase = gaps[0]?.firstOp === 1 || isRemnant;
    this.#spare = spare;
  }

  /**
   * The grains in the range that have data or are partly unknown, in order. Each of the `points`
   * (branch and generation) fills in the sectors that the earlier ones leave unmapped.
   */
  lookup(points: readonly Point[], firstGrain: number, count: number): StoppedGrain[] {
    const { replica } = this.#source;
    const known = readThrough(replica, points, firstGrain, count);
    const mayLack = this.#lostIn(points, firstGrain, count).length > 0;
    const isWhole = !this.#lacksBase && points.every(({ branch }) => this.#knows(branch));
    const grains: StoppedGrain[] = [];
    for (let grain = firstGrain; grain < firstGrain + count; grain += 1) {
      const extents = known.get(grain) ?? [];
      const lostIn = mayLack ? this.#lostIn(points, grain, 1) : [];
      // A lost record of an overlay may have overwritten any sector of the grain.
      if (lostIn.includes("overlay")) grains.push({ grain, extents: [], isWhole: false });
      else if (lostIn.length > 0) grains.push(this.#fill(points, grain, extents));
      else if (extents.length > 0 || !isWhole) grains.push({ grain, extents, isWhole });
    }
    return grains;
  }

  /**
   * Whether these replicas know of the volume's branch. A brick that left the shard may keep a
   * stale replica from before the branch existed. A fence registers each branch before its first
   * write.
   */
  #knows(branch: number): boolean {
    if (!this.isOutdated) return true;
    return this.#sources.some(({ replica }) => replica.metadata.windows.get(branch) !== undefined);
  }

  /** The kinds of the merged tables that may have lost records of these grains. */
  #lostIn(points: readonly Point[], firstGrain: number, count: number): TableKind[] {
    const branches = points.flatMap(({ branch }) => [branch, pastBranch(branch)]);
    return this.#tables
      .filter((table) =>
        branches.some((branch) => table.map.hasLost(table, branch, firstGrain, count)),
      )
      .map(({ kind }) => kind);
  }

  /**
   * Rebuilds a grain whose records are lost on this brick, by laying its newer writes (`found`)
   * over the other replicas' data. If the grain may inherit from a clone origin or a snapshot,
   * `found` is ignored, because a lost record could have overridden it.
   */
  #fill(points: readonly Point[], grain: number, found: readonly Extent[]): StoppedGrain {
    const isOwn = points.length === 1 && points[0]!.generation === liveGeneration;
    const since = isOwn ? found : [];
    if (this.#spare === null) return { grain, extents: since, isWhole: false };
    const [spare] = this.#spare.lookup(points, grain, 1);
    return {
      grain,
      extents: layOver(spare?.extents ?? [], since),
      // A spare that lacks changes cannot tell that a sector was never written.
      isWhole: this.#spare.isComplete && (spare?.isWhole ?? true),
    };
  }

  /** Yields the live map records with branch numbers from `firstBranch` on. Grains may repeat. */
  *recordsFrom(firstBranch: number): IterableIterator<BranchGrain> {
    const after = { branch: firstBranch - 1, grain: uint32Max, generation: uint32Max };
    for (const record of this.#recordsAfter(after)) {
      if (isPastBranch(record.branch)) break;
      yield record;
    }
    if (this.#spare !== null) yield* this.#spare.recordsFrom(firstBranch);
  }

  /**
   * The parts of atomic writes that this shard has yet to forward to the next shard. The first part
   * of each such write has taken effect, so the rest must as well.
   */
  *handoffs(branch: number): IterableIterator<BranchGrain> {
    const own = handoffBranch(branch);
    for (const record of this.#recordsAfter({ branch: own, grain: 0, generation: 0 })) {
      if (record.branch !== own) return;
      yield record;
    }
  }

  /** The records after `key` that have extents, in key order. */
  *#recordsAfter(key: GrainKey): IterableIterator<BranchGrain> {
    const { table, shard, metadata } = this.#source.replica;
    let after: GrainKey | null = key;
    while (after !== null) {
      const page = table.scan("base", shard, metadata.incarnation, after, pageRecords);
      for (const { branch, grain, value } of page.entries) {
        if (value.extents.length > 0) yield { branch, grain, extents: value.extents };
      }
      after = page.next;
    }
  }
}

/** Whether these replicas are current: one accepted the newest view, or every view has one. */
function isUpToDate(views: readonly ShardView[], reports: readonly ReplicaReport[]): boolean {
  const newest = views.at(-1)?.view ?? 0;
  if (reports.some(({ accepted }) => accepted >= newest)) return true;
  return views.every((view) => reports.some(({ brick }) => replicasOf(view).includes(brick)));
}

/** Applies the plan's steps, in order, to its leader's base table. Returns the tables used. */
function carryOut(
  { steps }: MergePlan,
  { replica, map }: Source,
  sources: ReadonlyMap<number, Source>,
): StoppedTable[] {
  const { shard, metadata } = replica;
  const tables: StoppedTable[] = [{ map, kind: "base", shard, incarnation: metadata.incarnation }];
  for (const { kind, from, firstOp, lastOp } of steps) {
    const { replica: source, map: sourceMap } = sources.get(from)!;
    if (kind === "overlay") {
      const overlay = overlaysOf(source.metadata).find((candidate) => candidate.fromOp === firstOp);
      let after: GrainKey | null = null;
      do {
        after = mergeOverlay(replica, overlay!.incarnation, after, source);
        map.spill();
      } while (after !== null);
      tables.push({ map: sourceMap, kind, shard, incarnation: overlay!.incarnation });
      continue;
    }
    for (let op = firstOp; op <= lastOp; op += 1) {
      applyEntry(replica, source.pending.get(op)!, "base");
      map.spill();
    }
  }
  return tables;
}
