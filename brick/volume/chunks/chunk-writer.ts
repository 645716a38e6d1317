import { type PutStatus, putStatus } from "../../chunk/chunk-messages.ts";
import { tellOfGarbage } from "../../chunk/mark-messages.ts";
import { brickOf, type ClusterState, isReachable } from "../../cluster/cluster-state.ts";
import { areTogether, inOtherDomains } from "../../cluster/placement/failure-domain.ts";
import { areSiblings } from "../../cluster/placement/machines.ts";
import {
  localBrickFor,
  localCopyPlacement,
  type Placement,
  reservePlacement,
  stays,
  writePlacement,
} from "../../cluster/placement/placement.ts";
import {
  canTakeWrite,
  copiesNeeded,
  isWriteUnsafe,
  missingPin,
  writingCount,
} from "../../cluster/placement/redundancy.ts";
import { paceOf } from "../../cluster/space/brick-space.ts";
import { runSlots, slotBytes } from "../../log/slot-table.ts";
import type { TimerHandle } from "../../platform/platform.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { ChunkContext } from "./chunk-context.ts";
import { type Guarded, type GuardedSource, guardChunk } from "./chunk-guard.ts";
import { LocalCopyPolicy } from "./local-copy-policy.ts";
import { type Put, PutSender, type PutsReply } from "./put-sender.ts";
import { StoreWindow } from "./store-window.ts";
import {
  type Asked,
  type ChunkToStore,
  type Copies,
  type StoreOutcome,
  Storing,
} from "./storing.ts";

export type { ChunkToStore, StoreOutcome };

/** How often requests in flight are checked for slow ones. */
const sweepEveryMs = 50;
const retryEveryMs = 200;

export interface StoreHandle {
  /** Stops storing the chunk. `done` will not be called. */
  abandon(): void;
}

/**
 * Replicates chunks in parallel to as many bricks as the volume requires: usually the local brick
 * and the first ones in the key's placement order, each in a different failure domain. Full,
 * failing and slow bricks are skipped. The exception is a volume's pinned brick, which is awaited
 * unless it is full or down: it holds a replica of the map, so the write waits for it anyway.
 *
 * Chunks started in the same event-loop turn share one message per brick, but complete separately.
 */
export class ChunkWriter {
  readonly #context: ChunkContext;
  readonly #active: Storing[] = [];
  readonly #window = new StoreWindow<Storing>();
  readonly #sender: PutSender;
  readonly #localCopyPolicy = new LocalCopyPolicy();
  /** For each brick, the oldest put that it has answered since the last sweep, and when. */
  readonly #answered = new Map<BrickNumber, { sinceMs: number; atMs: number }>();
  #sweep: TimerHandle | null = null;
  /** The cluster state at the last periodic check for slow requests. */
  #stateSeen: ClusterState | null = null;

