import { createHash } from "node:crypto";
import { type ClusterState, replicasOf } from "../../brick/cluster/cluster-state.ts";
import type { MachineFacts } from "../../brick/cluster/machine-record.ts";
import { takesNew } from "../../brick/cluster/placement.ts";
import { Prng } from "../../brick/host/prng.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { DialGroup } from "./fault-dials.ts";

/** More than a run ever has, with all that join. */
const bricksMax = 64;

/** Share of runs in which machines have several bricks. Drawn apart from the run's other dials. */
const machinesShare = 0.5;

export function machinesOf(run: { seed: number; bricks: number; dials: readonly DialGroup[] }) {
  const prng = new Prng(run.seed + 0.9375 * 2 ** 32);
  const isShared = run.dials.includes("machines") && run.bricks > 2 && prng.chance(machinesShare);
  return isShared ? drawMachines(prng, run.bricks) : [];
}

/** The machines of a run's bricks, and of those that join later. Some machine has several. */
function drawMachines(prng: Prng, bricks: number): string[] {
  const count = bricks < 4 || prng.chance(0.2) ? 2 : prng.between(3, bricks - 1);
  const first = Array.from({ length: bricks }, (_, at) => {
    return at < count ? at + 1 : prng.between(1, count);
  });
  // Machine by machine, as an operator sets them up, or mixed.
  if (prng.chance(0.7)) first.sort((a, b) => a - b);
  const later = Array.from({ length: bricksMax - bricks }, () => prng.between(1, count + 1));
  return [...first, ...later].map((number) => `m${number}`);
}

/**
 * Which bricks really share a machine, whatever the cluster believes. Each brick keeps its own
 * simulated disk and clock.
 */
export class Machines {
  /** The machines of the first bricks; the others have one each, and do not report it. */
  readonly names: string[];
  /** When a brick last knew of a state with fewer than two machines that take data. */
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

  /** The bricks, machine by machine. */
  groups(bricks: readonly BrickNumber[]): BrickNumber[][] {
    return [...Map.groupBy(bricks, (brick) => this.of(brick)).values()];
  }

  /** Those of the bricks that are on the machine of this one. */
  beside(brick: BrickNumber, bricks: Iterable<BrickNumber>): BrickNumber[] {
    return [...bricks].filter((other) => this.of(other) === this.of(brick));
  }

  /** What a brick finds at its start. If no other one runs there, the machine has restarted. */
  factsAtStart(brick: BrickNumber, running: Iterable<BrickNumber>): MachineFacts | undefined {
    const name = this.names[brick - 1];
    if (name === undefined) return undefined;
    const isFirst = this.beside(brick, running).every((other) => other === brick);
    const boot = (this.#boots.get(name) ?? 0) + (isFirst ? 1 : 0);
    this.#boots.set(name, boot);
    return { name, kernel: createHash("md5").update(`${name} ${boot}`).digest("hex") };
  }

  /** The machines that take data. */
  open({ bricks }: ClusterState): number {
    return this.count(Object.values(bricks).flatMap((one) => (takesNew(one) ? one.number : [])));
  }

  noteState(brick: BrickNumber, state: ClusterState, nowMs: number): void {
    if (this.#knowAlone.delete(brick)) this.aloneMs = nowMs;
    if (this.open(state) < 2) this.#knowAlone.add(brick);
  }

  /** Whether copies may rightly be made on one machine, by what these bricks knew since then. */
  wasAlone(bricks: readonly BrickNumber[], sinceMs: number): boolean {
    return this.aloneMs >= sinceMs || bricks.some((brick) => this.#knowAlone.has(brick));
  }

  /** A shard whose new entries go to a single machine; null: there is none. */
  shardOnOne({ shards }: ClusterState): string | null {
    const at = shards.findIndex((shard) => this.count(replicasOf(shard)) < 2);
    return at < 0 ? null : `shard ${at} is on one machine: ${JSON.stringify(shards[at])}`;
  }

  /** What would not outlive the loss of a machine in a whole cluster, chunks aside; else null. */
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
