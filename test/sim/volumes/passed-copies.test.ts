import assert from "node:assert/strict";
import { test } from "node:test";
import { ownLevels } from "../../../brick/rpc/feature-level.ts";
import { type BrickNumber, grainBytes } from "../../../brick/sizes.ts";
import { SimCluster, type SimClusterOptions } from "../sim-cluster.ts";
import { copiesOf } from "../testing/replication.ts";

/** Chunks that their first holder passes on (docs/internals/data-path.md). */

const passedPuts = 67;

/** A volume with three copies and its gateway on brick 1, and the links that chains have taken. */
async function begin(options: SimClusterOptions = {}) {
  const cluster = await SimCluster.start({ bricks: 3, copies: 3, ...options });
  await cluster.disk.writeText(1, 0, "attached");
  const links = new Set<string>();
  const lost = new Set<string>();
  cluster.world.network.filter = (from, to, { type, reply }) => {
    if (type !== passedPuts || reply) return true;
    links.add(`${from}>${to}`);
    return !lost.has(`${from}>${to}`);
  };
  return { cluster, links, lost };
}

test("a write is not answered while a passed-on copy is not durable", async () => {
  const { cluster, links } = await begin();
  // The map's entry waits for the same disk, so only the chunk is held up.
  const { chunks } = cluster.node(3).store;
  const put = chunks.put.bind(chunks);
  const held: Parameters<typeof put>[] = [];
  chunks.put = (...parameters) => void held.push(parameters);
  const asked = cluster.disk.askWrite(1, 1, "large", grainBytes);
  assert.equal(await cluster.answerTo(asked, 200), null);
  assert.deepEqual([...links], ["1>2", "2>3"]);
  chunks.put = put;
  for (const parameters of held) put(...parameters);
  assert.equal(await cluster.answerTo(asked), "good");
});

test("a passed-on copy survives a power cut at the moment of the answer", async () => {
  const { cluster, links } = await begin();
  for (const grain of [1, 2, 3]) {
    await cluster.disk.writeText(1, grain, `chunk ${grain}`, grainBytes);
  }
  assert.ok(links.has("2>3"));
  cluster.crash(1, 2, 3);
  await cluster.bringBack(1, 2, 3);
  assert.equal(await cluster.disk.readText(3, 3), "chunk 3");
  assert.deepEqual(copiesOf(cluster, 3).sort(), [1, 2, 3]);
  assert.equal(cluster.copiedBytes, 0);
});

test("a write gets all its copies although nothing can be passed on", async () => {
  const { cluster, links, lost } = await begin();
  lost.add("2>3");
  assert.equal(await cluster.answerTo(cluster.disk.askWrite(1, 1, "x", grainBytes), 1000), "good");
  assert.ok(links.has("2>3"));
  assert.deepEqual(copiesOf(cluster, 1).sort(), [1, 2, 3]);
});

test("a cluster with an older brick passes nothing on", async () => {
  const levelsOf = (brick: BrickNumber) => ({ ...ownLevels, newest: brick === 2 ? 2 : 1 });
  const { cluster, links } = await begin({ levelsOf });
  await cluster.disk.writeText(1, 1, "large", grainBytes);
  assert.deepEqual([links.size, copiesOf(cluster, 1).length], [0, 3]);
});

test("local copies go to all disks of the gateway's machine that have its class", async () => {
  const deviceClasses = ["ssd", "ssd", "hdd", "ssd", "ssd"] as const;
  const cluster = await SimCluster.start({ bricks: 5, machines: [..."aaabc"], deviceClasses });
  const local = new Set<string>();
  for (let grain = 0; grain < 48; grain += 2) {
    await cluster.disk.writeText(1, grain, `chunk ${grain}`, grainBytes);
    local.add(`${copiesOf(cluster, grain).filter((brick) => brick <= 3)}`);
  }
  assert.deepEqual([...local].sort(), ["1", "2"]);
});
