import { replicasOf, type ShardView } from "../../cluster/cluster-state.ts";
import { encodeMapRound, mapRoundMessage } from "../../map/messages/round-messages.ts";
import type { Clock, TimerHandle } from "../../platform/platform.ts";
import type { Calls } from "../../rpc/calls.ts";
import { type BrickNumber, KiB } from "../../sizes.ts";
import { RoundsPause } from "./rounds-pause.ts";

/** With more than this in flight, links or processors are the limit, and must not idle. */
const commandsMax = 32;
const commandBytesMax = 192 * KiB;
/** The bound of `#foreignLead`. From half of it on, this brick's log counts as shared. */
const foreignLeadMax = 64;
/** A round waits so many flush times for the hosts that the round before it has answered. */
const gatherFlushes = 1;

export interface RoundsDeps {
  readonly clock: Clock;
  readonly calls: Pick<Calls, "tell">;
  readonly self: BrickNumber;
  readonly stats: { writeRounds: number };
  /** The time of a flush of this brick's log if flushes are slow, or else 0. */
  slowFlushMs(): number;
}

/** The small writes that the logs should flush together. */
export class Round {
  unansweredCount = 0;
  /** The bricks whose logs get them. */
  readonly bricks = new Set<BrickNumber>();
}

/**
 * A write needs a flush of each replica's log. Under load the logs flush out of step, and a write
 * waits for two or more. So where flushes are slow, the small writes of a brick's volumes go in
 * rounds. The gateway sends each write at once, but the logs put off their flush until it ends the
 * round (brick/log/expected-rounds.ts). It does so when the round before has been answered, and
 * the hosts have sent their next writes.
 *
 * Nothing is held here. If a write is stuck, no round ends, and the logs soon stop waiting for one.
 */
export class WriteRounds {
  readonly #deps: RoundsDeps;
  readonly #pause = new RoundsPause();
  #open = new Round();
  #ended = new Round();
  #endedMs = 0;
  /** True while the logs of `#ended` wait for the end of `#open`. */
  #isAnnounced = false;
  /** The write commands that have not settled, whatever they wait for. */
  #commandCount = 0;
  #commandBytes = 0;
  /** The most commands since the last round ended. Hosts tend to keep that many in flight. */
  #depth = 0;
  /** When the last write of `#ended` was answered, and how many commands have arrived since. */
  #answeredMs = 0;
  #arrivedCount = 0;
  /** Rises while other gateways write at least half as much to this brick's log as this one. */
  #foreignLead = 0;
  #isCheckDue = false;
  #timer: TimerHandle | null = null;

  constructor(deps: RoundsDeps) {
    this.#deps = deps;
  }

  get areFlushesSlow(): boolean {
    return this.#deps.slowFlushMs() > 0;
  }

  /**
   * Call when a write command arrives (1) or settles (-1). One that waits for an overlapping write
   * counts too: its host is back, so no round should wait for it.
   */
  countCommand(sign: 1 | -1, lengthBytes: number): void {
    this.#commandCount += sign;
    this.#commandBytes += sign * lengthBytes;
    if (sign < 0) return;
    this.#arrivedCount += 1;
    this.#depth = Math.max(this.#depth, this.#commandCount);
    if (this.#isAnnounced) this.#checkSoon();
  }

  /** Call when a small write is sent to this shard. Returns null if it is in no round. */
  join(shard: ShardView): Round | null {
    if (shard.primary !== this.#deps.self || !this.areFlushesSlow) return null;
    const round = this.#open;
    if (round.unansweredCount === 0) round.bricks.clear();
    round.unansweredCount += 1;
    this.#foreignLead = Math.max(0, this.#foreignLead - 1);
    for (const brick of replicasOf(shard)) round.bricks.add(brick);
    if (this.#commandCount > 1) this.#checkSoon();
    return round;
  }

  /**
   * Call when this brick commits a write as a backup replica. With a busy gateway on each machine,
   * rounds would make all of them idle at once. That lost 29 %.
   */
  noteForeignWrite(): void {
    this.#foreignLead = Math.min(foreignLeadMax, this.#foreignLead + 2);
  }

  /** Call when a write of the round has settled. */
  leave(round: Round): void {
    round.unansweredCount -= 1;
    if (round !== this.#ended || round.unansweredCount > 0) return;
    this.#answeredMs = this.#deps.clock.nowMs();
    this.#arrivedCount = 0;
    this.#checkSoon();
  }

  /** Waits for the writes that arrive in the same turn, or that an answer has unblocked. */
  #checkSoon(): void {
    if (this.#isCheckDue || this.#ended.unansweredCount > 0) return;
    this.#isCheckDue = true;
    queueMicrotask(() => {
      this.#isCheckDue = false;
      this.#check();
    });
  }

  #check(): void {
    const { clock } = this.#deps;
    const nowMs = clock.nowMs();
    const flushMs = this.#deps.slowFlushMs();
    const isLarge = this.#commandCount > commandsMax || this.#commandBytes > commandBytesMax;
    if (isLarge || this.#foreignLead >= foreignLeadMax / 2) this.#pause.noteLarge(nowMs, flushMs);
    const isWanted = flushMs > 0 && nowMs >= this.#pause.untilMs;
    if (!this.#isAnnounced) {
      if (isWanted && this.#open.unansweredCount > 1) this.#endRound(true);
      return;
    }
    const isComplete = this.#commandCount >= this.#depth;
    const waitMs = this.#answeredMs + gatherFlushes * flushMs - nowMs;
    if (isWanted && !isComplete && waitMs > 0) {
      this.#timer ??= clock.after(Math.ceil(waitMs), () => {
        this.#timer = null;
        this.#check();
      });
      return;
    }
    // Hosts that write in bursts, or at a fixed rate, do not come back. Rounds only delay those.
    if (!isComplete && this.#arrivedCount <= 1) this.#pause.noteInVain(nowMs, flushMs);
    else this.#pause.noteRound(nowMs - this.#endedMs, nowMs, flushMs);
    const hasWrites = this.#open.unansweredCount > 0 && this.#commandCount > 1;
    this.#endRound(flushMs > 0 && nowMs >= this.#pause.untilMs && hasWrites);
  }

  #endRound(hasNext: boolean): void {
    const round = this.#open;
    const next = hasNext ? [...round.bricks] : [];
    const waiting = this.#isAnnounced ? [...this.#ended.bricks] : [];
    const leaving = waiting.filter((brick) => !next.includes(brick));
    this.#tell(leaving, true);
    this.#tell(next, false);
    this.#timer?.cancel();
    this.#timer = null;
    this.#isAnnounced = hasNext;
    if (!hasNext) return;
    this.#deps.stats.writeRounds += 1;
    this.#depth = this.#commandCount;
    this.#ended = round;
    this.#endedMs = this.#deps.clock.nowMs();
    this.#open = new Round();
  }

  #tell(bricks: readonly BrickNumber[], isLast: boolean): void {
    const { calls, self } = this.#deps;
    if (bricks.length === 0) return;
    calls.tell(self, mapRoundMessage, encodeMapRound({ isLast, bricks }));
  }
}