  constructor(context: ChunkContext) {
    this.#context = context;
    this.#sender = new PutSender(context, this.#localCopyPolicy, (reply) =>
      this.#handleReply(reply),
    );
  }

  /** Whether this brick is asked to keep a copy of new chunks now. */
  get wantsLocalCopy(): boolean {
    return this.#localCopyPolicy.isWanted;
  }

  store(
    chunk: ChunkToStore,
    volume: () => Copies,
    done: (outcome: StoreOutcome) => void,
  ): StoreHandle {
    const { gcEpoch } = this.#context.state();
    const storing = new Storing(
      chunk,
      { gcEpoch, withLocalCopy: this.#localCopyPolicy.isWanted },
      volume,
      done,
    );
    storing.runKey = runKeyOf(chunk, this.#active.at(-1));
    storing.activeAt = this.#active.length;
    this.#active.push(storing);
    this.#window.enter(
      this.#context.state(),
      this.#context.platform.clock.nowMs(),
      storing,
      chunk.isRenewal || chunk.purpose === "upkeep",
    );
    this.#advance(storing);
    if (!storing.ended) this.#startSweep();
    return { abandon: () => this.#giveUp(storing) };
  }

  /** The bricks that have yet to store a chunk of these grains. Null if none is being stored. */
  awaitedBricks(branch: number, pieces: readonly { grain: number }[]): BrickNumber[] | null {
    const own = this.#active.find(
      ({ origin }) =>
        origin.branch === branch && pieces.some(({ grain }) => grain === origin.grain),
    );
    // A chunk that waits for its turn waits for the same bricks as the chunks before it.
    const isWaiting = own !== undefined && this.#window.isWaiting(own);
    const storing = isWaiting ? this.#active.find(({ asked }) => asked.length > 0) : own;
    return storing?.asked.flatMap(({ brick, state }) => (state === "refused" ? [] : brick)) ?? null;
  }

  /** Protects an existing chunk before a new reference to it is made (see `guardChunk`). */
  guard(
    source: GuardedSource,
    done: (guarded: Guarded) => void,
    missed?: () => boolean,
  ): StoreHandle {
    return guardChunk(this.#context, source, done, missed);
  }

  close(): void {
    for (const storing of this.#active) storing.ended = true;
    this.#active.length = 0;
    this.#sweep?.cancel();
    this.#sweep = null;
  }

  /** Completes the store if there are enough copies, or else sends the chunk to more bricks. */
  #advance(storing: Storing): void {
    if (storing.ended || this.#window.isWaiting(storing)) return;
    const state = this.#context.state();
    const volume = storing.volume();
    const pin = this.#missingPin(storing);
    const isEnough = (bricks: readonly BrickNumber[]) =>
      canTakeWrite(state, volume, bricks) && !this.#lacksDomain(storing, bricks);
    if (isEnough(storing.stored) && pin === null) {
      this.#end(storing);
      storing.done({ ok: true, holders: storing.stored, gcEpoch: storing.gcEpoch });
      return;
    }
    if (pin !== null && !storing.asked.some(({ brick }) => brick === pin)) {
      this.#ask(storing, pin);
    }
    const expected = this.#expected(storing);
    // Do not start if too few bricks have space: the partial copies would only be garbage.
    const isHopeless =
      storing.asked.length === 0 && !canTakeWrite(state, volume, this.#placementOf(storing).bricks);
    while (!isEnough(expected) && !isHopeless) {
      const next = this.#nextBrick(storing, expected);
      if (next === null) break;
      this.#ask(storing, next);
      expected.push(next);
    }
    if (!isEnough(expected)) this.#exhausted(storing, copiesNeeded(state, volume));
    else if (pin !== null && storing.isLate()) this.#askAgainSoon(storing);
  }

  /** The bricks that have the chunk or are expected to. Those replaced by a hedge do not count. */
  #expected({ stored, asked }: Storing): BrickNumber[] {
    const { bricks } = this.#context.state();
    const expected = [...stored];
    for (const { brick, state } of asked) {
      if (state === "waiting" && isReachable(bricks[String(brick)])) expected.push(brick);
    }
    return expected;
  }

  /**
   * Whether these bricks leave out a failure domain that could take a copy. The write waits for a
   * slow domain. It does without one that is down or full, as far as `canTakeWrite` allows.
   */
  #lacksDomain(storing: Storing, holders: readonly BrickNumber[]): boolean {
    const state = this.#context.state();
    const { copies } = storing.volume();
    if (!areTogether(state, holders, copies)) return false;
    const open = this.#placementOf(storing).without(refusersOf(storing));
    return inOtherDomains(state, holders, copies, open).length > 0;
  }

  /** The volume's pinned brick if it still has to store the chunk, or else null. */
  #missingPin(storing: Storing): BrickNumber | null {
    const pin = missingPin(this.#context.state(), storing.volume(), storing.stored);
    if (pin === null) return null;
    const hasRefused = storing.asked.some(({ brick, state }) => {
      return brick === pin && state === "refused";
    });
    return hasRefused ? null : pin;
  }

  #askAgainSoon(storing: Storing): void {
    storing.retryAtMs ||= this.#context.platform.clock.nowMs() + retryEveryMs;
  }

  /** Whether the brick is short of space and may throttle puts, which is no sign of ill health. */
  #mayHoldBack(brick: BrickNumber): boolean {
    return paceOf(brickOf(this.#context.state(), brick)) !== "free";
  }

  #placementOf({ purpose, withLocalCopy, volume, key, runKey }: Storing): Placement {
    const state = this.#context.state();
    const wanted = volume();
    if (purpose !== "new") return reservePlacement(state, wanted);
    if (!withLocalCopy) return writePlacement(state, wanted);
    const local = localBrickFor(state, wanted, this.#context.self, runKey ?? key);
    return localCopyPlacement(state, wanted, local);
  }

  /** The bricks that may take the chunk, the best first. */
  #orderOf(storing: Storing): readonly BrickNumber[] {
    const order = this.#placementOf(storing).orderNear(storing.runKey ?? storing.key);
    const preferred = storing.preferred?.filter((brick) => order.includes(brick));
    if (preferred !== undefined) return [...new Set([...preferred, ...order])];
    return this.#sender.backlogs.relieve(this.#context.state(), order, storing.volume().copies);
  }

  /** The next brick to send the chunk to, besides those that are `expected` to store it. */
  #nextBrick(storing: Storing, expected: readonly BrickNumber[]): BrickNumber | null {
    const { health, platform } = this.#context;
    const nowMs = platform.clock.nowMs();
    const state = this.#context.state();
    const { copies } = storing.volume();
    let slow: BrickNumber | null = null;
    let order = this.#orderOf(storing);
    if (this.#lacksDomain(storing, expected)) {
      const open = order.filter((brick) => !refusersOf(storing).includes(brick));
      order = inOtherDomains(state, expected, copies, open);
    } else if (isWriteUnsafe(state, expected, copies) && expected.some((it) => stays(state, it))) {
      // If the other domains have refused, ask nobody: more copies here would only be garbage.
      order = order.filter((brick) => !isWriteUnsafe(state, [...expected, brick], copies));
    }
    for (const brick of order) {
      if (storing.stored.includes(brick)) continue;
      if (storing.asked.some((asked) => asked.brick === brick)) continue;
      const { isBypassed } = brickOf(state, brick)!;
      if (!isBypassed && !health.isSlow(brick, nowMs)) return brick;
      slow ??= brick;
    }
    return slow;
  }

  /** Handles running out of bricks: retries if some may recover, or else fails with `no_space`. */
  #exhausted(storing: Storing, needed: number): void {
    if (storing.isInFlight) return;
    if (storing.isLate()) {
      this.#askAgainSoon(storing);
      return;
    }
    if (writingCount(this.#context.state()) < needed) {
      storing.forget("refused");
      this.#askAgainSoon(storing);
      return;
    }
    // New data get a second try as an overwrite, which finds the copies that were made.
    if (storing.purpose === "new") this.#end(storing);
    else this.#giveUp(storing);
    storing.done({ ok: false, fault: "no_space" });
  }

  #ask(storing: Storing, brick: BrickNumber): void {
    const sinceMs = this.#context.platform.clock.nowMs();
    const asked: Asked = {
      brick,
      sinceMs,
      movedMs: sinceMs,
      state: "waiting",
      alone: false,
      via: [],
      isResent: false,
    };
    storing.asked.push(asked);
    this.#sender.queue({ storing, asked });
  }

  #handleReply(reply: PutsReply): void {
    const { brick, puts, sinceMs, inTime, isPassedOn, statuses } = reply;
    const { health, platform } = this.#context;
    const nowMs = platform.clock.nowMs();
    if (!inTime && !isPassedOn) health.timedOut(brick, nowMs);
    if (inTime && !this.#mayHoldBack(brick)) health.answered(brick, nowMs - sinceMs);
    const askedMs = puts[0]!.asked.sinceMs;
    if (inTime && askedMs <= (this.#answered.get(brick)?.sinceMs ?? askedMs)) {
      this.#answered.set(brick, { sinceMs: askedMs, atMs: nowMs });
    }
    const fit = statuses?.length === puts.length ? statuses : null;
    let garbageBytes = 0;
    for (const [at, put] of puts.entries()) {
      const { storing } = put;
      const status = fit?.[at] ?? null;
      // A chunk that was resent gets two answers, and the first may have made its brick a holder.
      if (storing.stored.includes(brick)) continue;
      if (!storing.ended) this.#handleStatus(put, status, reply);
      else if (status === putStatus.stored) garbageBytes += storing.lengthBytes;
    }
    // The map will not list these copies, so no release would ever reach them.
    if (garbageBytes > 0) tellOfGarbage(this.#context.calls, brick, garbageBytes);
    this.#beginWaiting();
  }

  #beginWaiting(): void {
    const state = this.#context.state();
    for (const storing of this.#window.admit(state, this.#context.platform.clock.nowMs())) {
      storing.withLocalCopy = this.#localCopyPolicy.isWanted;
      storing.gcEpoch = state.gcEpoch;
      this.#advance(storing);
    }
  }

  #handleStatus(put: Put, status: PutStatus | null, { inTime, isPassedOn }: PutsReply): void {
    const { storing, asked } = put;
    if (status === putStatus.stored || status === putStatus.deduplicated) {
      this.#noteStored(put, status === putStatus.deduplicated && !asked.isResent);
    } else if (isPassedOn && asked.isResent) return;
    else if (isPassedOn && !inTime) this.#resendDirectly(put);
    else if (status === putStatus.bad && !asked.alone) {
      asked.alone = true;
      asked.via = [];
      this.#sender.queue(put);
    } else asked.state = !inTime || status === putStatus.busy ? "late" : "refused";
    this.#advance(storing);
  }

  #noteStored({ storing, asked: { brick } }: Put, isDuplicate: boolean): void {
    storing.asked = storing.asked.filter((asked) => asked.brick !== brick);
    storing.stored.push(brick);
    const isLocal = areSiblings(this.#context.state(), this.#context.self, brick);
    if (!isLocal) this.#localCopyPolicy.recordRemoteCopy(isDuplicate);
    if (!isDuplicate) storing.written.push(brick);
  }

  #resendDirectly(put: Put): void {
    const { brick, via } = put.asked;
    this.#context.platform.trace("chunk.resent", { brick, via });
    this.#sender.resendDirectly(put);
  }

  #giveUp(storing: Storing): void {
    if (storing.ended) return;
    this.#end(storing);
    const { calls } = this.#context;
    for (const brick of storing.written) tellOfGarbage(calls, brick, storing.lengthBytes);
  }

  #end(storing: Storing): void {
    if (storing.ended) return;
    storing.ended = true;
    this.#window.leave(storing);
    const last = this.#active.pop()!;
    if (last === storing) return;
    this.#active[storing.activeAt] = last;
    last.activeAt = storing.activeAt;
  }

  #startSweep(): void {
    this.#sweep ??= this.#context.platform.clock.after(sweepEveryMs, () => {
      this.#sweep = null;
      this.#checkDeadlines();
      this.#beginWaiting();
      if (this.#active.length > 0) this.#startSweep();
    });
  }

  /**
   * A brick that is merely busy answers the puts before this one, and a hedge would only add to the
   * load. Answers to later puts do not count: this one is lost then, or stuck.
   */
  #noteProgress(asked: Asked): void {
    for (const brick of [asked.brick, ...asked.via]) {
      const answered = this.#answered.get(brick);
      if (answered === undefined || answered.sinceMs > asked.sinceMs) continue;
      asked.movedMs = Math.max(asked.movedMs, answered.atMs);
    }
  }

  #isOverdue({ brick, movedMs, via }: Asked, nowMs: number): boolean {
    if (brickOf(this.#context.state(), brick)?.isBypassed) return true;
    // Do not hedge a throttled put: an extra copy would take space just when it is scarce. One that
    // is passed on may be lost, and sending it directly makes no extra copy.
    if (this.#mayHoldBack(brick) && via.length === 0) return false;
    return nowMs - movedMs >= this.#context.health.writeHedgeAfterMs(brick);
  }

  #replacementOf(storing: Storing, brick: BrickNumber): BrickNumber | null {
    const others = this.#expected(storing).filter((other) => other !== brick);
    return this.#nextBrick(storing, others);
  }

  /** Whether a chunk that is to be passed on is overdue, or a brick before its own one is. */
  #isStuckOnTheWay({ storing, asked }: Put, nowMs: number): boolean {
    if (asked.state !== "waiting" || asked.via.length === 0) return false;
    const { bricks } = this.#context.state();
    const isStuck = (other: Asked) =>
      asked.via.includes(other.brick) &&
      other.state !== "refused" &&
      (!isReachable(bricks[other.brick]) || this.#isOverdue(other, nowMs));
    return this.#isOverdue(asked, nowMs) || storing.asked.some(isStuck);
  }

  #checkDeadlines(): void {
    const nowMs = this.#context.platform.clock.nowMs();
    const state = this.#context.state();
    // Recheck all stores after a state change: the copies needed or the live bricks may differ.
    const stateIsNew = state !== this.#stateSeen;
    this.#stateSeen = state;
    for (const storing of [...this.#active]) {
      let mustAdvance = stateIsNew;
      for (const asked of storing.asked) this.#noteProgress(asked);
      for (const asked of storing.asked) {
        if (this.#isStuckOnTheWay({ storing, asked }, nowMs))
          this.#resendDirectly({ storing, asked });
      }
      for (const asked of storing.asked) {
        if (asked.state !== "waiting") continue;
        if (!this.#isOverdue(asked, nowMs)) continue;
        // No other brick can take the place of a pinned brick.
        if (asked.brick === this.#missingPin(storing)) continue;
        // Without another brick to ask, keep waiting for this one.
        if (this.#replacementOf(storing, asked.brick) === null) break;
        asked.state = "hedged";
        // Further chunks for a silent brick would fill the window that all volumes share.
        this.#context.health.timedOut(asked.brick, nowMs);
        this.#context.stats.writeHedges += 1;
        this.#context.platform.trace("chunk.hedged", { brick: asked.brick });
        mustAdvance = true;
      }
      if (storing.retryAtMs > 0 && storing.retryAtMs <= nowMs) {
        storing.retryAtMs = 0;
        storing.forget("late");
        mustAdvance = true;
      }
      if (mustAdvance) this.#advance(storing);
    }
    this.#answered.clear();
  }
}

/** The chunks of an aligned MiB follow its first one, so that one disk read gets them all. */
function runKeyOf({ key, origin, lengthBytes }: ChunkToStore, before?: Storing): Buffer | null {
  if (lengthBytes < slotBytes) return null;
  if (origin.grain % runSlots === 0) return key;
  return before?.origin.grain === origin.grain - 1 ? before.runKey : null;
}

function refusersOf({ asked }: Storing): BrickNumber[] {
  return asked.flatMap(({ brick, state }) => (state === "refused" ? brick : []));
}
