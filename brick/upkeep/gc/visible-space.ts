import { pastBranch } from "../../cluster/branch-numbers.ts";
import { liveGeneration } from "../../cluster/branches.ts";
import {
  type ClusterState,
  keptVolumes,
  type Point,
  type VolumeRecord,
} from "../../cluster/cluster-state.ts";
import { readThrough } from "../../map/replica/read-points.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { sectorBytes } from "../../sizes.ts";
import type { WalkOf } from "../walk/map-walk.ts";
import { type Count, type CountDeps, GrainWalk, Recount } from "./grain-walk.ts";

/** What the primary knows of one shard. */
class ShardCounts {
  /** Each clone's visible bytes and when to count them again, by branch. */
  readonly clones = new Map<number, { readonly bytes: number; readonly recount: Recount }>();
  /** Caches the mapped sectors of origin snapshots. Only GC changes these counts. */
  readonly origins = new Map<string, number>();
  marked = 0;
}

/**
 * Counts the data visible in clones and rolled-back volumes, in this primary's shards. Such a
 * volume's own map records cover only what it wrote after the clone or rollback. The rest is data
 * of its origin snapshot that it has not overwritten or unmapped.
 */
export class VisibleSpace {
  readonly #deps: CountDeps;
  /** The counts last as long as the shard's walk. */
  readonly #counts = new WeakMap<GrainWalk, ShardCounts>();
  readonly #walkOf: WalkOf<GrainWalk>;
  #known: { state: ClusterState; clones: readonly VolumeRecord[] } | null = null;

  constructor(deps: CountDeps) {
    this.#deps = deps;
    this.#walkOf = deps.walk.add(
      "clone space",
      GrainWalk.job((replica) => this.#countShard(replica)),
    );
  }

  /**
   * Adds the data that each clone sees in its origins to its mapped bytes. A clone that has not
   * been counted yet is estimated at its origin's current size.
   */
  addTo(mapped: Map<number, number>): Map<number, number> {
    for (const { branch, origins } of keptVolumes(this.#deps.state())) {
      if (origins.length === 0) continue;
      let bytes = 0;
      for (const replica of this.#led()) {
        const atOrigins = origins.map((origin) => replica.mapped.get(origin.branch) ?? 0);
        const counted = this.#countsOf(replica).clones.get(branch)?.bytes;
        bytes += counted ?? Math.max(...atOrigins) * sectorBytes;
      }
      bytes = Math.max(bytes, mapped.get(branch) ?? 0);
      if (bytes > 0) mapped.set(branch, bytes);
    }
    return mapped;
  }

  /**
   * The branches of clones whose size `addTo` only estimated. After a restart the estimate may be
   * far too high, because the origin volume has grown since it was cloned.
   */
  guessed(): number[] {
    const counts = this.#led().map((replica) => this.#countsOf(replica));
    return this.#clones()
      .map(({ branch }) => branch)
      .filter((branch) => counts.some(({ clones }) => !clones.has(branch)));
  }

  /** Whether the counts include all that has happened before this time. */
  reaches(atMs: number): boolean {
    return this.#led().every((replica) => {
      const { clones } = this.#countsOf(replica);
      return this.#clones().every(({ branch }) =>
        clones.get(branch)?.recount.reaches(replica, atMs),
      );
    });
  }

  #led(): Replica[] {
    return [...this.#deps.replicas()].filter(({ role }) => role.is === "primary");
  }

  /** Skips volumes being restored: they keep growing, and `addTo` knows their size anyway. */
  #clones(): readonly VolumeRecord[] {
    const state = this.#deps.state();
    const isClone = ({ origins, restore }: VolumeRecord) => origins.length > 0 && !restore;
    if (this.#known?.state !== state) {
      this.#known = { state, clones: keptVolumes(state).filter(isClone) };
    }
    return this.#known.clones;
  }

  #countsOf(replica: Replica): ShardCounts {
    const walk = this.#walkOf(replica)!;
    if (!this.#counts.has(walk)) this.#counts.set(walk, new ShardCounts());
    return this.#counts.get(walk)!;
  }

  /** Recounts the clones that are due. */
  *#countShard(replica: Replica): Count {
    const counts = this.#countsOf(replica);
    const { marked } = this.#deps.state().gc;
    if (marked !== counts.marked) counts.origins.clear();
    counts.marked = marked;
    const clones = this.#clones();
    const gone = new Set(counts.clones.keys());
    for (const { branch, origins } of clones) {
      gone.delete(branch);
      if (counts.clones.get(branch)?.recount.isDue(replica) === false) continue;
      const recount = new Recount(this.#deps, replica);
      const points = [{ branch, generation: liveGeneration }, ...origins];
      const bytes = sectorBytes * (yield* countSectors(replica, points, counts.origins));
      recount.noteEnd();
      counts.clones.set(branch, { bytes, recount });
    }
    for (const branch of gone) counts.clones.delete(branch);
  }
}

/** Counts the mapped sectors visible through a chain of snapshot layers, given newest first. */
function* countSectors(
  replica: Replica,
  points: readonly Point[],
  known: Map<string, number>,
): Count<number> {
  const [nearest, ...others] = points;
  // A shard in which no layer has data needs no reading. Most shards are such, for most clones.
  const hasData = ({ branch }: Point) =>
    replica.mapped.has(branch) || replica.mapped.has(pastBranch(branch));
  if (nearest === undefined || !points.some(hasData)) return 0;
  const name = points.map(({ branch, generation }) => `${branch}@${generation}`).join();
  if (known.has(name)) return known.get(name)!;
  // Count the older layers first, then add the difference that the newest layer makes.
  let sectors = yield* countSectors(replica, others, known);
  const compare = (grain: number) => {
    sectors += sectorsIn(replica, points, grain) - sectorsIn(replica, others, grain);
  };
  const { table, shard, metadata } = replica;
  const { branch, generation } = nearest;
  yield { branch, take: ([record]) => compare(record!.grain) };
  if (generation === liveGeneration) return sectors;
  yield {
    branch: pastBranch(branch),
    take: ([record]) => {
      const { grain } = record!;
      if (table.lookup(shard, metadata.incarnation, branch, grain, 1).length === 0) compare(grain);
    },
  };
  known.set(name, sectors);
  return sectors;
}

function sectorsIn(replica: Replica, points: readonly Point[], grain: number): number {
  let sectors = 0;
  for (const { sectorCount } of readThrough(replica, points, grain, 1).get(grain) ?? []) {
    sectors += sectorCount;
  }
  return sectors;
}
