import type { BrickNumber } from "../../sizes.ts";
import { type BrickRecord, type ClusterState, isReachable } from "../cluster-state.ts";
import { garbageOf, hasReported, paceOf, slackBytesOf } from "../space/brick-space.ts";
import { secondDomainBytes, writableBytes } from "./fill-weights.ts";
import { leavingForSpace } from "./full-bricks.ts";
import { isLasting } from "./placement.ts";

/**
 * *Debt* is what compaction has yet to copy or free. The longer it waits, the more writes one
 * rewrite pays for. But debt takes the space in which the log works, and slows reads. So it may
 * grow to half of the spare space, and to an eighth of the capacity (docs/internals/space.md).
 */

const capacityShareMax = 1 / 8;

/** The cluster's debt as of one cluster state. Sizes are in bytes, over all copies. */
export class ClusterDebt {
  /** Whether some brick is short of space, so that hosts wait for compaction or soon will. */
  readonly isShort: boolean;
  /** Whether a brick that takes writes makes them wait. */
  readonly areWritesThrottled: boolean;
  readonly #self: BrickNumber;
  readonly #bricks: readonly BrickRecord[];
  /**
   * Small writes lie on their shard's replicas: for each brick, its share of each primary's debt.
   */
  readonly #shares = new Map<BrickNumber, Map<BrickRecord, number>>();
  readonly #budgetBytes: number;
  readonly #keptDebtShare: number;

  constructor(state: ClusterState, self: BrickNumber) {
    this.#self = self;
    this.#bricks = Object.values(state.bricks).filter((it) => isReachable(it) && hasReported(it));
    this.isShort = this.#bricks.some((brick) => paceOf(brick) !== "free");
    const leaving = leavingForSpace(state);
    this.areWritesThrottled = this.#bricks.some(
      (brick) => paceOf(brick) === "throttled" && !leaving.has(brick.number) && !brick.isBypassed,
    );
    const used = new Set(Object.values(state.volumes).flatMap(({ shards }) => shards));
    const led = Map.groupBy(used, (shard) => state.shards[shard]?.primary);
    for (const primary of this.#bricks) {
      const seats = led.get(primary.number)?.flatMap((shard) => state.shards[shard]!.members) ?? [];
      for (const brick of seats) {
        const shares = this.#shares.get(brick) ?? new Map<BrickRecord, number>();
        this.#shares.set(brick, shares.set(primary, (shares.get(primary) ?? 0) + 1 / seats.length));
      }
    }
    const slacks = new Map(
      this.#bricks.filter(isLasting).map((it) => [it.number, Math.max(0, slackBytesOf(it))]),
    );
    const copies = Math.min(2, slacks.size);
    const fitBytes = Math.min(
      writableBytes([...slacks.values()], copies),
      secondDomainBytes(state, slacks),
    );
    const spareBytes = copies * fitBytes + this.#sum(reportedDebt);
    const capacityBytes = this.#sum((brick) => brick.capacityBytes);
    this.#budgetBytes = Math.min(capacityShareMax * capacityBytes, spareBytes / 2);
    const slackBytes = this.#sum((brick) => slacks.get(brick.number) ?? 0);
    this.#keptDebtShare = Math.min(1, slackBytes / Math.max(1, 2 * this.#sum(reportedDebt)));
  }

  /**
   * The highest ratio of debt to budget, in the cluster or on a brick. `ownBytes` stands in for
   * this brick's report, which lags. Compaction turns debt into slack, so the lag hardly changes
   * their sum.
   */
  excess(ownBytes: number): number {
    if (this.#bricks.length === 0) return 0;
    const debtOf = this.#freshDebt(ownBytes);
    // A full brick gets overwrites only if no other can take its place. They then wait for it.
    const onBricks = this.#bricks
      .filter((brick) => !brick.full || paceOf(brick) === "throttled")
      .map((brick) => {
        const slackBytes = slackBytesOf(brick);
        if (slackBytes <= 0) return Number.POSITIVE_INFINITY;
        return (2 * this.#debtOn(brick, debtOf)) / (slackBytes + this.#debtOn(brick, reportedDebt));
      });
    return Math.max(this.#sum(debtOf) / Math.max(1, this.#budgetBytes), ...onBricks);
  }

  /** The mean debt for each byte of data. */
  meanShare(ownBytes: number): number {
    const debtBytes = this.#sum(this.#freshDebt(ownBytes));
    const dataBytes = this.#sum((it) => garbageOf(it).storedBytes - garbageOf(it).hiddenBytes);
    return debtBytes / Math.max(1, dataBytes);
  }

  /**
   * The share of the brick's capacity that is left for compacted chunks. A replica's log needs as
   * much again as its small writes take, or the cleaner has to copy them. But only half of all
   * slack is kept for that: other bricks would fill up, and then throttle compaction.
   */
  freeShareOf(brick: BrickRecord): number {
    const keptBytes = this.#keptDebtShare * this.#debtOn(brick, reportedDebt);
    return (slackBytesOf(brick) - keptBytes) / Math.max(1, brick.capacityBytes);
  }

  #freshDebt(ownBytes: number): (brick: BrickRecord) => number {
    return (brick) => (brick.number === this.#self ? ownBytes : reportedDebt(brick));
  }

  #debtOn({ number }: BrickRecord, debtOf: (primary: BrickRecord) => number): number {
    let bytes = 0;
    for (const [primary, share] of this.#shares.get(number) ?? []) bytes += share * debtOf(primary);
    return bytes;
  }

  #sum(bytesOf: (brick: BrickRecord) => number): number {
    return this.#bricks.reduce((sum, brick) => sum + bytesOf(brick), 0);
  }
}

function reportedDebt(brick: BrickRecord): number {
  return garbageOf(brick).debtBytes;
}
