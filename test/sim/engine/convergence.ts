import { hasBadLinks } from "../../../brick/cluster/placement/bypass.ts";
import type { SimCluster } from "../sim-cluster.ts";

/** The cluster must become healthy within this time after a partition, barring other faults. */
const convergeMsMax = 30_000;
const checkEveryMs = 250;

export interface ConvergenceCounts {
  /** Number of partitions from which the cluster recovered. */
  converged: number;
  /** The longest recovery time. */
  convergeMsLongest: number;
}

/**
 * Checks that a cluster becomes healthy after a partition. The time limit starts when the partition
 * heals or when the last other fault ends: a brick that was down, frozen or isolated, a failing or
 * slow disk, or a brick that was declared lost, drained or added.
 */
export class Convergence {
  readonly counts: ConvergenceCounts = { converged: 0, convergeMsLongest: 0 };
  readonly #cluster: SimCluster;
  /** Whether a fault injected elsewhere in the simulator is still active. */
  readonly #isDisturbed: () => boolean;
  readonly #violation: (what: string) => void;
  /** When the last fault ended. Null while no recovery is being timed. */
  #sinceMs: number | null = null;
  #calm = false;
  #holdCount = 0;
  #over = false;

  constructor(cluster: SimCluster, isDisturbed: () => boolean, violation: (what: string) => void) {
    this.#cluster = cluster;
    this.#isDisturbed = isDisturbed;
    this.#violation = violation;
  }

  /** True while new faults are held off until the cluster is healthy. */
  get calm(): boolean {
    return this.#calm || this.#holdCount > 0;
  }

  /** Holds new faults off while the action runs. */
  async holdOff(action: () => Promise<void>): Promise<void> {
    this.#holdCount += 1;
    await action();
    this.#holdCount -= 1;
  }

  /**
   * Called when a partition has healed. `calm` holds off new faults until the cluster is healthy.
   */
  healed(calm: boolean): void {
    this.#calm ||= calm;
    const waits = this.#sinceMs !== null;
    this.#sinceMs = this.#cluster.world.clock.nowMs;
    if (!waits) this.#check();
  }

  /** Stops waiting: the checks at the end of the run take over. */
  end(): void {
    this.#over = true;
  }

  #check(): void {
    if (this.#over || this.#sinceMs === null) return;
    const { nowMs } = this.#cluster.world.clock;
    if (this.hasFault()) this.#sinceMs = nowMs;
    else if (this.#cluster.isWhole()) {
      this.counts.converged += 1;
      const tookMs = nowMs - this.#sinceMs;
      this.counts.convergeMsLongest = Math.max(this.counts.convergeMsLongest, tookMs);
      this.#sinceMs = null;
      this.#calm = false;
      return;
    } else if (nowMs - this.#sinceMs > convergeMsMax) {
      this.#violation(
        `not whole ${convergeMsMax} ms after a partition: ${this.#cluster.notWhole()}`,
      );
      return;
    }
    this.#cluster.world.after(checkEveryMs, () => this.#check());
  }

  hasFault(): boolean {
    const { bricks, starting, world } = this.#cluster;
    return (
      world.network.isParted() ||
      bricks.some((brick) => !starting.has(brick) || world.machine(brick).isFrozen) ||
      // A hung disk and bad links must be well for a while before their brick's replicas return.
      Object.values(this.#cluster.anyNode()?.control.state().bricks ?? {}).some(
        (it) => it.impairment === "hung" || hasBadLinks(it),
      ) ||
      this.#isDisturbed()
    );
  }
}
