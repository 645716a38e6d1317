import { runOf } from "../../cluster/cluster-state.ts";
import { NumberMap } from "../../memory/number-map.ts";

/**
 * Tracks the newest generation in which a branch, and each run of its grains (`grainsPerShardRun`),
 * was changed. A snapshot comparison uses it to skip unchanged runs.
 *
 * It is not persisted: after a restart, every run counts as changed in the branch's current
 * generation.
 */
export class ChangedRuns {
  #newest: number;
  /** Runs that are not listed may have changed up to this generation. */
  #unlisted: number;
  #byRun: NumberMap<number> | null = null;

  constructor(generation: number) {
    this.#newest = generation;
    this.#unlisted = generation;
  }

  get newest(): number {
    return this.#newest;
  }

  /** The number of runs that are listed. */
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

  /** The newest generation in which the run of this grain may have changed. */
  changedIn(grain: number): number {
    return Math.max(this.#unlisted, this.#byRun?.get(runOf(grain)) ?? 0);
  }

  /** Frees the per-run list. Every run then counts as changed in the newest generation. */
  unlist(): void {
    this.#unlisted = this.#newest;
    this.#byRun = null;
  }
}
