import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { SimCluster, someSeeds } from "../sim-cluster.ts";

/** All bricks lose power and restart at new addresses that the cluster state does not list. */

for (const seed of someSeeds(3)) {
  test(`readdressed bricks reunite if each knows one peer's address (seed ${seed})`, async () => {
    const cluster = await SimCluster.start({ seed });
    cluster.crash(...cluster.bricks);
    cluster.moveAway();
    await cluster.boot(...cluster.bricks);
    await cluster.run(60_000);
    assert.ok([...cluster.nodes.values()].every((node) => node.control.leader() === 0));

    const { peerAddress } = cluster.addressesOf(2);
    for (const brick of [1, 3]) cluster.node(brick).control.learnPeer(2, peerAddress);
    await cluster.until(() => cluster.bricks.every((brick) => isKnown(cluster, brick)));
    await cluster.settled();
    // The new addresses are now stored, so the next restart needs no peer address.
    await cluster.reboot(...cluster.bricks);
  });
}

function isKnown(cluster: SimCluster, brick: BrickNumber): boolean {
  const known = cluster.state.bricks[brick];
  return known?.peerAddress === cluster.addressesOf(brick).peerAddress;
}
