import assert from "node:assert/strict";
import { test } from "node:test";
import { type BrickNumber, MiB } from "../../../brick/sizes.ts";
import { SimCluster } from "../sim-cluster.ts";

/** All bricks lose power and restart at new addresses that the cluster state does not list. */

for (const seed of [70, 71, 72]) {
  test(`readdressed bricks reunite if each knows one peer's address (seed ${seed})`, async () => {
    const options = { bricks: 3, shardCount: 4, volumeBytes: 64 * MiB, copies: 2 };
    const cluster = new SimCluster({ seed, ...options });
    await cluster.create();
    await restartAll(cluster, () => cluster.moveAway());
    await cluster.world.runFor(60_000);
    assert.ok([...cluster.nodes.values()].every((node) => node.control.leader() === 0));

    const { peerAddress } = cluster.addressesOf(2);
    for (const brick of [1, 3]) cluster.nodes.get(brick)!.control.learnPeer(2, peerAddress);
    await cluster.world.runUntil(() => cluster.bricks.every((brick) => isKnown(cluster, brick)));
    await cluster.settled();
    // The new addresses are now stored, so the next restart needs no peer address.
    await restartAll(cluster, () => {});
    await cluster.settled();
  });
}

function isKnown(cluster: SimCluster, brick: BrickNumber): boolean {
  const known = cluster.anyNode()!.control.state().bricks[brick];
  return known?.peerAddress === cluster.addressesOf(brick).peerAddress;
}

async function restartAll(cluster: SimCluster, meanwhile: () => void): Promise<void> {
  for (const brick of cluster.bricks) cluster.crash(brick);
  meanwhile();
  for (const brick of cluster.bricks) cluster.start(brick);
  await cluster.world.runUntil(() => cluster.nodes.size === cluster.bricks.length);
}
