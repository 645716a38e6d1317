import { shardsOfFamily } from "../../cluster/cluster-state.ts";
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

  /** Starts delaying answers. Resolves false if another hold is active or this one expires. */
  hold(request: HoldRequest): Promise<boolean> {
    return new Promise((resolve) => {
      const settle = (settled: () => void) => this.#crossShardWrites.whenAllClear(settled);
      this.#attached.hold.hold(request, settle, resolve);
    });
  }

  /** Makes every shard of the volume start the generation. Never resolves after the hold ends. */
  cutShards(generation: number): Promise<void> {
    const { record, hold } = this.#attached;
    const shards = shardsOfFamily(this.#attached.state(), record.family);
    const isWanted = () => hold.isHolding;
    const cut = (shard: number) =>
      new Promise<void>((resolve) => {
        this.#attached.linkTo(shard).cut(generation, isWanted, resolve);
      });
    return Promise.all(shards.map(cut)).then(() => {});
  }

  /** Ends the hold. True if it lasted until now and this gateway still has its lease. */
  confirm(generation: number): boolean {
    const isLeased = this.#attached.leaseValid();
    return this.#attached.hold.confirm(generation) && isLeased;
  }
}
