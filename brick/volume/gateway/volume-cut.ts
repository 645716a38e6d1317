import type { HoldRequest } from "./answer-hold.ts";
import type { AttachedVolume } from "./attached-volume.ts";
import type { CrossShardWrites } from "./cross-shard-writes.ts";

/**
 * The gateway's part in a snapshot, in three steps. All volumes of a snapshot finish a step before
 * any of them begins the next one (attach/snapshot-taker.ts).
 */
export class VolumeCut {
  readonly #attached: AttachedVolume;
  readonly #crossShardWrites: CrossShardWrites;

  constructor(attached: AttachedVolume, crossShardWrites: CrossShardWrites) {
    this.#attached = attached;
    this.#crossShardWrites = crossShardWrites;
  }

  /** Starts delaying replies to hosts. False if another snapshot is doing so, or on expiry. */
  hold(request: HoldRequest): Promise<boolean> {
    return new Promise((resolve) => {
      const settle = (settled: () => void) => this.#crossShardWrites.whenAllClear(settled);
      this.#attached.hold.hold(request, settle, resolve);
    });
  }

  /** Makes every shard start the snapshot's generation. Never resolves if the attempt expires. */
  cutShards(generation: number): Promise<void> {
    const { record, hold } = this.#attached;
    const { shards } = record;
    const isWanted = () => hold.isHolding;
    const cut = (shard: number) =>
      new Promise<void>((resolve) => {
        this.#attached.linkTo(shard).cut(generation, isWanted, resolve);
      });
    return Promise.all(shards.map(cut)).then(() => {});
  }

  /** Stops delaying replies. True if the delay had not expired and the lease is still valid. */
  confirm(generation: number): boolean {
    const isLeased = this.#attached.leaseValid();
    return this.#attached.hold.confirm(generation) && isLeased;
  }
}
