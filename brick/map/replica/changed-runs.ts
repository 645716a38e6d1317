import { runOf } from "../../cluster/cluster-state.ts";
import { NumberMap } from "../../memory/number-map.ts";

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

  /** Frees the per-range list. Every range then counts as changed in the newest generation. */
  unlist(): void {
    this.#unlisted = this.#newest;
    this.#byRun = null;
  }
}
