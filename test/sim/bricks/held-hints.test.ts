import assert from "node:assert/strict";
import { test } from "node:test";
import { type BrickNumber, grainBytes, KiB } from "../../../brick/sizes.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { bricksWith, collectUntil, extentsOf, keyOf } from "../testing/replication.ts";

/**
 * A primary dies before it has stored a small write, and its backup replica commits the write. A
 * fallback holds back the hint that corrects the holders. Nothing may list the dead brick anew.
 */

const grain = 5;
const lengthBytes = 16 * KiB;
const absent = 1;

interface Scene {
  readonly cluster: SimCluster;
  readonly primary: BrickNumber;
  /** The brick that has got the chunk in place of the absent one. */
  readonly standIn: BrickNumber;
}

const extentsIn = (cluster: SimCluster) => extentsOf(cluster).filter((it) => it.grain >= grain);

/** Brick 1 is alone on its machine, and the other machine has three bricks. */
async function holdHint(): Promise<Scene> {
  const machines = [..."abbbc"];
  const cluster = await SimCluster.start({ machines, bricks: 4, shardCount: 1, gcEveryMs: 500 });
  const witness = await cluster.join({ witness: true });
  await cluster.until(() => cluster.state.bricks[witness]!.voter);
  await cluster.disk.writeText(absent, 0, "first");
  await cluster.until(() => cluster.shard().primary === absent && cluster.isWhole());
  const primary = cluster.shard().members.find((brick) => brick !== absent)!;
  cluster.sicken(absent, Number.POSITIVE_INFINITY, 1000);
  cluster.disk.askWrite(absent, grain, "inherited", lengthBytes);
  await cluster.run(50);
  await cluster.takeDown(absent);
  await cluster.poll(() => extentsIn(cluster).length > 0);
  assert.deepEqual(extentsIn(cluster)[0]!.holders.toSorted(), [absent, primary]);
  const having = bricksWith(cluster, keyOf("inherited", lengthBytes));
  const standIn = having.find((brick) => brick !== primary);
  assert.ok(standIn, "the hint names a second brick");
  return { cluster, primary, standIn };
}

const pin = ({ cluster }: Scene, brick: BrickNumber) =>
  cluster.api("POST /v1/volumes/{name}/pin", { name: volumeName, brick });

/** All that make a new entry from a record's holders. */
const proposers: Record<string, (scene: Scene) => Promise<unknown>> = {
  "a pinned copy": (scene) => pin(scene, scene.standIn),
  "a drain": ({ cluster, primary }) =>
    cluster.api("POST /v1/bricks/{number}/drain", { number: primary }),
  "a further copy": ({ cluster }) =>
    cluster.submit({ type: "protectVolume", name: volumeName, copies: 3 }),
  "a round of marks": ({ cluster }) => {
    const { marked } = cluster.state.gc;
    return collectUntil(cluster, () => cluster.state.gc.marked > marked + 2);
  },
  "a copy by reference": async ({ cluster: { disk, world }, primary }) => {
    const source = { uuid: disk.record.uuid, offsetBytes: grain * grainBytes };
    const copying = (await disk.open(primary)).copyFrom(source, 20 * grainBytes, grainBytes);
    assert.ok((await world.complete(copying)).ok);
  },
  "a snapshot's record": async ({ cluster, primary }) => {
    await cluster.snapshot("kept");
    await cluster.disk.writeText(primary, grain, "later");
  },
  // Compaction and coding replace records in the same way. A code needs three machines.
  "a rewrite that compresses": ({ cluster }) =>
    cluster.api("POST /v1/volumes/{name}/set", { name: volumeName, compress: true, now: true }),
  "a move during which the brick returns": async (scene) => {
    const { cluster } = scene;
    await pin(scene, scene.standIn);
    await cluster.untilTrace("repair.copying");
    await cluster.boot(absent);
  },
};

for (const [proposer, propose] of Object.entries(proposers)) {
  test(`${proposer} does not list a brick that a held hint removes`, async () => {
    const scene = await holdHint();
    const { cluster, standIn } = scene;
    await propose(scene);
    await cluster.run(3000);
    // A write outdates the fallback, so the hint commits at the latest now.
    await cluster.disk.writeText(standIn, 0, "last");
    const extents = extentsIn(cluster);
    assert.ok(extents.length > 0);
    for (const { key, holders } of extents) {
      const lacking = holders.filter((brick) => !bricksWith(cluster, key).includes(brick));
      assert.deepEqual(lacking, []);
    }
  });
}
