import type { GrainKey } from "../../map/table/map-table-keys.ts";
import type { DefragOptions } from "./defrag-options.ts";

/**
 * Decides when to walk a shard for grains to defragment: after it was written and then became idle.
 * An interrupted walk resumes where it stopped.
 */
export class ShardWalk {
  /** The view in which this brick is the shard's primary. A view change starts a new scan. */
  readonly view: number;
  readonly #options: DefragOptions;
  #changedMs: number;
  /** A gateway has changed the shard since the last walk began. */
  #isChanged = true;
  #begunMs = Number.NEGATIVE_INFINITY;
  #isInFlight = false;
  #hasFailed = false;
  /** The last map key that was processed. The scan resumes after it. */
  after: GrainKey | null = null;

  constructor(view: number, nowMs: number, options: DefragOptions) {
    this.view = view;
    this.#changedMs = nowMs;
    this.#options = options;
  }

  /** Records a host write to the shard, which restarts the wait for idle time. */
  noteChange(nowMs: number): void {
    this.#changedMs = nowMs;
    this.#isChanged = true;
  }

  isIdle(nowMs: number): boolean {
    return nowMs - this.#changedMs >= this.#options.idleMs;
  }

  isDue(nowMs: number): boolean {
    if (!this.isIdle(nowMs)) return false;
    const isNext = this.#isChanged && nowMs - this.#begunMs >= this.#options.walkEveryMs;
    return this.#isInFlight || isNext;
  }

  /** Starts a scan unless one is running. Call it before processing each page of map records. */
  begin(nowMs: number): void {
    if (this.#isInFlight) return;
    this.#isInFlight = true;
    this.#begunMs = nowMs;
    this.#isChanged = false;
  }

  /** A grain could not be rewritten. The next walk tries it again. */
  noteFailure(): void {
    this.#hasFailed = true;
  }

  finish(): void {
    this.#isInFlight = false;
    this.#isChanged ||= this.#hasFailed;
    this.#hasFailed = false;
    this.after = null;
  }
}
