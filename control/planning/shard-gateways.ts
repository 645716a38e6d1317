import {
  brickOf,
  type ClusterState,
  type ShardRecord,
  usedShareOf,
  type VolumeRecord,
} from "../../brick/cluster/cluster-state.ts";
import {
  domainCount,
  isLasting,
  spreadOverDomains,
} from "../../brick/cluster/placement/failure-domain.ts";
import { flashFirst, isBehindFlash, primaryFor } from "../../brick/cluster/placement/flash.ts";
import { type Crowd, isCrowded } from "../../brick/cluster/placement/placement.ts";
import type { BrickNumber } from "../../brick/sizes.ts";

/** Replicas leave a brick that is over 5/8 full and also 1/8 above the average of its kind. */
const crowdedHolder: Crowd = { least: 5 / 8, above: 1 / 8 };
/** A move that has begun goes on above these limits. Usage is an estimate, and it wavers. */
const crowdedSource: Crowd = { least: 9 / 16, above: 3 / 32 };
/** Stricter limits for adding a replica to a brick, so that it does not soon move away again. */
const crowdedOther: Crowd = { least: 1 / 2, above: 1 / 16 };

/** The brick that serves most of the volumes whose map is in a shard, or the flash beside it. */
export interface ShardGateway {
  readonly brick: BrickNumber;
  /** True if the brick has served one of these volumes long enough for replicas to move to it. */
  readonly isStable: boolean;
}

interface Tally {
  volumes: number;
  isStable: boolean;
}

/**
 * Places shards according to the gateways of their volumes. A small write is cheapest when the
 * gateway leads the shard, and when all of the volume's shards have their backup replica on one
 * brick, because many writes then share messages and commits.
 */
export class ShardGateways {
  readonly #state: ClusterState;
  /** Per shard, the gateways of its volumes. */
  readonly #gateways = new Map<number, Map<BrickNumber, Tally>>();
  /** The average use of the preferred bricks, then of those behind flash. Flash is often fuller. */
  readonly #usedShares: readonly number[];

  /** `stableVolumes` holds the uuids of volumes whose gateway has not changed for a while. */
  constructor(state: ClusterState, stableVolumes: ReadonlySet<string>) {
    this.#state = state;
    for (const volume of Object.values(state.volumes)) this.#count(volume, stableVolumes);
    const lasting = Object.values(state.bricks).filter(isLasting);
    this.#usedShares = [false, true].map((isBehind) =>
      usedShareOf(lasting.filter(({ number }) => isBehindFlash(state, number) === isBehind)),
    );
  }

  /** The shard's main gateway. Ties go to a brick with a replica, then to the oldest brick. */
  of(shard: number, holders: readonly BrickNumber[]): ShardGateway | null {
    let best: ShardGateway | null = null;
    let bestRank = 0;
    for (const [gateway, { volumes, isStable }] of this.#gateways.get(shard) ?? []) {
      const brick = primaryFor(this.#state, gateway, holders);
      const rank = volumes + (holders.includes(brick) ? 1 / 2 : 0);
      if (best !== null && (rank < bestRank || (rank === bestRank && brick > best.brick))) continue;
      // Replicas that leave a spinning gateway for flash should not have to move a second time.
      best = { brick, isStable: isStable || (brick !== gateway && holders.includes(gateway)) };
      bestRank = rank;
    }
    return best;
  }

  /**
   * Ranks the bricks of `order` for a shard: its gateway, then those with a replica (`holders`), so
   * that nothing moves needlessly, then the others. Each failure domain gets one brick before any
   * gets a second. Within that rule, flash comes first and overfull bricks last. An unused shard
   * keeps `order`. While a replica moves, `sources` are the bricks that it may be leaving.
   */
  orderFor(
    shard: number,
    holders: readonly BrickNumber[],
    isEmpty: boolean,
    order: readonly BrickNumber[],
    sources: readonly BrickNumber[],
  ): readonly BrickNumber[] {
    const gateway = this.of(shard, holders);
    if (gateway === null) return this.#spread(order, order);
    const settled = gateway.isStable || isEmpty || holders.includes(gateway.brick);
    const first = [...(settled ? [gateway.brick] : []), ...holders];
    const known = new Set([...first.filter((brick) => order.includes(brick)), ...order]);
    const spacious: BrickNumber[] = [];
    const crowded: BrickNumber[] = [];
    for (const brick of known) {
      const crowd = holders.includes(brick) ? crowdedHolder : crowdedOther;
      (this.#isCrowded(brick, crowd) ? crowded : spacious).push(brick);
    }
    const isLeft = (brick: BrickNumber) =>
      sources.includes(brick) && this.#isCrowded(brick, crowdedSource);
    spacious.sort((a, b) => Number(isLeft(a)) - Number(isLeft(b)));
    return this.#spread([...spacious, ...crowded], holders);
  }

  /** True only if `orderFor` would rank these holders first, whichever other bricks there are. */
  keeps(shard: number, holders: readonly BrickNumber[]): boolean {
    const gateway = this.of(shard, holders);
    if (gateway === null || !holders.includes(gateway.brick)) return false;
    const isFit = (brick: BrickNumber) =>
      isLasting(brickOf(this.#state, brick)!) &&
      !isBehindFlash(this.#state, brick) &&
      !this.#isCrowded(brick, crowdedHolder);
    return holders.every(isFit) && domainCount(this.#state, holders) === holders.length;
  }

  #spread(order: readonly BrickNumber[], holders: readonly BrickNumber[]): BrickNumber[] {
    return spreadOverDomains(this.#state, [], flashFirst(this.#state, order, holders));
  }

  #count({ uuid, shards }: VolumeRecord, stableVolumes: ReadonlySet<string>): void {
    const held = this.#state.attachments[uuid];
    if (held === undefined) return;
    for (const shard of shards) {
      const gateways = this.#gateways.get(shard) ?? new Map<BrickNumber, Tally>();
      const tally = gateways.get(held.brick) ?? { volumes: 0, isStable: false };
      tally.volumes += 1;
      tally.isStable ||= stableVolumes.has(uuid);
      this.#gateways.set(shard, gateways.set(held.brick, tally));
    }
  }

  /** Whether the brick is much fuller than average. A replica would add small writes to it. */
  #isCrowded(number: BrickNumber, crowd: Crowd): boolean {
    const usedShare = this.#usedShares[Number(isBehindFlash(this.#state, number))]!;
    return isCrowded(brickOf(this.#state, number)!, usedShare, crowd);
  }
}

/** The bricks that a moving replica may be leaving. A primary stays until it has handed over. */
export function sourcesOf({ primary, members, candidates }: ShardRecord, wanted: number) {
  if (members.length > wanted) return [primary];
  return members.length === wanted && candidates.length > 0 ? members : [];
}
