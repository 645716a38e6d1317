import assert from "node:assert/strict";
import { Prng } from "../../../brick/platform/prng.ts";
import { MiB } from "../../../brick/sizes.ts";
import { Ballast, blockBytes } from "../engine/ballast.ts";
import { SimCluster, type SimClusterOptions, volumeName } from "../sim-cluster.ts";

export const capacityBytes = 64 * MiB;
const volumeBytes = 192 * MiB;
const queueDepth = 16;
const limitMs = 3_600_000;

/** Starts a small cluster with one volume that is larger than its bricks can hold. */
export async function startSmall(options: SimClusterOptions = {}) {
  const cluster = await SimCluster.start({ capacityBytes, volumeBytes, ...options });
  return { cluster, host: new FillingHost(cluster) };
}

/** A host that fills its volume from the start, and overwrites it. Its verbs advance time. */
export class FillingHost extends Ballast {
  readonly #cluster: SimCluster;
  /** The number of blocks with data, counted from the start of the volume. */
  filledCount = 0;
  readonly #prng = new Prng(1);

  constructor(cluster: SimCluster) {
    super(cluster, volumeName, volumeBytes);
    this.#cluster = cluster;
  }

  /** Runs the simulation until `work` completes. */
  complete<T>(work: Promise<T>): Promise<T> {
    return this.#cluster.world.complete(work, limitMs);
  }

  /** How many blocks, with their copies, fill this share of the cluster's capacity. */
  blocksFor(share: number): number {
    const { bricks, copies } = this.#cluster.options;
    return Math.floor((share * bricks * capacityBytes) / copies / blockBytes);
  }

  /** Appends `count` blocks, in large commands. */
  async append(count: number): Promise<void> {
    assert.equal(await this.complete(this.fill({ first: this.filledCount, count })), count);
    this.filledCount += count;
  }

  /** Appends data until a write is refused for lack of space. */
  async overfill(): Promise<void> {
    const rest = { first: this.filledCount, count: this.blockCount - this.filledCount };
    this.filledCount += await this.complete(this.fill(rest));
    assert.equal(this.outcomes.get("no_space"), 1);
    this.outcomes.clear();
    this.slowestMs = 0;
  }

  /** Overwrites `count` random blocks, in commands of at most `countMax` blocks. */
  async overwrite(count: number, countMax = 1): Promise<void> {
    let leftCount = count;
    const host = async () => {
      while (leftCount > 0) {
        const run = this.chooseRun(this.#prng, this.filledCount, countMax);
        leftCount -= run.count;
        assert.equal(await this.write(run), "good", `with ${leftCount} blocks left`);
      }
    };
    await this.complete(Promise.all(Array.from({ length: queueDepth }, host)));
  }

  async verify(name?: string, content?: Uint32Array): Promise<void> {
    assert.equal(await this.complete(this.check(name, content)), null);
  }
}
