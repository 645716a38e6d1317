import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, KiB } from "../../../brick/sizes.ts";
import { sized } from "../../tiers/run-size.ts";
import { SimCluster } from "../sim-cluster.ts";

/** Commands on bricks whose index is not in memory: each read of it takes 0.5 ms. */

const bricks = [1, 2];
const phaseCommands = 256;
const grainCount = 2 * phaseCommands;

const contentOf = (grain: number, round: number, lengthBytes: number) =>
  new Prng(2 * grain + round + 1).fill(Buffer.alloc(lengthBytes));

/** Two bricks that have restarted, so that no cache knows the grains that were written before. */
async function startCold(lengthBytes: number): Promise<SimCluster> {
  // The scrub's look-ups would count as those of the commands.
  const healOptions = { scrubBytesPerSecondMin: 1, scrubPeriodMs: Number.POSITIVE_INFINITY };
  const cluster = await SimCluster.start({ bricks: bricks.length, healOptions });
  await cluster.disk.writeText(1, grainCount, "attached");
  await measure(cluster, 0, grainCount, 32, (grain) => write(cluster, grain, 0, lengthBytes));
  await cluster.run(1000);
  for (const brick of bricks) cluster.node(brick).store.checkpoint();
  await cluster.run(1000);
  cluster.crash(...bricks);
  await cluster.boot(...bricks);
  await cluster.disk.writeText(1, grainCount, "attached again");
  // The work that follows a start reads the index, too.
  await cluster.run(60_000);
  for (const brick of bricks) cluster.world.machine(brick).disk.dials.kvColdChance = 1;
  return cluster;
}

async function write(cluster: SimCluster, grain: number, round: number, lengthBytes: number) {
  const bytes = contentOf(grain, round, lengthBytes);
  const done = await cluster.volumeAt(1)!.write(grain * grainBytes, [bytes]);
  assert.deepEqual(done, { ok: true });
}

async function read(cluster: SimCluster, grain: number, round: number) {
  const found = await cluster.volumeAt(1)!.read(grain * grainBytes, 4 * KiB);
  assert.ok(found.ok && Buffer.concat(found.buffers).equals(contentOf(grain, round, 4 * KiB)));
}

/** Runs one command on each of `count` grains, in a scattered order. */
async function measure(
  cluster: SimCluster,
  firstGrain: number,
  count: number,
  depth: number,
  command: (grain: number) => Promise<void>,
) {
  const { world } = cluster;
  const counts = bricks.map((brick) => world.machine(brick).disk.kv("index")!.reads);
  for (const reads of counts) Object.assign(reads, { blockingKeys: 0, onThreads: 0 });
  const sinceMs = world.clock.nowMs;
  let begun = 0;
  const runner = async () => {
    while (begun < count) {
      begun += 1;
      await command(firstGrain + ((begun * 37) % count));
    }
  };
  await world.complete(Promise.all(Array.from({ length: depth }, runner)));
  const perSecond = Math.round((1000 * count) / (world.clock.nowMs - sinceMs));
  // Backup replicas apply the last entries a little later.
  await cluster.run(200);
  const blocking = counts.reduce((sum, reads) => sum + reads.blockingKeys, 0);
  const eachBrick = counts.map((reads) => reads.onThreads / count);
  return { perSecond, blocking, eachBrick };
}

for (const kind of ["read", "write"] as const) {
  for (const chunkKiB of sized({ gate: [kind === "read" ? 64 : 4], release: [4, 64] })) {
    const name = `${kind}s, in chunks of ${chunkKiB} KiB`;
    test(`a slow index blocks no brick, and is read in parallel: ${name}`, async (t) => {
      const cluster = await startCold(chunkKiB * KiB);
      const command = (grain: number) =>
        kind === "read" ? read(cluster, grain, 0) : write(cluster, grain, 1, chunkKiB * KiB);
      const alone = await measure(cluster, 0, phaseCommands, 1, command);
      const deep = await measure(cluster, phaseCommands, phaseCommands, 32, command);
      t.diagnostic(JSON.stringify({ alone, deep }));
      for (const { blocking, eachBrick } of [alone, deep]) {
        assert.equal(blocking, 0);
        // A write has a copy on each brick. A read may ask one for the map and one for the chunk.
        const reads = kind === "write" ? Math.max(...eachBrick) : eachBrick[0]! + eachBrick[1]!;
        // An overwrite also looks up the chunk that it releases, after its answer.
        const expected = kind === "write" ? 3 : 2;
        assert.ok(Math.abs(reads - expected) <= 0.5, `${reads} index reads for each command`);
      }
      assert.ok(deep.perSecond >= 4 * alone.perSecond, `${deep.perSecond}, ${alone.perSecond}`);
      const round = kind === "write" ? 1 : 0;
      await measure(cluster, 0, grainCount, 32, (grain) => read(cluster, grain, round));
    });
  }
}

test("the scrub does not block a brick whose index is slow", async () => {
  const cluster = await startCold(4 * KiB);
  let verified = 0;
  const { blocking } = await measure(cluster, 0, 1, 1, async () => {
    verified = (await cluster.node(1).store.upkeep.scrubStep(2 ** 30)).chunksVerified;
  });
  assert.ok(verified > 0);
  assert.equal(blocking, 0);
});
