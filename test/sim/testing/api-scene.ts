import assert from "node:assert/strict";
import { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, grainBytes, MiB } from "../../../brick/sizes.ts";
import type { AdminReply } from "../../../control/api/api.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import { SimCluster, type SimClusterOptions } from "../sim-cluster.ts";
import { apiAt } from "./sim-api.ts";

export const sizeBytes = 16 * MiB;
export const idOf = (last: number) => last.toString(16).padStart(32, "0");

/** A simulated cluster with the projects "red" and "blue", whose operators call its API. */
export class ApiScene {
  readonly cluster: SimCluster;

  private constructor(options: Partial<SimClusterOptions>) {
    const usual = { seed: 1, bricks: 3, shardCount: 4, volumeBytes: sizeBytes, copies: 2 };
    this.cluster = new SimCluster({ ...usual, gcEveryMs: 500, ...options });
  }

  static async begin(options: Partial<SimClusterOptions> = {}): Promise<ApiScene> {
    const scene = new ApiScene(options);
    await scene.cluster.create();
    for (const name of ["red", "blue"]) await scene.cluster.submit({ type: "createProject", name });
    return scene;
  }

  get state() {
    return this.cluster.anyNode()!.control.state();
  }

  /** The API for an operator of the project. */
  api(project = "red", brick: BrickNumber = this.cluster.anyNode()!.number): Api {
    const caller = { role: "operator", project, by: "ada", account: null, session: null } as const;
    const requester = { caller, from: "10.0.0.9", cookie: { set() {}, clear() {} } };
    return apiAt(this.cluster.nodes.get(brick)!, { requester });
  }

  readonly done = async <Value>(call: Promise<AdminReply<Value>>): Promise<Value> => {
    const reply = await this.cluster.world.complete(call);
    assert.ok(reply.ok, JSON.stringify(reply));
    return reply.value;
  };

  /** The refusal as "code: message". */
  readonly refusal = async (call: Promise<AdminReply<unknown>>): Promise<string> => {
    const reply = await this.cluster.world.complete(call);
    assert.ok(!reply.ok, "it was accepted");
    return `${reply.fault.code}: ${reply.fault.message}`;
  };

  until(holds: () => boolean, limitMs = 300_000): Promise<void> {
    return this.cluster.world.runUntil(holds, limitMs);
  }

  /** Fills whole grains from `first` on with data that follow from the seed, and returns them. */
  async write(name: string, first: number, grains: number, seed: number): Promise<Buffer> {
    const data = new Prng(seed).fill(Buffer.alloc(grains * grainBytes));
    const written = (await this.volume(name)).write(first * grainBytes, [Buffer.from(data)]);
    assert.deepEqual(await this.cluster.world.complete(written), { ok: true });
    return data;
  }

  async assertReads(name: string, first: number, data: Buffer): Promise<void> {
    const asked = (await this.volume(name)).read(first * grainBytes, data.length);
    const read = await this.cluster.world.complete(asked, 120_000);
    assert.ok(read.ok, JSON.stringify(read));
    assert.ok(Buffer.concat(read.buffers).equals(data), `${name} has other data at grain ${first}`);
  }

  /** The volume at a brick's portal, once all bricks know it. */
  async volume(name: string) {
    const { cluster } = this;
    await this.until(() => [...cluster.nodes.keys()].every((at) => cluster.volumeAt(at, name)));
    return cluster.volumeAt(cluster.anyNode()!.number, name)!;
  }

  /** The bytes of all chunks on the running bricks, garbage included. */
  get storedBytes(): number {
    const nodes = [...this.cluster.nodes.values()];
    return nodes.reduce((sum, { store }) => sum + store.space().chunkBytes, 0);
  }
}
