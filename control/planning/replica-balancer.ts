import { brickOf, type ClusterState, type ShardRecord } from "../../brick/cluster/cluster-state.ts";
import { isLasting } from "../../brick/cluster/placement/placement.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { ShardGateway, ShardGateways } from "./shard-gateways.ts";

/** A backup replica moves only to a brick with at most this share of the source brick's load. */
const farShare = 3 / 4;

/** The replicas of one volume that move from one brick to another. */
interface BackupMove {
  readonly from: BrickNumber;
  readonly to: BrickNumber;
  readonly shards: readonly number[];
}

/** Whether the other placement rules allow the shard's replica to move. */
type MayMove = (shard: number, from: BrickNumber, to: BrickNumber) => boolean;

/** The shards that hold the address map of a volume and its clones. Other volumes may use them. */
interface Family {
  readonly shards: number[];
  /** How many of these shards each brick replicates. */
  readonly held: Map<BrickNumber, number>;
  /** The long-standing gateway that is primary of all these shards, or null if there is none. */
  gateway: BrickNumber | null;
}

/**
 * Spreads backup replicas evenly over the bricks. A brick's load is its replicas of used shards
 * divided by its capacity. Load ignores which brick leads, so neither a failover nor a reboot moves
 * anything. The gateway's own replica never moves. A volume's backup replicas move together,
 * because small writes are cheapest when they are all on one brick.
 *
 * Each move lowers a measure, so the moves terminate. First come volumes whose backup replicas are
 * split: uniting them lowers the number of bricks that hold them. Any other move keeps that number,
 * and lowers the sum of replicas² / capacity over the bricks.
 */
export class ReplicaBalancer {
  readonly #state: ClusterState;
  readonly #families = new Map<number, Family>();
  /** How many replicas each brick holds, counting only shards that a volume uses. */
  readonly #held = new Map<BrickNumber, number>();

  constructor(state: ClusterState, gateways: ShardGateways) {
    this.#state = state;
    for (const [number, shard] of state.shards.entries()) {
      const serving = gateways.of(number, shard.members);
      if (serving !== null) this.#count(number, shard, serving);
    }
  }

  /** Sorts bricks by the load that each would have if it took all of the volume's shards. */
  ranked(shard: number, bricks: readonly BrickNumber[]): BrickNumber[] {
    const family = this.#families.get(this.#familyOf(shard));
    if (family === undefined) return [...bricks];
    const share = (brick: BrickNumber) => this.#shareWith(family, brick);
    return [...bricks].sort((a, b) => share(a) - share(b) || a - b);
  }

  /** The next move; null if the backup replicas are balanced enough. */
  nextMove(mayMove: MayMove): BackupMove | null {
    const settled = [...this.#families.values()].filter(({ gateway }) => gateway !== null);
    for (const family of settled) {
      const move = this.#unitingMove(family, mayMove);
      if (move !== null) return move;
    }
    return this.#balancingMove(settled, mayMove);
  }

  /** A move that gathers a volume's scattered backup replicas, towards a less loaded brick. */
  #unitingMove(family: Family, mayMove: MayMove): BackupMove | null {
    const [first] = family.shards;
    const backups = this.ranked(
      first!,
      [...family.held.keys()].filter((brick) => brick !== family.gateway),
    );
    if (backups.length < this.#state.shards[first!]!.members.length) return null;
    for (const from of backups.toReversed()) {
      for (const to of backups.slice(0, backups.indexOf(from))) {
        const shards = this.#movable(family, from, to, mayMove);
        if (shards !== null) return { from, to, shards };
      }
    }
    return null;
  }

  /** Moves backup replicas from the most loaded brick to the least, if the difference is large. */
  #balancingMove(families: readonly Family[], mayMove: MayMove): BackupMove | null {
    const bricks = Object.values(this.#state.bricks)
      .filter(isLasting)
      .map(({ number }) => ({ number, share: this.#heldBy(number) / this.#weightOf(number) }))
      .sort((a, b) => a.share - b.share || a.number - b.number);
    for (const from of bricks.toReversed()) {
      for (const to of bricks) {
        if (to.share > from.share * farShare || from.share === 0) break;
        for (const family of families) {
          if (!this.#isWorthwhile(family, from.number, to.number)) continue;
          const shards = this.#movable(family, from.number, to.number, mayMove);
          if (shards !== null) return { from: from.number, to: to.number, shards };
        }
      }
    }
    return null;
  }

  /** Whether the destination would still have no more load than the source after the move. */
  #isWorthwhile(family: Family, from: BrickNumber, to: BrickNumber): boolean {
    const { gateway, held } = family;
    if (from === gateway || !held.has(from) || held.has(to)) return false;
    const without = (this.#heldBy(from) - held.get(from)!) / this.#weightOf(from);
    return this.#shareWith(family, to) <= without;
  }

  /** The volume's shards with a replica on `from`, provided that all of them may move to `to`. */
  #movable(
    { shards }: Family,
    from: BrickNumber,
    to: BrickNumber,
    mayMove: MayMove,
  ): number[] | null {
    const held = shards.filter((shard) => this.#state.shards[shard]!.members.includes(from));
    const isFree = (shard: number) => !this.#state.shards[shard]!.members.includes(to);
    const all = held.every((shard) => isFree(shard) && mayMove(shard, from, to));
    return all ? held : null;
  }

  #count(number: number, { primary, members }: ShardRecord, serving: ShardGateway): void {
    const key = this.#familyOf(number);
    const isLed = serving.isStable && primary === serving.brick;
    const gateway = isLed ? serving.brick : null;
    const family: Family = this.#families.get(key) ?? { shards: [], held: new Map(), gateway };
    this.#families.set(key, family);
    family.shards.push(number);
    if (family.gateway !== gateway) family.gateway = null;
    for (const brick of members) {
      family.held.set(brick, (family.held.get(brick) ?? 0) + 1);
      this.#held.set(brick, this.#heldBy(brick) + 1);
    }
  }

  #familyOf(shard: number): number {
    return Math.floor(shard / this.#state.shardSpan);
  }

  #shareWith({ shards, held }: Family, brick: BrickNumber): number {
    const others = this.#heldBy(brick) - (held.get(brick) ?? 0);
    return (others + shards.length) / this.#weightOf(brick);
  }

  #heldBy(brick: BrickNumber): number {
    return this.#held.get(brick) ?? 0;
  }

  #weightOf(brick: BrickNumber): number {
    return Math.max(1, brickOf(this.#state, brick)!.capacityBytes);
  }
}
