import { createHash } from "node:crypto";
import {
  type ClusterState,
  isReachable,
  replicasOf,
} from "../../../brick/cluster/cluster-state.ts";
import { numbersOf } from "../../../brick/cluster/placement/failure-domain.ts";
import { isLasting, takesNew } from "../../../brick/cluster/placement/placement.ts";
import type { MachineFacts } from "../../../brick/cluster/records/machine-record.ts";
import { isOutOfSpace } from "../../../brick/cluster/space/brick-space.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import type { DialGroup } from "./fault-dials.ts";

/** An upper limit on the bricks of a simulation run, including those that join later. */
const bricksMax = 64;

/** Share of runs with several bricks per machine. Drawn independently of the fault settings. */
const machinesShare = 0.5;

export function machinesOf(run: { seed: number; bricks: number; dials: readonly DialGroup[] }) {
  const prng = new Prng(run.seed + 0.9375 * 2 ** 32);
  const isShared = run.dials.includes("machines") && run.bricks > 2 && prng.chance(machinesShare);
  return isShared ? drawMachines(prng, run.bricks) : [];
}

/** Assigns a machine to each initial and future brick. At least one machine has several. */
function drawMachines(prng: Prng, bricks: number): string[] {
  const count = bricks < 4 || prng.chance(0.2) ? 2 : prng.between(3, bricks - 1);
  const first = Array.from({ length: bricks }, (_, at) => {
    return at < count ? at + 1 : prng.between(1, count);
  });
  // Bricks are numbered machine by machine, as an operator would add them, or in mixed order.
  if (prng.chance(0.7)) first.sort((a, b) => a - b);
  const later = Array.from({ length: bricksMax - bricks }, () => prng.between(1, count + 1));
  return [...first, ...later].map((number) => `m${number}`);
}

/**
 * Which bricks really share a machine, whatever the cluster believes. Each brick keeps its own
 * simulated disk and clock.
 */
export class Machines {
  /** Each brick's machine name. Bricks beyond this list have an unnamed machine each. */
  readonly names: string[];
  /** The last time that `isAlone` held for a brick's cluster state. */
  aloneMs = Number.NEGATIVE_INFINITY;
  readonly #knowAlone = new Set<BrickNumber>();
  readonly #boots = new Map<string, number>();

  constructor(names: readonly string[] = []) {
    this.names = [...names];
  }

  of(brick: BrickNumber): string {
    return this.names[brick - 1] ?? `of-brick-${brick}`;
  }

  count(bricks: Iterable<BrickNumber>): number {
    return new Set([...bricks].map((brick) => this.of(brick))).size;
  }

  /** Groups the bricks by machine. */
  groups(bricks: readonly BrickNumber[]): BrickNumber[][] {
    return [...Map.groupBy(bricks, (brick) => this.of(brick)).values()];
  }

  /** Those of `bricks` that share a machine with `brick`. */
  beside(brick: BrickNumber, bricks: Iterable<BrickNumber>): BrickNumber[] {
    return [...bricks].filter((other) => this.of(other) === this.of(brick));
  }

  /** A starting brick's machine identity. The boot id is new if no other brick there is up. */
  factsAtStart(brick: BrickNumber, running: Iterable<BrickNumber>): MachineFacts | undefined {
    const name = this.names[brick - 1];
    if (name === undefined) return undefined;
    const isFirst = this.beside(brick, running).every((other) => other === brick);
    const boot = (this.#boots.get(name) ?? 0) + (isFirst ? 1 : 0);
    this.#boots.set(name, boot);
    return { name, kernel: createHash("md5").update(`${name} ${boot}`).digest("hex") };
  }

  /** The number of machines that accept new data. */
  open({ bricks }: ClusterState): number {
    return this.count(
      Object.values(bricks).flatMap((brick) => (takesNew(brick) ? brick.number : [])),
    );
  }

  /**
   * Whether a write may end up on one machine: the others are down, or their file systems full.
   * In a cluster of two machines it is enough that one has reached its capacity.
   */
  isAlone(state: ClusterState): boolean {
    const present = Object.values(state.bricks).filter(
      (it) => isLasting(it) || it.status === "draining",
    );
    if (this.count(numbersOf(present)) < 3) return this.open(state) < 2;
    const up = present.filter((it) => isLasting(it) && isReachable(it) && !isOutOfSpace(it));
    return this.count(numbersOf(up)) < 2;
  }

  noteState(brick: BrickNumber, state: ClusterState, nowMs: number): void {
    if (this.#knowAlone.delete(brick)) this.aloneMs = nowMs;
    if (this.isAlone(state)) this.#knowAlone.add(brick);
  }

  /** Whether, since `sinceMs`, `isAlone` may have held for one of the bricks. */
  wasAlone(bricks: readonly BrickNumber[], sinceMs: number): boolean {
    return this.aloneMs >= sinceMs || bricks.some((brick) => this.#knowAlone.has(brick));
  }

  /** Describes a shard that replicates new writes to only one machine, or returns null. */
  shardOnOne({ shards }: ClusterState): string | null {
    const at = shards.findIndex((shard) => this.count(replicasOf(shard)) < 2);
    return at < 0 ? null : `shard ${at} is on one machine: ${JSON.stringify(shards[at])}`;
  }

  /** Describes a shard or Raft quorum that would not survive a machine's loss, or returns null. */
  weakness(state: ClusterState, bricks: readonly BrickNumber[]): string | null {
    const count = this.count(bricks);
    if (count === bricks.length || count < 2) return null;
    const at = state.shards.findIndex(({ members }) => this.count(members) < 2);
    if (at >= 0) return `the members of shard ${at} are on one machine`;
    const voters = bricks.filter((brick) => state.bricks[brick]?.voter);
    const most = this.groups(voters).find(({ length }) => 2 * length >= voters.length);
    return count > 2 && most !== undefined ? `bricks ${most} have half of the votes` : null;
  }
}
