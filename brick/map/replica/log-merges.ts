import { isDeepStrictEqual } from "node:util";

interface LogMerge {
  readonly view: number;
  readonly plan: object;
  readonly made: Promise<boolean>;
  isInFlight: boolean;
}

/**
 * Tracks this brick's log merges for views that have not begun yet. If the control plane retries a
 * merge request, it gets the result of the first attempt and the merge does not run twice.
 */
export class LogMerges {
  readonly #byShard = new Map<number, LogMerge>();

  /** Resolves to whether the merge succeeded. Fails at once if a different merge is in flight. */
  merge(shard: number, view: number, plan: object, make: () => Promise<boolean>): Promise<boolean> {
    const known = this.#byShard.get(shard);
    if (known?.view === view && isDeepStrictEqual(known.plan, plan)) return known.made;
    if (known?.isInFlight === true) return Promise.resolve(false);
    const made = make();
    const logMerge = { view, plan, made, isInFlight: true };
    this.#byShard.set(shard, logMerge);
    const ended = (isMade: boolean) => {
      logMerge.isInFlight = false;
      if (!isMade && this.#byShard.get(shard) === logMerge) this.#byShard.delete(shard);
    };
    made.then(ended, () => ended(false));
    return made;
  }

  /** Forgets the merge for this view, or for an older one. */
  noteViewBegun(shard: number, view: number): void {
    const known = this.#byShard.get(shard);
    if (known !== undefined && !known.isInFlight && known.view <= view) this.#byShard.delete(shard);
  }
}
