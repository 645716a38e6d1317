import { backoffMs } from "../../platform/pause.ts";
import { ShardWalk } from "./shard-walk.ts";

export interface CycleRules {
  /** The pause after a pass that has left work undone. It doubles with each further one. */
  readonly retryMs: number;
  readonly retryMsMax: number;
  /** For work that hosts keep renewing, so that no scan would ever find it done: one pass acts. */
  readonly skipsScans?: boolean;
}

/**
 * A shard's work does not fit into memory, and the map changes while it is done. So two passes
 * alternate: a scan only counts, and the next pass plans again and acts. Only a scan that finds
 * nothing to act on ends the cycle.
 *
 *     scan ──work──▶ act ──at once, or after a pause if some is left──▶ scan
 */
export abstract class CycleWalk extends ShardWalk {
  isActing: boolean;
  /** The pass could not do all that it had planned. */
  hasWorkLeft = false;
  readonly #rules: CycleRules;
  #retryCount = 0;

  constructor(rules: CycleRules) {
    super();
    this.#rules = rules;
    this.isActing = rules.skipsScans === true;
  }

  /** Takes over what the scan has counted. Returns whether there is something to act on. */
  protected abstract endScan(nowMs: number): boolean;

  override restart(): void {
    super.restart();
    this.isActing = this.#rules.skipsScans === true;
  }

  override begin(nowMs: number): void {
    super.begin(nowMs);
    this.hasWorkLeft = false;
  }

  override finish(nowMs: number): void {
    super.finish(nowMs);
    const { retryMs, retryMsMax, skipsScans = false } = this.#rules;
    if (!this.isActing) {
      this.isActing = this.endScan(nowMs);
      if (this.isActing) this.repeatBy(nowMs);
      else this.#retryCount = 0;
      return;
    }
    this.isActing = skipsScans;
    this.#retryCount = this.hasWorkLeft ? this.#retryCount + 1 : 0;
    if (this.hasWorkLeft) this.repeatBy(nowMs + backoffMs(this.#retryCount, retryMs, retryMsMax));
    else if (!skipsScans) this.repeatBy(nowMs);
  }
}
