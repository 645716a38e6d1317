import assert from "node:assert/strict";
import { test } from "node:test";
import { replicasOf } from "../../../brick/cluster/cluster-state.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import { textBytes } from "../engine/known-disk.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { problemsAt } from "../testing/status.ts";
import { openStopped } from "../testing/stopped-files.ts";

/** A shard goes on while one of its bricks is down, and then all its other bricks are lost. */

const oneShardEach = { shardCount: 4, shardSpan: 1 };

test("with five bricks, only a rescue reads an outdated replica", async () => {
  await checkOutdatedReplica(await SimCluster.start({ bricks: 5, ...oneShardEach }));
});

test("a shutdown that begins with the witness leaves both replicas current", async () => {
  for (const first of [1, 2]) {
    const { cluster, witness } = await startWithWitness();
    const last = cluster.otherThan(first, witness);
    await cluster.disk.fill(4);
    await cluster.settled();
    for (const brick of [witness, first, last]) {
      await cluster.stop(brick);
      await cluster.run(10_000);
    }
    await cluster.boot(first, witness);
    await cluster.until(() => cluster.isDown(last));
    await cluster.disk.verify({ through: first });
  }
});

async function startWithWitness() {
  const cluster = await SimCluster.start({ bricks: 2, ...oneShardEach });
  const witness = await cluster.join({ witness: true });
  await cluster.until(() => cluster.state.bricks[witness]!.voter);
  return { cluster, witness };
}

/** Leaves the `outdated` brick running. It has missed a write, a snapshot and the clone "copy". */
async function loseCurrentReplicas(cluster: SimCluster) {
  await cluster.disk.writeText(1, 1, "old", grainBytes);
  await cluster.run(3000);
  const [shard] = cluster.state.volumes[volumeName]!.shards;
  const outdated = cluster.shard(shard).primary;
  await cluster.takeDown(outdated);
  await cluster.disk.writeText(cluster.otherThan(outdated), 1, "new", grainBytes);
  await cluster.clone("copy");
  const lost = replicasOf(cluster.shard(shard));
  for (const brick of lost) cluster.dismiss(brick);
  await cluster.boot(outdated);
  await cluster.until(() => lost.every((brick) => cluster.isDown(brick)));
  return { shard, outdated, lost };
}

async function checkOutdatedReplica(cluster: SimCluster): Promise<void> {
  const { shard, outdated, lost } = await loseCurrentReplicas(cluster);
  for (const number of lost) {
    const remove = "POST /v1/bricks/{number}/remove";
    const refusal = await cluster.refusal(remove, { number, lost: true });
    assert.match(refusal, /the only current address map of disk0, copy.*--accept-loss$/);
    await cluster.api(remove, { number, lost: true, acceptLoss: true });
  }
  await cluster.run(60_000);
  for (const disk of cluster.disks.values()) {
    assert.equal(await cluster.answerTo(disk.askRead(outdated, 1)), null, disk.name);
  }
  const [problem] = await problemsAt(cluster, outdated);
  assert.match(problem!.advice, /restore disk0, copy from backups.*`endisk rescue`/);

  const survivors = [...cluster.nodes.keys()];
  cluster.kill(...survivors);
  const stopped = await openStopped(cluster, survivors);
  const rescued = stopped.volume(stopped.state.volumes[volumeName]!);
  const [run] = await rescued.read(rescued.lookup(1, 1)[0]!);
  assert.deepEqual(run!.content, textBytes("old", grainBytes));
  assert.partialDeepStrictEqual(stopped.freshnessOf(rescued), { isOutdated: true });

  await cluster.boot(...survivors);
  await cluster.until(() => survivors.every((brick) => cluster.isLeased(brick)));
  const restored = await cluster.volume("restored", { copies: 1, filledGrains: 2 });
  await cluster.destroyVolume("copy");
  await cluster.api("POST /v1/snapshots/{name}/delete", { name: "copy" });
  await cluster.destroyVolume(volumeName);
  await cluster.until(() => cluster.shard(shard).restartedIn !== undefined);
  await restored.verify();
}
