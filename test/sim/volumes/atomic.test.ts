import assert from "node:assert/strict";
import { test } from "node:test";
import { grainsPerShardRun } from "../../../brick/cluster/cluster-state.ts";
import { grainBytes, KiB } from "../../../brick/sizes.ts";
import { sized } from "../../tiers/run-size.ts";
import { SimCluster, someSeeds, volumeName } from "../sim-cluster.ts";

/** Atomic writes stay atomic when their gateway dies or all bricks lose power. */

const runBytes = grainsPerShardRun * grainBytes;
const lengthBytes = 300 * KiB;
const offsets = { "of one shard": 40 * KiB, "of two shards": runBytes - 100 * KiB };
const rounds = sized({ gate: 6, release: 20 });
/** Most writes are applied within this time if nothing crashes. */
const writeMsMax = 9;

/** Crashes bricks `afterMs` into a write, and returns which content the range has then. */
async function crashWrite(
  cluster: SimCluster,
  offsetBytes: number,
  afterMs: number,
  tag: number,
): Promise<"old" | "new"> {
  const { world, disk } = cluster;
  const { prng } = world;
  const read = () =>
    disk.read(offsetBytes, lengthBytes, { through: prng.pick(cluster.bricks), retry: true });
  // Read first, so that some brick becomes the volume's gateway.
  const content = await read();
  const gateway = cluster.volumeHolder(volumeName)!;
  const next = Buffer.alloc(lengthBytes, tag);
  const volume = cluster.volumeAt(gateway)!;
  let isAcknowledged = false;
  const done =
    tag % 2 === 0
      ? volume.writeAtomic(offsetBytes, [next])
      : volume.compareAndWrite(offsetBytes, [content], [next]);
  void done.then(({ ok }) => {
    isAcknowledged = ok;
  });
  await world.runFor(afterMs);
  const wasAcknowledged = isAcknowledged;
  const dead = prng.chance(0.5) ? [gateway] : cluster.bricks;
  cluster.crash(...dead);
  await world.runFor(prng.unit() * 100);
  await cluster.bringBack(...dead);
  const found = await read();
  assert.ok(found.equals(next) || found.equals(content), "half of a write");
  if (wasAcknowledged) assert.ok(found.equals(next), "an acknowledged write is lost");
  return found.equals(next) ? "new" : "old";
}

for (const [where, offsetBytes] of Object.entries(offsets)) {
  for (const seed of someSeeds(2)) {
    test(`seed ${seed}: writes over several grains ${where} stay atomic in a crash`, async () => {
      const cluster = await SimCluster.start({ seed });
      const outcomes = new Set<string>();
      for (let tag = 1; tag <= rounds; tag += 1) {
        // The crashes move through the write, from its start to long after its end.
        const afterMs = tag === rounds ? 1000 : (writeMsMax * (tag - 1)) / rounds;
        outcomes.add(await crashWrite(cluster, offsetBytes, afterMs, tag));
      }
      // Both outcomes must occur (write applied, write lost), or the crashes missed the write.
      assert.equal(outcomes.size, 2);
    });
  }
}
