import type { Prng } from "../../../brick/platform/prng.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { type SimCluster, volumeName } from "../sim-cluster.ts";

/**
 * Kinds of partitions:
 * - `split`: a minority and the majority cannot reach each other.
 * - `oneWay`: messages from some bricks do not reach the others.
 * - `pair`: two bricks cannot reach each other.
 * - `gateway`: the brick that serves the volume reaches only its initiators.
 * - `flapping`: a split that comes and goes.
 * - `bridge`: two halves are connected only through one brick.
 * Most partitions separate whole machines rather than single bricks.
 */
export const partitionKinds = ["split", "oneWay", "pair", "gateway", "flapping", "bridge"] as const;
export type PartitionKind = (typeof partitionKinds)[number];

/** A direction in which all messages are lost. */
type Cut = readonly [from: BrickNumber, to: BrickNumber];

const flapMs = [50, 2_000] as const;
const betweenMachinesShare = 0.8;

/** Partitions the network of a cluster and heals it. */
export class Partitions {
  readonly counts: Record<PartitionKind, number> = {
    split: 0,
    oneWay: 0,
    pair: 0,
    gateway: 0,
    flapping: 0,
    bridge: 0,
  };
  /** Each distinct partition as text: its kind, the number of bricks and the broken links. */
  readonly shapes = new Set<string>();
  readonly #cluster: SimCluster;
  readonly #prng: Prng;
  readonly #msMax: number;
  /** Called when the network has healed. */
  readonly #onHealed: () => void;
  #over = false;
  /** The groups of bricks that the next partition keeps together, keyed by one brick of each. */
  #sides = new Map<BrickNumber, readonly BrickNumber[]>();

  constructor(cluster: SimCluster, prng: Prng, msMax: number, onHealed: () => void) {
    this.#cluster = cluster;
    this.#prng = prng;
    this.#msMax = msMax;
    this.#onHealed = onHealed;
  }

  /** Ends all partitions. */
  end(): void {
    this.#over = true;
    if (this.#cluster.world.network.isParted()) this.#heal();
  }

  /** Starts a network partition of any kind except `bridge`. */
  part(): void {
    const shape = this.#prng.unit();
    const bricks = this.#drawSides();
    if (bricks.length < 2) return;
    if (shape < 0.3) this.#begin("split", this.#split(bricks));
    else if (shape < 0.5) this.#begin("oneWay", this.#oneWay(bricks));
    else if (shape < 0.6) this.#begin("pair", bothWays(...this.#pair(bricks)));
    else if (shape < 0.8) this.#begin("gateway", this.#gateway(bricks));
    else this.#begin("flapping", this.#split(bricks));
  }

  /** Splits the cluster into halves that share one brick. */
  bridge(): void {
    const bricks = this.#drawSides();
    if (bricks.length < 3) return;
    const middle = this.#prng.pick(bricks);
    const others = this.#shuffled(bricks.filter((brick) => brick !== middle));
    const half = this.#prng.between(1, others.length - 1);
    this.#begin("bridge", bothWays(others.slice(0, half), others.slice(half)));
  }

  /** Groups the bricks, usually by machine, and returns one representative of each group. */
  #drawSides(): BrickNumber[] {
    const { bricks, machines } = this.#cluster;
    let groups = machines.groups(bricks);
    if (groups.length < bricks.length && !this.#prng.chance(betweenMachinesShare)) {
      groups = bricks.map((brick) => [brick]);
    }
    this.#sides = new Map(groups.map((group) => [group[0]!, group]));
    return [...this.#sides.keys()];
  }

  #begin(kind: PartitionKind, drawn: readonly Cut[]): void {
    const cuts = drawn.flatMap(([from, to]) =>
      oneWay(this.#sides.get(from)!, this.#sides.get(to)!),
    );
    this.counts[kind] += 1;
    const size = this.#cluster.bricks.length;
    const text = cuts.map(([from, to]) => `${from}>${to}`).sort();
    this.shapes.add(`${kind} of ${size}: ${text.join(" ")}`);
    const { world } = this.#cluster;
    const endMs = world.clock.nowMs + this.#prng.between(100, this.#msMax);
    if (kind === "flapping") {
      this.#flap(cuts, endMs, true);
      return;
    }
    this.#set(cuts, true);
    world.after(endMs - world.clock.nowMs, () => this.#heal());
  }

  #flap(cuts: readonly Cut[], endMs: number, cut: boolean): void {
    const { world } = this.#cluster;
    if (this.#over) return;
    if (world.clock.nowMs >= endMs) {
      this.#heal();
      return;
    }
    this.#set(cuts, cut);
    world.after(this.#prng.between(...flapMs), () => this.#flap(cuts, endMs, !cut));
  }

  /** Heals all links, including those that other faults have broken. */
  #heal(): void {
    this.#cluster.world.network.heal();
    this.#onHealed();
  }

  #set(cuts: readonly Cut[], cut: boolean): void {
    const { network } = this.#cluster.world;
    for (const [from, to] of cuts) network.set(from, to, { cut });
  }

  #split(bricks: readonly BrickNumber[]): Cut[] {
    const shuffled = this.#shuffled(bricks);
    const few = this.#prng.between(1, Math.floor(bricks.length / 2));
    return bothWays(shuffled.slice(0, few), shuffled.slice(few));
  }

  #oneWay(bricks: readonly BrickNumber[]): Cut[] {
    const shuffled = this.#shuffled(bricks);
    const senders = this.#prng.between(1, bricks.length - 1);
    return oneWay(shuffled.slice(0, senders), shuffled.slice(senders));
  }

  #pair(bricks: readonly BrickNumber[]): [BrickNumber[], BrickNumber[]] {
    const [first, second] = this.#shuffled(bricks);
    return [[first!], [second!]];
  }

  #gateway(bricks: readonly BrickNumber[]): Cut[] {
    const holder = this.#cluster.volumeHolder(volumeName) ?? 0;
    const side = bricks.find((brick) => this.#sides.get(brick)!.includes(holder));
    const gateway = side ?? this.#prng.pick(bricks);
    return bothWays(
      [gateway],
      bricks.filter((brick) => brick !== gateway),
    );
  }

  #shuffled(bricks: readonly BrickNumber[]): BrickNumber[] {
    const left = [...bricks];
    return bricks.map(() => left.splice(this.#prng.between(0, left.length - 1), 1)[0]!);
  }
}

function oneWay(senders: readonly BrickNumber[], others: readonly BrickNumber[]): Cut[] {
  return senders.flatMap((from) => others.map((to): Cut => [from, to]));
}

function bothWays(some: readonly BrickNumber[], others: readonly BrickNumber[]): Cut[] {
  return [...oneWay(some, others), ...oneWay(others, some)];
}
