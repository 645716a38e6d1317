import { grainsPerShardRun, runOf } from "../../cluster/cluster-state.ts";
import type { GrainKey } from "../table/map-table-keys.ts";

/** The memory of one run's bitmap, with its entry in the table. */
export const bitmapBytes = grainsPerShardRun / 8 + 256;

/** The memory that the bitmaps of all of a brick's replicas may still take. */
export interface BitmapBudget {
  leftBytes: number;
}

export type BranchGrain = Pick<GrainKey, "branch" | "grain">;

/**
 * A brick that has rebooted needs only the map records that changed meanwhile, but a scan for them
 * would read the whole shard. So while a brick is awaited, each replica keeps one bit for each
 * changed grain, like DRBD's quick-sync bitmap. It is kept in memory only. After a restart, or if
 * the budget runs out, catching up scans the shard.
 *
 * Invariant: the bit is set for every record of the base table whose op is above `#sinceOp`.
 */
export class ChangeBitmap {
  readonly #budget: BitmapBudget;
  /** The bitmaps by branch and run. */
  #bitmaps = new Map<number, Map<number, Uint8Array>>();
  #usedBytes = 0;
  /** Infinite while no bits are kept. */
  #sinceOp = Number.POSITIVE_INFINITY;
  /** No record has a higher op. It can exceed the commit op on a replica that has caught up. */
  #newestOp = 0;
  #hasSeenView = false;

  constructor(budget: BitmapBudget) {
    this.#budget = budget;
  }

  /** Begins or ends the tracking. `lastOp` is that of the replica's log. */
  noteView(isReturnAwaited: boolean, lastOp: number): void {
    // The records of the last checkpoint were never noted.
    if (!this.#hasSeenView) this.#newestOp = Math.max(this.#newestOp, lastOp);
    this.#hasSeenView = true;
    if (isReturnAwaited) this.#sinceOp = Math.min(this.#sinceOp, this.#newestOp);
    else this.#forget();
  }

  /** Call for every record that is put into the base table. */
  note({ branch, grain }: BranchGrain, op: number): void {
    if (op > this.#newestOp) this.#newestOp = op;
    if (op <= this.#sinceOp) return;
    const bitmap = this.#bitmaps.get(branch)?.get(runOf(grain)) ?? this.#add(branch, runOf(grain));
    const bit = grain % grainsPerShardRun;
    if (bitmap !== null) bitmap[bit >> 3]! |= 1 << (bit & 7);
  }

  /** Includes every grain that has a record with an op above `op` now. Null if that is unknown. */
  since(op: number): Iterable<BranchGrain> | null {
    return op >= this.#sinceOp ? grainsIn(this.#bitmaps) : null;
  }

  #add(branch: number, run: number): Uint8Array | null {
    if (this.#budget.leftBytes < bitmapBytes) {
      this.#forget();
      return null;
    }
    this.#budget.leftBytes -= bitmapBytes;
    this.#usedBytes += bitmapBytes;
    const bitmap = new Uint8Array(grainsPerShardRun / 8);
    this.#bitmaps.set(branch, (this.#bitmaps.get(branch) ?? new Map()).set(run, bitmap));
    return bitmap;
  }

  #forget(): void {
    this.#sinceOp = Number.POSITIVE_INFINITY;
    if (this.#usedBytes === 0) return;
    this.#budget.leftBytes += this.#usedBytes;
    this.#usedBytes = 0;
    // A transfer may still be reading the old table.
    this.#bitmaps = new Map();
  }
}

function* grainsIn(bitmaps: Map<number, Map<number, Uint8Array>>): Generator<BranchGrain> {
  for (const [branch, runs] of [...bitmaps]) {
    // Sorted, so that the table is read in the order of its keys.
    for (const run of Float64Array.from(runs.keys()).sort()) {
      const bitmap = runs.get(run)!;
      for (let bit = 0; bit < grainsPerShardRun; bit += 1) {
        const isSet = (bitmap[bit >> 3]! & (1 << (bit & 7))) !== 0;
        if (isSet) yield { branch, grain: run * grainsPerShardRun + bit };
      }
    }
  }
}
