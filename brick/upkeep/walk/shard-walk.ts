import { type GrainKey, uint32Max, uint48Max } from "../../map/table/map-table-keys.ts";

/**
 * Where one job stands in one shard: the cursor of its pass, and when the next pass is due. A job
 * extends this class with what it counts. A pass is due at first and after each change of the goal;
 * any other must be asked for with `repeatBy`.
 */
export class ShardWalk {
  /** A fingerprint of what the walk depends on. */
  goal = "";
  /** The pass continues after this key, and ends with `last`. Null means the edge of the shard. */
  after: GrainKey | null = null;
  last: GrainKey | null = null;
  isRunning = false;
  /** The passes that have begun. */
  passCount = 0;
  /** The page before the cursor, if its work may still be going on (`Page.overlap`). */
  tail: { readonly after: GrainKey | null; readonly isDone: Promise<boolean> } | null = null;
  /** Whether the job has noted an error in this pass. */
  hasError = false;
  /** The job takes the due shard with the lowest rank first. */
  rank = 0;
  #dueMs = Number.NEGATIVE_INFINITY;

  /** Abandons the pass if the goal has changed. */
  setGoal(goal: string): void {
    if (this.goal === goal) return;
    this.goal = goal;
    this.restart();
  }

  restart(): void {
    this.after = null;
    this.isRunning = false;
    this.#dueMs = Number.NEGATIVE_INFINITY;
  }

  /** Makes the next pass read the records of one branch of the map, and no others. */
  confineTo(branch: number): void {
    const lastOf = (own: number) => ({ branch: own, grain: uint48Max, generation: uint32Max });
    [this.after, this.last] = [branch === 0 ? null : lastOf(branch - 1), lastOf(branch)];
  }

  /** Asks for another pass, no later than this. It follows a pass that is running. */
  repeatBy(atMs: number): void {
    this.#dueMs = Math.min(this.#dueMs, atMs);
  }

  isDue(nowMs: number): boolean {
    return this.isRunning || this.#dueMs <= nowMs;
  }

  /** Whether a pass has ended for this goal, and no other has been asked for. */
  get isOver(): boolean {
    return !this.isRunning && this.#dueMs === Number.POSITIVE_INFINITY;
  }

  /** Called before the first record of a pass is read. */
  begin(_nowMs: number): void {
    this.isRunning = true;
    this.passCount += 1;
    this.tail = null;
    this.hasError = false;
    this.#dueMs = Number.POSITIVE_INFINITY;
  }

  /** Called when the job has handled the last record of a pass. */
  finish(_nowMs: number): void {
    this.after = null;
    this.isRunning = false;
  }
}
