import type { Clock, TimerHandle } from "../../platform/platform.ts";

/** A request to delay a gateway's answers for a snapshot. */
export interface HoldRequest {
  /** The new generation (volume version) that the shards start while replies are delayed. */
  readonly generation: number;
  /** The hold expires after this long, whether or not the snapshot was taken. */
  readonly holdMs: number;
}

interface Hold {
  /** Identifies the snapshot attempt: each one starts a new generation (volume version). */
  readonly generation: number;
  state: "settling" | "holding";
  readonly timer: TimerHandle;
  readonly waiting: ((isHeld: boolean) => void)[];
}

/**
 * Delays a volume's answers while its shards start a snapshot's generation, each at a slightly
 * different time. Writes continue, but no host learns that one has committed. So no host can issue
 * a dependent write that gets into the snapshot while the first write misses it.
 *
 * A hold first waits until no cross-shard write is in flight. Then it delays answers until it is
 * confirmed, or expires after `holdMs`. The snapshot is valid only if the hold lasted until the
 * confirmation.
 */
export class AnswerHold {
  readonly #clock: Pick<Clock, "after">;
  #hold: Hold | null = null;
  /** The last confirmed generation, kept so that a repeated request gets the same answer. */
  #confirmed = 0;
  #answers: (() => void)[] = [];
  /** Cross-shard writes that wait for a snapshot to finish, and the number of those in flight. */
  #crossing: (() => void)[] = [];
  #crossingCount = 0;
  #settled: (() => void) | null = null;

  constructor(clock: Pick<Clock, "after">) {
    this.#clock = clock;
  }

  get isHolding(): boolean {
    return this.#hold?.state === "holding";
  }

  /** Sends a reply now or, if a snapshot is delaying replies, once that delay ends. */
  answer(give: () => void): void {
    if (this.isHolding) this.#answers.push(give);
    else give();
  }

  /**
   * Starts a write that spans two shards. No snapshot may contain half of it, so the write waits
   * for a hold to end, and a hold waits for the write's `endCrossing`.
   */
  cross(begin: () => void): void {
    if (this.#hold !== null) {
      this.#crossing.push(() => this.cross(begin));
      return;
    }
    this.#crossingCount += 1;
    begin();
  }

  endCrossing(): void {
    this.#crossingCount -= 1;
    if (this.#crossingCount === 0) this.#settled?.();
  }

  /**
   * Starts delaying replies for a snapshot, and reports through `held` whether that took effect.
   * `settle` must call back once all earlier cross-shard writes have reached both their shards.
   */
  hold(
    { generation, holdMs }: HoldRequest,
    settle: (settled: () => void) => void,
    held: (isHeld: boolean) => void,
  ): void {
    const present = this.#hold;
    if (present !== null) {
      if (present.generation !== generation) held(false);
      else if (present.state === "holding") held(true);
      else present.waiting.push(held);
      return;
    }
    const timer = this.#clock.after(holdMs, () => this.letGo());
    const hold: Hold = { generation, state: "settling", timer, waiting: [held] };
    this.#hold = hold;
    const begin = () => {
      if (this.#hold !== hold) return;
      hold.state = "holding";
      for (const tell of hold.waiting.splice(0)) tell(true);
    };
    this.#settled = () => {
      this.#settled = null;
      settle(begin);
    };
    if (this.#crossingCount === 0) this.#settled();
  }

  /** Sends the delayed replies. Returns false if the delay had already expired. */
  confirm(generation: number): boolean {
    if (this.#hold?.generation !== generation) return this.#confirmed === generation;
    const isHeld = this.isHolding;
    if (isHeld) this.#confirmed = generation;
    this.letGo();
    return isHeld;
  }

  letGo(): void {
    const hold = this.#hold;
    if (hold === null) return;
    this.#hold = null;
    this.#settled = null;
    hold.timer.cancel();
    for (const tell of hold.waiting.splice(0)) tell(false);
    const answers = this.#answers;
    this.#answers = [];
    for (const give of answers) give();
    const crossing = this.#crossing;
    this.#crossing = [];
    for (const begin of crossing) begin();
  }
}
