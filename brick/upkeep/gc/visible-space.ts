import { pastBranch } from "../../cluster/branch-numbers.ts";
import { liveGeneration } from "../../cluster/branches.ts";
import { keptVolumes, type Point } from "../../cluster/cluster-state.ts";
import { readThrough } from "../../map/replica/read-points.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { sectorBytes } from "../../sizes.ts";
import { type CountDeps, eachGrain, isLed } from "./grain-walk.ts";

/** How often to check for new clones to count, and how often to recount each clone. */
const pollEveryMs = 2_000;
const countEveryMs = 60_000;

/**
 * Counts the data visible in clones and rolled-back volumes, in this primary's shards. Such a
 * volume's own map records cover only what it wrote after the clone or rollback. The rest is data
 * of its origin snapshot that it has not overwritten or unmapped.
 */
export class VisibleSpace {
  readonly #deps: CountDeps;
  /** Each clone's visible bytes and the time of the count, keyed by shard and branch. */
  readonly #counted = new Map<string, { readonly bytes: number; readonly atMs: number }>();
  /** Caches the mapped sectors of origin snapshots per shard. Only GC changes these counts. */
  readonly #origins = new Map<string, number>();
  #marked = 0;

  constructor(deps: CountDeps) {
    this.#deps = deps;
  }

  /**
   * Adds the data that each clone sees in its origins to its mapped bytes. A clone that has not
   * been counted yet is estimated at its origin's current size.
   */
  addTo(mapped: Map<number, number>): Map<number, number> {
    for (const { branch, origins } of keptVolumes(this.#deps.state())) {
      if (origins.length === 0) continue;
      let bytes = 0;
      for (const { shard, role, mapped: sectors } of this.#deps.replicas()) {
        if (role.is !== "primary") continue;
        const atOrigins = origins.map((origin) => sectors.get(origin.branch) ?? 0);
        const counted = this.#counted.get(`${shard}/${branch}`)?.bytes;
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
    const led = [...this.#deps.replicas()].filter(({ role }) => role.is === "primary");
    return keptVolumes(this.#deps.state())
      .filter(({ origins, restore }) => origins.length > 0 && restore === undefined)
      .map(({ branch }) => branch)
      .filter((branch) => led.some(({ shard }) => !this.#counted.has(`${shard}/${branch}`)));
  }

  /** Recounts the clones that are due. Returns the delay until the next call. */
  async step(): Promise<number> {
    const { clock } = this.#deps.host;
    const { marked } = this.#deps.state().gc;
    if (marked !== this.#marked) this.#origins.clear();
    this.#marked = marked;
    // Skip volumes being restored: they keep growing, and `addTo` knows their size anyway.
    const volumes = keptVolumes(this.#deps.state()).filter(
      ({ origins, restore }) => origins.length > 0 && restore === undefined,
    );
    const current = new Set<string>();
    const known = new Set<string>();
    for (const replica of [...this.#deps.replicas()]) {
      for (const { branch, origins } of volumes) {
        if (!isLed(this.#deps, replica)) continue;
        const name = `${replica.shard}/${branch}`;
        current.add(name);
        for (let at = 0; at < origins.length; at += 1)
          known.add(nameOf(replica, origins.slice(at)));
        const last = this.#counted.get(name);
        if (last !== undefined && clock.nowMs() - last.atMs < countEveryMs) continue;
        const present = { branch, generation: liveGeneration };
        const sectors = await this.#count(replica, [present, ...origins]);
        this.#counted.set(name, { bytes: sectors * sectorBytes, atMs: clock.nowMs() });
      }
    }
    for (const name of this.#counted.keys()) if (!current.has(name)) this.#counted.delete(name);
    for (const name of this.#origins.keys()) if (!known.has(name)) this.#origins.delete(name);
    return pollEveryMs;
  }

  /** Counts the mapped sectors visible through a chain of snapshot layers, given newest first. */
  async #count(replica: Replica, points: readonly Point[]): Promise<number> {
    const [nearest, ...others] = points;
    if (nearest === undefined) return 0;
    const name = nameOf(replica, points);
    const known = this.#origins.get(name);
    if (known !== undefined) return known;
    // Count the older layers first, then add the difference that the newest layer makes.
    let sectors = await this.#count(replica, others);
    const compare = (grain: number) => {
      sectors += sectorsIn(replica, points, grain) - sectorsIn(replica, others, grain);
    };
    const { table, shard, facts } = replica;
    const { branch, generation } = nearest;
    await eachGrain(this.#deps, replica, branch, ([record]) => compare(record!.grain));
    if (generation === liveGeneration) return sectors;
    await eachGrain(this.#deps, replica, pastBranch(branch), ([record]) => {
      const { grain } = record!;
      const isCompared = table.lookup(shard, facts.incarnation, branch, grain, 1).length > 0;
      if (!isCompared) compare(grain);
    });
    if (isLed(this.#deps, replica)) this.#origins.set(name, sectors);
    return sectors;
  }
}

function sectorsIn(replica: Replica, points: readonly Point[], grain: number): number {
  let sectors = 0;
  for (const { sectorCount } of readThrough(replica, points, grain, 1).get(grain) ?? []) {
    sectors += sectorCount;
  }
  return sectors;
}

function nameOf({ shard }: Replica, points: readonly Point[]): string {
  return `${shard}/${points.map(({ branch, generation }) => `${branch}@${generation}`).join()}`;
}
