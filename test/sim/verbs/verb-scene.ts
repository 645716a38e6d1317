import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, MiB } from "../../../brick/sizes.ts";
import type { AdminReply } from "../../../control/api/api.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import { isHealthy } from "../../../control/health/problem-codes.ts";
import { patiently } from "../engine/scene.ts";
import { BrickStopped } from "../platform/sim-clock.ts";
import { SimCluster, type SimClusterOptions, volumeName } from "../sim-cluster.ts";
import { apiAt } from "../testing/sim-api.ts";
import { VerbLoad } from "./verb-load.ts";
import { copiesAmiss, disorder } from "./verb-order.ts";

/** Time limit for settling after a power cut. It covers the 60 s until unused keys are deleted. */
export const settleMsMax = 180_000;
const lookEveryMs = 100;
const calmMs = 1_000;
/** How many times the operator sends a request while the cluster is unavailable. */
const asksMax = 6;
const askAgainMs = 1_000;

/** The reply to the operator. Null if the brick stopped, or had no leader for too long. */
export type Told = AdminReply<unknown> | null;

export type Ask = (api: Api) => Promise<AdminReply<unknown>>;

/** A small cluster in use, and its operator, who talks to a brick with no special role. */
export class VerbScene {
  readonly cluster: SimCluster;
  readonly load: VerbLoad;
  readonly #prng: Prng;
  leader: BrickNumber = 0;
  /** The brick that serves the volume. */
  gateway: BrickNumber = 0;
  /** The brick that the operator talks to. */
  asked: BrickNumber = 0;
  /** The brick that the command acts on (for example, drains), if any. */
  subject: BrickNumber = 0;

  private constructor(cluster: SimCluster) {
    this.cluster = cluster;
    this.load = new VerbLoad(this.cluster);
    this.#prng = new Prng(this.cluster.options.seed + 0.375 * 2 ** 32);
  }

  static async begin(seed: number, options: SimClusterOptions = {}): Promise<VerbScene> {
    // Short delays, so that a lost brick's map replicas are soon rebuilt elsewhere.
    const timing = { transferAfterMs: 3_000, stableAfterMs: 3_000 };
    const cluster = await SimCluster.start({ seed, volumeBytes: 128 * MiB, timing, ...options });
    const scene = new VerbScene(cluster);
    scene.leader = cluster.raftLeader;
    scene.gateway = scene.cluster.otherThan(scene.leader);
    scene.asked = scene.cluster.otherThan(scene.leader, scene.gateway);
    await scene.load.fill(scene.gateway, volumeName);
    await scene.calm();
    return scene;
  }

  get state(): ClusterState {
    return this.cluster.state;
  }

  /** Waits until all background work is complete and the shards' views have stopped changing. */
  async calm(): Promise<void> {
    for (let before = -1; ;) {
      const found = await this.settled();
      if (found !== null) throw new Error(`not calm before the verb: ${found}`);
      const views = this.state.shards.reduce((sum, { view }) => sum + view, 0);
      if (views === before) break;
      before = views;
      await this.cluster.run(calmMs);
    }
    this.leader = this.cluster.raftLeader;
  }

  /**
   * Waits up to `settleMsMax` for background work. Describes what is unfinished, or returns null.
   */
  async settled(): Promise<string | null> {
    const { clock } = this.cluster.world;
    const endMs = clock.nowMs + settleMsMax;
    for (;;) {
      let found = disorder(this.cluster);
      if (found === null) {
        this.#takeAway();
        found = copiesAmiss(this.cluster);
      }
      if (found === null || clock.nowMs >= endMs) return found;
      await this.cluster.run(lookEveryMs);
    }
  }

  /** Switches off the machines of bricks that were removed from the cluster. */
  #takeAway(): void {
    for (const brick of this.cluster.bricks) {
      if (this.state.bricks[brick]?.status === "removed") this.cluster.dismiss(brick);
    }
  }

  /** Waits until the status is healthy. Describes the remaining problems, or returns null. */
  async problems(expectedCode?: string): Promise<string | null> {
    const { clock } = this.cluster.world;
    const endMs = clock.nowMs + settleMsMax;
    for (;;) {
      const told = await this.#answerTo(this.asking((api) => api("GET /v1/status")));
      const wrong = told?.ok === true ? told.value.health.problems : null;
      if (wrong !== null && isHealthy(wrong.filter(({ code }) => code !== expectedCode)))
        return null;
      if (clock.nowMs >= endMs) return `status says ${JSON.stringify(wrong)}`;
      await this.cluster.run(askAgainMs);
    }
  }

  /** Sends a request to the operator's brick, without retries. */
  asking<T>(ask: (api: Api) => Promise<AdminReply<T>>): Promise<AdminReply<T> | null> {
    const node = this.cluster.nodes.get(this.asked);
    if (node === undefined) return Promise.resolve(null);
    const answered = ask(apiAt(node, { prng: this.#prng })).catch((error: unknown) => {
      if (error instanceof BrickStopped) return null;
      throw error;
    });
    return patiently(this, this.asked, answered);
  }

  /** Sends a request, and retries while the cluster is unavailable. */
  async ask(ask: Ask): Promise<Told> {
    let told: Told = null;
    for (let asks = 0; asks < asksMax; asks += 1) {
      told = await this.#answerTo(this.asking(ask));
      if (told !== null && (told.ok || told.fault.code !== "unavailable")) return told;
      await this.cluster.run(askAgainMs);
    }
    return told;
  }

  /** Sends the request, which must succeed. */
  async order(ask: Ask): Promise<void> {
    const told = await this.ask(ask);
    if (told?.ok !== true) throw new Error(`before the verb: ${JSON.stringify(told)}`);
  }

  #answerTo<T>(asked: Promise<T>): Promise<T> {
    return this.cluster.world.complete(asked, 2 * settleMsMax);
  }
}
