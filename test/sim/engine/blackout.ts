import { Prng } from "../../../brick/platform/prng.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import type { Client } from "./client.ts";
import type { DialGroup } from "./fault-dials.ts";
import {
  dispensableMachines,
  type OneMachineDeps,
  pauseMsMax,
  pollMs,
  serves,
  untilInOrder,
} from "./one-machine.ts";
import { pause, rest, type Scene } from "./scene.ts";

/** The share of runs with blackouts. */
const blackoutShare = 0.5;
const everyMsMax = 120_000;
/** Flushes take this long before the cut, so that it meets writes in flight. */
const slowFlushMs = 100;

/**
 * Cuts the power of all machines while they write, and leaves one of them off. The others must
 * serve every volume soon. That is promised only if nothing else is wrong, so other faults pause.
 */
export class Blackouts {
  readonly counts = { blackouts: 0, tornLogs: 0 };
  readonly #scene: Scene;
  readonly #deps: OneMachineDeps;

  constructor(scene: Scene, deps: OneMachineDeps) {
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
    if (!(await untilInOrder(this.#scene, this.#deps))) return;
    await this.#writeSlowly(prng, client);
    const choices = dispensableMachines(this.#scene, this.#deps);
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
      isServed = await serves(this.#scene, prng.pick(left), client);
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
}
