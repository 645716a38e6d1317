import assert from "node:assert/strict";
import { test } from "node:test";
import { grainBytes } from "../../../brick/sizes.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { bricksWith, collectUntil, extentsOf, keyOf } from "../testing/replication.ts";

/** Garbage collection goes on without a shard, and spares all that the shard may name. */

const numbered = (name: string) => Array.from({ length: 8 }, (_, at) => `${name} ${at}`);
const [own, equal, junk] = [numbered("own"), numbered("equal"), numbered("junk")];

function placesOf(cluster: SimCluster, texts: readonly string[]): number[][] {
  return texts.map((text) => bricksWith(cluster, keyOf(text, grainBytes)));
}

/**
 * Takes both replicas of the first volume's shard down. Volume `live` is in another shard, and has
 * written some of the same chunks first.
 */
async function withoutShard(transferAfterMs: number) {
  const timing = { transferAfterMs };
  const options = { bricks: 5, shardCount: 4, shardSpan: 1, gcEveryMs: 200, timing };
  const cluster = await SimCluster.start(options);
  await cluster.disk.writeText(1, 0, "first");
  await cluster.run(3000);
  const { members } = cluster.shard(cluster.disk.record.shards[0]);
  const other = cluster.otherThan(...members);
  const live = await cluster.volume("live");
  for (const [at, text] of equal.entries()) await live.writeText(other, at, text, grainBytes);
  for (const [at, text] of [...own, ...equal].entries()) {
    await cluster.disk.writeText(1, at, text, grainBytes);
  }
  await cluster.run(3000);
  const named = extentsOf(cluster)
    .filter(({ branch }) => branch === cluster.disk.record.branch)
    .flatMap(({ key, holders }) => holders.map((brick) => ({ key, brick })))
    .filter(({ brick }) => !members.includes(brick));
  assert.ok(named.length > 4, "other bricks have chunks of the shard");
  await cluster.takeDown(...members);
  return { cluster, live, members, other, named };
}

/** Deletes all data but the first volume's, and waits until the newer ones have been swept. */
async function collectAround({ cluster, live, other, named }: Scene) {
  const isSpared = () =>
    [...cluster.nodes.values()].every(({ store }) => store.protection.sparedSince > 0);
  await collectUntil(cluster, isSpared);
  for (const [at, text] of junk.entries()) await live.writeText(other, 20 + at, text, grainBytes);
  // A brick must remember what it has spared, or it would now spare the junk as well.
  cluster.node(other).store.checkpoint();
  await cluster.run(500);
  cluster.crash(other);
  await cluster.boot(other);
  await live.unmapText(other, 0);
  await cluster.destroyVolume("live");
  await cluster.poll(() => placesOf(cluster, junk).flat().length === 0);
  const { marked } = cluster.state.gc;
  await collectUntil(cluster, () => cluster.state.gc.marked > marked + 5);
  for (const { key, brick } of named) assert.ok(bricksWith(cluster, key).includes(brick));
}

type Scene = Awaited<ReturnType<typeof withoutShard>>;

test("garbage is collected while a shard stays unavailable, and it returns with all its data", async () => {
  const scene = await withoutShard(3000);
  const { cluster, members, other } = scene;
  await collectAround(scene);
  await cluster.bringBack(...members);
  await cluster.until(() => cluster.state.gc.skipped === undefined);
  await cluster.disk.verify({ through: other });
});

test("garbage is collected beside a lost shard, whose chunks go only with its volume", async () => {
  const scene = await withoutShard(Number.POSITIVE_INFINITY);
  const { cluster, members } = scene;
  for (const number of members) {
    cluster.gone.set(number, 0);
    await cluster.api("POST /v1/bricks/{number}/remove", { number, lost: true, acceptLoss: true });
  }
  await cluster.run(10_000);
  await collectAround(scene);
  await cluster.destroyVolume(volumeName);
  await cluster.poll(() => placesOf(cluster, [...own, ...equal]).flat().length === 0);
});
