import type { Prng } from "../../../brick/platform/prng.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import type { SimCluster } from "../sim-cluster.ts";
import { shortOfCopies } from "./copies.ts";

/**
 * Decides which copies may be damaged or lost, so that a readable copy of all live data remains.
 * Damage hits one brick at a time, and only while all other copies exist. The bricks with those
 * copies may still go down and return.
 */
export class FaultAtlas {
  readonly #cluster: SimCluster;
  /** The brick that may hold damage which was not yet found and repaired. */
  #damaged: BrickNumber | null = null;
  /** The brick that may never start again because of injected damage. */
  #inDoubt: BrickNumber | null = null;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
  }

  /** Picks a brick that may be damaged now. */
  mayDamage(prng: Prng): BrickNumber | null {
    const { bricks } = this.#cluster;
    if (bricks.length < 3 || !this.isInOrder()) return null;
    this.#forgetGone();
    this.#damaged ??= prng.pick(bricks);
    return this.#damaged;
  }

  /** Picks a brick that may be lost permanently now. */
  mayLose(prng: Prng): BrickNumber | null {
    if (this.#inDoubt !== null || !this.isInOrder()) return null;
    this.#forgetGone();
    if (this.#damaged === null) return prng.pick(this.#cluster.bricks);
    const brick = this.#damaged;
    this.#damaged = null;
    return brick;
  }

  /** Marks a brick that may never start again. No other brick may be lost until `release`. */
  doubt(brick: BrickNumber): void {
    this.#inDoubt = brick;
  }

  get isFree(): boolean {
    return this.#inDoubt === null;
  }

  release(): void {
    this.#inDoubt = null;
  }

  /** Forgets a damaged brick that has been removed. */
  #forgetGone(): void {
    if (this.#damaged !== null && this.#cluster.gone.has(this.#damaged)) this.#damaged = null;
  }

  isInOrder(): boolean {
    const cluster = this.#cluster;
    return cluster.isWhole() && !this.#reliesOnGoneBrick() && shortOfCopies(cluster) === null;
  }

  /** Whether a brick that is gone for good still counts as a voter or as a replica of a shard. */
  #reliesOnGoneBrick(): boolean {
    const { control } = this.#cluster.anyNode()!;
    const replicas = control.state().shards.flatMap(({ members }) => members);
    return [...control.members().voters, ...replicas].some((brick) =>
      this.#cluster.gone.has(brick),
    );
  }
}
