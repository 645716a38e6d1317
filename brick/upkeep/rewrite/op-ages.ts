/** The age of a record is known to this fraction of the time after which it is cold. */
export const ageShare = 1 / 16;

/**
 * Tells which of a shard's records are cold, by their ops. Only the primary's memory knows the age
 * of an op, so everything is warm after a failover.
 */
export class OpAges {
  readonly #coldAfterMs: number;
  /** Ascending: each op had committed by that time. */
  readonly #ages: { op: number; readonly byMs: number }[];
  #coldOp = 0;

  constructor(nowMs: number, op: number, coldAfterMs: number) {
    this.#coldAfterMs = coldAfterMs;
    this.#ages = [{ op, byMs: nowMs }];
  }

  /** Records whose op is at most this are cold. */
  coldOpAt(nowMs: number): number {
    while (this.#ages.length > 0 && this.#ages[0]!.byMs + this.#coldAfterMs <= nowMs) {
      this.#coldOp = this.#ages.shift()!.op;
    }
    return this.#coldOp;
  }

  noteCommit(nowMs: number, op: number): void {
    const last = this.#ages.at(-1);
    if (last !== undefined && nowMs <= last.byMs) last.op = op;
    else this.#ages.push({ op, byMs: nowMs + ageShare * this.#coldAfterMs });
    this.coldOpAt(nowMs);
  }
}
