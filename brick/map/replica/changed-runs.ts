import { runOf } from "../../cluster/cluster-state.ts";
import { NumberMap } from "../../memory/number-map.ts";

/** Only after this many unchanged runs (64 GiB) is the whole list searched for the next change. */
const probedRunsMax = 1024;

/**
 * Lets a snapshot comparison skip unchanged parts of a volume. For each run (an aligned range of
 * `grainsPerShardRun` grains), it tracks the newest snapshot generation that changed the run.
 *
 * It is not persisted: after a restart, every run counts as changed in the branch's current
 * generation.
 */
export class ChangedRuns {
  #newest: number;
  /** The newest generation in which a grain range missing from `#byRun` may have changed. */
  #unlisted: number;
  #byRun: NumberMap<number> | null = null;

  constructor(generation: number) {
    this.#newest = generation;
    this.#unlisted = generation;
  }

  get newest(): number {
    return this.#newest;
  }

  /** How many ranges of grains are tracked individually. */
  get size(): number {
    return this.#byRun?.size ?? 0;
  }

  /** Records changes made in `generation`, which must never decrease. */
  note(generation: number, changes: readonly { readonly grain: number }[]): void {
    this.#newest = generation;
    const byRun = (this.#byRun ??= new NumberMap());
    for (const { grain } of changes) {
      const run = runOf(grain);
      if (byRun.get(run) !== generation) byRun.set(run, generation);
    }
  }

  /** The newest generation in which the range of grains around `grain` may have changed. */
  changedIn(grain: number): number {
    return Math.max(this.#unlisted, this.#byRun?.get(runOf(grain)) ?? 0);
  }

  /**
   * The first run after `first` that differs from it in whether it may have changed in generation
   * `since` or later. It may be an earlier run, and is infinite if there is none.
   */
  stretchEnd(first: number, since: number): number {
    let end = Number.POSITIVE_INFINITY;
    if (this.#unlisted >= since) return end;
    const hasChanged = (run: number) => (this.#byRun?.get(run) ?? 0) >= since;
    for (let run = first + 1; run < first + probedRunsMax; run += 1) {
      if (hasChanged(run) !== hasChanged(first)) return run;
    }
    if (hasChanged(first)) return first + probedRunsMax;
    for (const [run, generation] of this.#byRun ?? []) {
      if (run > first && generation >= since) end = Math.min(end, run);
    }
    return end;
  }

  /** Frees the per-range list. Every range then counts as changed in the newest generation. */
  unlist(): void {
    this.#unlisted = this.#newest;
    this.#byRun = null;
  }
}
