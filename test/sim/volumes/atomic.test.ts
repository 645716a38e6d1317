import assert from "node:assert/strict";
import { test } from "node:test";
import { grainsPerShardRun } from "../../../brick/cluster/cluster-state.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, KiB } from "../../../brick/sizes.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";

/** Atomic writes stay atomic when their gateway dies or all bricks lose power. */

const runBytes = grainsPerShardRun * grainBytes;
const lengthBytes = 300 * KiB;
const offsets = { "of one shard": 40 * KiB, "of two shards": runBytes - 100 * KiB };
const rounds = 20;
/** Most writes are applied within this time if nothing crashes. */
const writeMsMax = 9;

class Scene {
  readonly cluster: SimCluster;
  readonly prng: Prng;
  readonly #offsetBytes: number;
  #content: Buffer = Buffer.alloc(lengthBytes);

  constructor(seed: number, offsetBytes: number) {
    this.prng = new Prng(seed);
    this.#offsetBytes = offsetBytes;
    const sizes = { shardCount: 4, volumeBytes: 2 * runBytes, copies: 2 };
    this.cluster = new SimCluster({ seed, bricks: 3, ...sizes });
  }

  async round(tag: number): Promise<"old" | "new"> {
    const { cluster, prng } = this;
    const { world } = cluster;
    // Read first, so that some brick becomes the volume's gateway.
    await this.#read();
    const gateway = cluster.volumeHolder(volumeName)!;
    const next = Buffer.alloc(lengthBytes, tag);
    const volume = cluster.volumeAt(gateway)!;
    let isAcknowledged = false;
    const done =
      tag % 2 === 0
        ? volume.writeAtomic(this.#offsetBytes, [next])
        : volume.compareAndWrite(this.#offsetBytes, [this.#content], [next]);
    void done.then(({ ok }) => {
      isAcknowledged = ok;
    });
    await world.runFor(prng.unit() * writeMsMax);
    const wasAcknowledged = isAcknowledged;
    const dead = prng.chance(0.5) ? [gateway] : cluster.bricks;
    for (const brick of dead) cluster.crash(brick);
    await world.runFor(prng.unit() * 100);
    for (const brick of dead) cluster.start(brick);
    await cluster.settled();
    const found = await this.#read();
    assert.ok(found.equals(next) || found.equals(this.#content), "half of a write");
    if (wasAcknowledged) assert.ok(found.equals(next), "an acknowledged write is lost");
    const isApplied = found.equals(next);
    this.#content = found;
    return isApplied ? "new" : "old";
  }

  /** Reads through any portal, as soon as the volume is served again. */
  async #read(): Promise<Buffer> {
    for (let attempt = 0; attempt < 50; attempt += 1) {
      const volume = this.cluster.volumeAt(this.prng.pick(this.cluster.bricks));
      const read = volume?.read(this.#offsetBytes, lengthBytes);
      const result = read && (await this.cluster.world.complete(read, 120_000));
      if (result?.ok) return Buffer.concat(result.buffers);
      // The brick does not know the volume yet, or no brick serves it.
      await this.cluster.world.runFor(200);
    }
    throw new Error("the volume cannot be read");
  }
}

for (const [where, offsetBytes] of Object.entries(offsets)) {
  for (const seed of [1, 2]) {
    test(`seed ${seed}: writes over several grains ${where} stay atomic in a crash`, async () => {
      const scene = new Scene(seed, offsetBytes);
      await scene.cluster.create();
      const outcomes = new Set<string>();
      for (let tag = 1; tag <= rounds; tag += 1) outcomes.add(await scene.round(tag));
      // Both outcomes must occur (write applied, write lost), or the crashes missed the write.
      assert.equal(outcomes.size, 2);
    });
  }
}
