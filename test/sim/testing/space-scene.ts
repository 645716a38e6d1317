import assert from "node:assert/strict";
import { Prng } from "../../../brick/platform/prng.ts";
import { MiB } from "../../../brick/sizes.ts";
import type { AdminReply } from "../../../control/api/api.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import { Ballast, blockBytes } from "../engine/ballast.ts";
import { ClusterScene } from "../rules/testing/cluster-scene.ts";
import { type SimClusterOptions, volumeName } from "../sim-cluster.ts";
import { must } from "./status-scene.ts";

const capacityBytes = 64 * MiB;
const volumeBytes = 192 * MiB;
const queueDepth = 16;
const limitMs = 3_600_000;

/** A small cluster with one volume that is larger than its bricks can hold. */
export class SpaceScene {
  readonly scene: ClusterScene;
  readonly volume: Ballast;
  /** The number of blocks with data, counted from the start of the volume. */
  filledCount = 0;
  readonly #prng = new Prng(1);

  private constructor(scene: ClusterScene) {
    this.scene = scene;
    this.volume = new Ballast(scene.cluster, volumeName, volumeBytes);
  }

  static async begin(options: Partial<SimClusterOptions> = {}): Promise<SpaceScene> {
    const sizes = { capacityBytes, volumeBytes, shardCount: 4 };
    return new SpaceScene(await ClusterScene.begin({ ...sizes, ...options }));
  }

  /** Runs the simulation until `work` completes. */
  complete<T>(work: Promise<T>): Promise<T> {
    return this.scene.cluster.world.complete(work, limitMs);
  }

  ask<T>(act: (api: Api) => Promise<AdminReply<T>>): Promise<T> {
    return must(this.scene, this.scene.cluster.anyNode()!.number, act);
  }

  snapshot(name: string) {
    const id = this.#prng.fill(Buffer.alloc(16)).toString("hex");
    return this.ask((api) => api("POST /v1/snapshots", { id, name, volumes: [volumeName] }));
  }

  /** How many blocks, with their copies, fill this share of the cluster's capacity. */
  blocksFor(share: number): number {
    const { bricks, copies } = this.scene.cluster.options;
    return Math.floor((share * bricks * capacityBytes) / copies / blockBytes);
  }

  /** Appends `count` blocks, in large commands. */
  async fill(count: number): Promise<void> {
    assert.equal(await this.complete(this.volume.fill({ first: this.filledCount, count })), count);
    this.filledCount += count;
  }

  /** Appends data until a write is refused for lack of space. */
  async overfill(): Promise<void> {
    const rest = { first: this.filledCount, count: this.volume.blockCount - this.filledCount };
    this.filledCount += await this.complete(this.volume.fill(rest));
    assert.equal(this.volume.outcomes.get("no_space"), 1);
    this.volume.outcomes.clear();
    this.volume.slowestMs = 0;
  }

  /** Overwrites `count` random blocks, in commands of at most `countMax` blocks. */
  async overwrite(count: number, countMax = 1): Promise<void> {
    let leftCount = count;
    const host = async () => {
      while (leftCount > 0) {
        const run = this.volume.chooseRun(this.#prng, this.filledCount, countMax);
        leftCount -= run.count;
        assert.equal(await this.volume.write(run), "good", `with ${leftCount} blocks left`);
      }
    };
    await this.complete(Promise.all(Array.from({ length: queueDepth }, host)));
  }

  async check(name?: string, content?: Uint32Array): Promise<void> {
    assert.equal(await this.complete(this.volume.check(name, content)), null);
  }

  /** Sums a counter over all running bricks. */
  sum(figureOf: (node: ReturnType<ClusterScene["node"]>) => number): number {
    return [...this.scene.cluster.nodes.values()].reduce((sum, node) => sum + figureOf(node), 0);
  }
}
