import { ShardWalk } from "../walk/shard-walk.ts";
import type { DefragOptions } from "./defrag-options.ts";

/** Decides when to walk a shard for grains to defragment: a while after it was written. */
export class DefragWalk extends ShardWalk {
  readonly #options: DefragOptions;
  #changedMs: number;
  /** No pass begins before this time. */
  #earliestMs: number;

  constructor(nowMs: number, options: DefragOptions) {
    super();
    this.#options = options;
    this.#changedMs = nowMs;
    this.#earliestMs = nowMs + options.idleMs;
  }

  /** Records a host write to the shard. */
  noteChange(nowMs: number): void {
    this.#changedMs = nowMs;
    this.repeatBy(nowMs + this.#options.idleMs);
  }

  isIdle(nowMs: number): boolean {
    return nowMs - this.#changedMs >= this.#options.idleMs;
  }

  override isDue(nowMs: number): boolean {
    return this.isRunning || (super.isDue(nowMs) && nowMs >= this.#earliestMs);
  }

  override begin(nowMs: number): void {
    super.begin(nowMs);
    this.#earliestMs = nowMs + this.#options.walkEveryMs;
  }
}
