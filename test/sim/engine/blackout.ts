import { grainsPerShardRun } from "../../../brick/cluster/cluster-state.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, grainBytes, sectorBytes } from "../../../brick/sizes.ts";
import type { Client } from "./client.ts";
import type { Convergence } from "./convergence.ts";
import type { FaultAtlas } from "./fault-atlas.ts";
import type { DialGroup } from "./fault-dials.ts";
import { patiently, pause, rest, type Scene } from "./scene.ts";

/** The share of runs with blackouts. */
const blackoutShare = 0.5;
const everyMsMax = 120_000;
/** The machines that are left must serve within this time of their start. */
const pauseMsMax = 15_000;
/** A cluster that is not in order after this time without faults is left alone. */
const calmMsMax = 20_000;
const pollMs = 250;
/** Flushes take this long before the cut, so that it meets writes in flight. */
const slowFlushMs = 100;

interface BlackoutDeps {
  readonly atlas: FaultAtlas;
  readonly convergence: Convergence;
  isHarmed(brick: BrickNumber): boolean;
}

/**
 * Cuts the power of all machines while they write, and leaves one of them off. The others must
 * serve every volume soon. That is promised only if nothing else is wrong, so other faults pause.
 */
export class Blackouts {
  readonly counts = { blackouts: 0, tornLogs: 0 };
  readonly #scene: Scene;
  readonly #deps: BlackoutDeps;

  constructor(scene: Scene, deps: BlackoutDeps) {
    this.#scene = scene;
    this.#deps = deps;
  }

  async run(run: { seed: number; hours: number; dials: readonly DialGroup[] }, client: Client) {
    const prng = new Prng(run.seed + 0.65625 * 2 ** 32);
    if (!run.dials.includes("blackout") || !prng.chance(blackoutShare)) return;
    const everyMs = Math.min(everyMsMax, (run.hours * 3_600_000) / 2);
    await rest(this.#scene, everyMs * prng.unit());
    while (this.#scene.working()) {
      await this.#deps.convergence.holdOff(() => this.#cutOnceInOrder(prng, client));
      await rest(this.#scene, everyMs * (1 + prng.unit()));
    }
  }

  async #cutOnceInOrder(prng: Prng, client: Client): Promise<void> {
    const { cluster } = this.#scene;
    for (let waitedMs = 0; this.#choices().length === 0; waitedMs += pollMs) {
      if (waitedMs >= calmMsMax || !this.#scene.working()) return;
      await pause(this.#scene, pollMs);
    }
    await this.#writeSlowly(prng, client);
    const choices = this.#choices();
    if (choices.length === 0 || !this.#scene.working()) return;
    const off = prng.pick(choices);
    const left = cluster.bricks.filter((brick) => !off.includes(brick));
    this.counts.blackouts += 1;
    cluster.crash(...cluster.bricks);
    await pause(this.#scene, pollMs);
    for (const brick of left) cluster.start(brick);
    const { clock } = cluster.world;
    const endMs = clock.nowMs + pauseMsMax;
    let isServed = false;
    while (!isServed && clock.nowMs < endMs && this.#scene.working()) {
      await pause(this.#scene, pollMs);
      isServed = await this.#serves(prng.pick(left), client);
    }
    if (clock.nowMs >= endMs && this.#scene.working()) {
      const what = `bricks ${left} do not serve ${pauseMsMax} ms after a power cut`;
      this.#scene.violation(
        `${what}: ${JSON.stringify(cluster.anyNode()?.control.state().shards)}`,
      );
    }
    const isTorn = (brick: BrickNumber) =>
      [...(cluster.nodes.get(brick)?.map.replicas() ?? [])].some(({ torn }) => torn !== null);
    this.counts.tornLogs += left.filter(isTorn).length;
    for (const brick of off) cluster.start(brick);
  }

  /** The machines that the cluster can do without now, each as its bricks. */
  #choices(): BrickNumber[][] {
    const { atlas, convergence, isHarmed } = this.#deps;
    const { cluster } = this.#scene;
    if (convergence.hasFault() || !atlas.isFree || !atlas.isInOrder()) return [];
    const { voters } = cluster.anyNode()!.control.members();
    const { bricks, machines, state } = cluster;
    if (machines.weakness(state, bricks) !== null) return [];
    return machines.groups(bricks).filter((off) => {
      const isLeft = (brick: BrickNumber) => !off.includes(brick);
      const hasQuorum = 2 * voters.filter(isLeft).length > voters.length;
      return hasQuorum && !bricks.filter(isLeft).some(isHarmed);
    });
  }

  async #writeSlowly(prng: Prng, client: Client): Promise<void> {
    const { cluster } = this.#scene;
    const dials = cluster.bricks.map((brick) => cluster.world.machine(brick).disk.dials);
    const before = dials.map(({ syncMs }) => syncMs);
    for (const disk of dials) disk.syncMs = [slowFlushMs, slowFlushMs];
    const volume = cluster.volumeAt(prng.pick(cluster.bricks));
    if (volume !== undefined) void client.write(volume, 0, prng.pick([8, 40, 128]), false);
    await pause(this.#scene, prng.between(5, 2 * slowFlushMs));
    for (const [at, disk] of dials.entries()) disk.syncMs = before[at]!;
  }

  /** Whether the brick reads from every shard of every volume, and answers a write. */
  async #serves(brick: BrickNumber, client: Client): Promise<boolean> {
    const { cluster } = this.#scene;
    const first = cluster.volumeAt(brick);
    if (first === undefined || !cluster.isLeased(brick)) return false;
    const runBytes = grainsPerShardRun * grainBytes;
    const { volumes } = cluster.node(brick).control.state();
    const reads = Object.values(volumes).flatMap(({ name, sizeBytes, shards }) => {
      const count = Math.min(shards.length, Math.ceil(sizeBytes / runBytes));
      return Array.from({ length: count }, async (_, run) => {
        const read = await cluster.volumeAt(brick, name)?.read(run * runBytes, sectorBytes);
        if (read?.ok) read.release?.();
        return read?.ok === true;
      });
    });
    const write = client.write(first, 0, 8, false).then((code) => !code || code === "no_space");
    const outcomes = await patiently(this.#scene, brick, Promise.all([...reads, write]));
    return outcomes?.every(Boolean) === true;
  }
}
