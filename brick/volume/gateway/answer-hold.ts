import type { Clock, TimerHandle } from "../../host/host.ts";

/** What a gateway is asked to hold its answers for. */
export interface HoldRequest {
  /** The generation that the shards begin meanwhile. */
  readonly generation: number;
  /** The gateway lets its answers go after this, whether the snapshot was taken or not. */
  readonly holdMs: number;
}

interface Hold {
  /** The generation that the shards begin meanwhile. Each try to take a snapshot has a new one. */
  readonly generation: number;
  state: "settling" | "holding";
  readonly timer: TimerHandle;
  readonly waiting: ((isHeld: boolean) => void)[];
}

/**
 * Keeps a volume's answers back while its shards are cut for a snapshot. Writes go on meanwhile. As
 * nobody learns that a write has landed, nobody can send a later one that a shard takes before its
 * cut while the first one comes behind the cut of another shard.
 *
 * A hold first settles: it waits until no write is on its way between shards. From then on it keeps
 * the answers back, until it is asked to confirm. After `holdMs` it ends in any case.
 *
 * Only a gateway that was holding until it was asked to confirm vouches for the snapshot.
 */
export class AnswerHold {
  readonly #clock: Pick<Clock, "after">;
  #hold: Hold | null = null;
  /** The generation that was confirmed last, in case the question comes again. */
  #confirmed = 0;
  #answers: (() => void)[] = [];
  /** Writes across two shards that wait for the end of the hold, and how many are in flight. */
  #crossing: (() => void)[] = [];
  #crossingCount = 0;
  #settled: (() => void) | null = null;

  constructor(clock: Pick<Clock, "after">) {
    this.#clock = clock;
  }

  get isHolding(): boolean {
    return this.#hold?.state === "holding";
  }

  /** Gives the answer now, or once the hold is over. */
  answer(give: () => void): void {
    if (this.isHolding) this.#answers.push(give);
    else give();
  }

  /**
   * Begins a write that lands in two shards. No snapshot may have half of it, so it waits for the
   * end of a hold, and a hold waits until `endCrossing` was called for it.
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
   * Tells whether answers are held for this generation. `settle` calls back when no shard has parts
   * of an earlier write for another one.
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

  /** Whether answers have been held for the generation until now. They are given either way. */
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
