import { pastBranch } from "../../cluster/branch-numbers.ts";
import { liveGeneration } from "../../cluster/branches.ts";
import { keptVolumes, type Point } from "../../cluster/cluster-state.ts";
import { readThrough } from "../../map/replica/read-points.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { sectorBytes } from "../../sizes.ts";
import { type CountDeps, eachGrain, isLed } from "./grain-walk.ts";

/** A new clone is counted after this, and each one again after the longer time. */
const lookEveryMs = 2_000;
const countEveryMs = 60_000;

/**
 * Counts how much data there is in clones, and in volumes that were rolled back, in the shards led
 * here. Their own branch has only what was written since; the rest is what their origins have there
 * and they don't hide.
 */
export class VisibleSpace {
  readonly #deps: CountDeps;
  /** By shard and branch: bytes, and when they were counted. */
  readonly #counted = new Map<string, { readonly bytes: number; readonly atMs: number }>();
  /** By shard and origins: sectors. Only garbage collection changes them. */
  readonly #origins = new Map<string, number>();
  #marked = 0;

  constructor(deps: CountDeps) {
    this.#deps = deps;
  }

  /**
   * Corrects the mapped bytes of branches by what they see at their origins. A new clone that is
   * still to be counted has about as much as its origin has now.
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
   * Branches of which `addTo` has only guessed something. After a start that may be far too much,
   * because their origins have grown since.
   */
  guessed(): number[] {
    const led = [...this.#deps.replicas()].filter(({ role }) => role.is === "primary");
    return keptVolumes(this.#deps.state())
      .filter(({ origins, restore }) => origins.length > 0 && restore === undefined)
      .map(({ branch }) => branch)
      .filter((branch) => led.some(({ shard }) => !this.#counted.has(`${shard}/${branch}`)));
  }

  /** Counts what is due; returns how long to wait then. */
  async step(): Promise<number> {
    const { clock } = this.#deps.host;
    const { marked } = this.#deps.state().gc;
    if (marked !== this.#marked) this.#origins.clear();
    this.#marked = marked;
    // What comes from a backup grows all the time, and `addTo` knows its size without a count.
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
    return lookEveryMs;
  }

  /** The sectors with data that a reader finds who looks at these points, the nearest first. */
  async #count(replica: Replica, points: readonly Point[]): Promise<number> {
    const [nearest, ...others] = points;
    if (nearest === undefined) return 0;
    const name = nameOf(replica, points);
    const known = this.#origins.get(name);
    if (known !== undefined) return known;
    // What the other points have, and the difference that this one makes.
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
