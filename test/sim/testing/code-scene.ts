import assert from "node:assert/strict";
import type { Extent } from "../../../brick/map/table/grain.ts";
import { partsOf, storedBytesOf } from "../../../brick/map/table/stored-parts.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import type { CommandOf } from "../../../control/state/commands.ts";
import { isCodingDone, misplacedFragment, readExtents } from "../engine/code-watch.ts";
import { shortOfCopies } from "../engine/copies.ts";
import { ClusterScene } from "../rules/testing/cluster-scene.ts";
import { type SimClusterOptions, volumeName } from "../sim-cluster.ts";
import { apiAt } from "./sim-api.ts";

export const grainCount = 12;
const limitMs = 60_000;
const pollMs = 100;

type Protection = Omit<CommandOf<"protectVolume">, "type" | "name">;

/** A cluster with one shard and a few grains of known data, and checks of their fragments. */
export class CodeScene {
  readonly scene: ClusterScene;
  /** What each volume must hold in its first grains. */
  readonly images = new Map([[volumeName, Buffer.alloc(grainCount * grainBytes)]]);
  readonly #prng = new Prng(77);
  #madeCount = 0;

  private constructor(scene: ClusterScene) {
    this.scene = scene;
  }

  /** By default there are five bricks and two copies. The volume is filled with whole grains. */
  static async begin(options: Partial<SimClusterOptions> = {}): Promise<CodeScene> {
    // With `timing`, epochs of garbage collection begin only on demand, as in the product.
    const gc = options.timing === undefined && { gcEveryMs: 200 };
    const usual = { bricks: 5, volumeBytes: 64 * MiB, ...gc };
    const memory = { chunkCacheBytes: 0 };
    const codes = new CodeScene(await ClusterScene.begin({ ...usual, memory, ...options }));
    await codes.write(0, grainCount * grainBytes);
    return codes;
  }

  get cluster() {
    return this.scene.cluster;
  }

  get extents(): Extent[] {
    return [...readExtents(this.cluster)].map(({ extent }) => extent);
  }

  /** The forms that the chunks have, such as "2 of 3" for 2+1, or "1 of 2" for two copies. */
  get forms(): string[] {
    const formOf = ({ dataFragments = 1, holders }: Extent) =>
      `${dataFragments} of ${holders.length}`;
    return [...new Set(this.extents.map(formOf))].sort();
  }

  get storedBytes(): number {
    return [...this.cluster.nodes.values()].reduce(
      (sum, { store }) => sum + store.space().chunkBytes,
      0,
    );
  }

  /** What the copies and fragments take that the map names. */
  get namedBytes(): number {
    const byName = new Map(this.extents.map((extent) => [partsOf(extent)[0]!.key.join(), extent]));
    return [...byName.values()].reduce((sum, extent) => sum + storedBytesOf(extent), 0);
  }

  write(offsetBytes: number, lengthBytes = 4 * KiB): Promise<void> {
    return this.put(offsetBytes, this.#prng.fill(Buffer.alloc(lengthBytes)));
  }

  async put(offsetBytes: number, data: Buffer): Promise<void> {
    const done = this.#volume(volumeName).write(offsetBytes, [data]);
    assert.deepEqual(await this.cluster.world.complete(done, limitMs), { ok: true });
    data.copy(this.images.get(volumeName)!, offsetBytes);
  }

  /** Takes a snapshot, and makes a clone of the same name through which `check` reads it. */
  async snapshot(name: string): Promise<void> {
    const { world } = this.cluster;
    const api = apiAt(this.cluster.anyNode()!, { prng: this.#prng });
    const id = this.#prng.fill(Buffer.alloc(16)).toString("hex");
    assert.ok(
      (await world.complete(api("POST /v1/snapshots", { id, name, volumes: [volumeName] }))).ok,
    );
    const clone = api("POST /v1/volumes/{name}/clone", {
      name: volumeName,
      as: name,
      snapshot: name,
    });
    assert.ok((await world.complete(clone)).ok);
    this.images.set(name, Buffer.from(this.images.get(volumeName)!));
  }

  /** Changes the protection of the volume and its clones, and lets all their data count as cold. */
  async ask(protection: Protection): Promise<void> {
    for (const name of this.images.keys()) {
      await this.cluster.submit({ type: "protectVolume", name, now: true, ...protection });
    }
  }

  /** Like `ask`, and waits until the bricks report that they are done. */
  async protect(protection: Protection): Promise<void> {
    await this.ask(protection);
    await this.until(() => isCodingDone(this.cluster) && this.extents.length > 0);
  }

  /** Checks that every volume and snapshot reads right. */
  async check(): Promise<void> {
    for (const [name, image] of this.images) {
      await this.until(
        () => this.cluster.volumeAt(this.cluster.anyNode()!.number, name) !== undefined,
      );
      const read = await this.cluster.world.complete(
        this.#volume(name).read(0, image.length),
        limitMs,
      );
      assert.ok(read.ok, `${name}: ${JSON.stringify(read)}`);
      assert.ok(Buffer.concat(read.buffers).equals(image), `${name} has other bytes`);
    }
  }

  /** Waits until every chunk has all its copies or fragments, on running bricks. */
  async whole(): Promise<void> {
    await this.until(() => this.cluster.isWhole() && shortOfCopies(this.cluster) === null);
    assert.equal(misplacedFragment(this.cluster), null);
  }

  /** Waits until the bricks store exactly what the map names. */
  swept(): Promise<void> {
    return this.until(() => this.storedBytes === this.namedBytes);
  }

  /** Lets this many epochs of garbage collection end, by destroying volumes. */
  async passEpochs(count: number): Promise<void> {
    const last = this.scene.state.gcEpoch + count;
    while (this.scene.state.gc.marked < last) {
      this.#madeCount += 1;
      assert.ok(this.#madeCount < 200, "no epoch ends");
      await this.cluster.addVolume("short-lived", String(this.#madeCount).padStart(32, "0"));
      await this.cluster.destroyVolume("short-lived");
      await this.scene.run(500);
    }
  }

  /** Unlike `ClusterScene.until`, it suits conditions that read the whole map. */
  async until(holds: () => boolean): Promise<void> {
    for (let leftMs = limitMs; !holds(); leftMs -= pollMs) {
      assert.ok(leftMs > 0, `never ${holds}: ${shortOfCopies(this.cluster)}`);
      await this.scene.run(pollMs);
    }
  }

  #volume(name: string) {
    return this.cluster.volumeAt(this.cluster.anyNode()!.number, name)!;
  }
}
