import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { replay } from "../exchanges/replay.ts";
import { clusterScene } from "../exchanges/scene.ts";
import { storiesOver } from "../exchanges/stories.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";

/** Replays the iSCSI exchanges in test/exchanges/ against a cluster of three bricks. */

const stories = storiesOver("cluster");
/** Exchanges that stop bricks run last, so that they don't disturb the others. */
const stopsBricks = ({ story }: (typeof stories)[number]) =>
  story.steps.some((step) => step.kind === "brick");
const ordered = [
  ...stories.filter((story) => !stopsBricks(story)),
  ...stories.filter((story) => stopsBricks(story)),
];

describe("exchanges with a cluster", () => {
  const volumes = stories.flatMap(({ story }) => story.volumes);
  const cluster = new RealCluster({
    restart: false,
    volumes: volumes.map(({ name, size }) => `${name}:${size}`),
  });
  before(async () => {
    assert.equal(new Set(volumes.map(({ name }) => name)).size, volumes.length, "one name each");
    await cluster.start();
  });
  after(() => cluster.dispose());

  for (const telling of ordered) {
    const { file, story } = telling;
    test(`${file}: ${story.title}`, async () => {
      if (stopsBricks(telling)) await mayLoseABrick(cluster);
      await replay(story, clusterScene(cluster));
    });
  }
});

/**
 * Waits until one brick may fail. A new cluster has only one voter, and a restarted brick has stale
 * replicas.
 */
async function mayLoseABrick(cluster: RealCluster): Promise<void> {
  await cluster.waitFor("three voters and every shard whole", async () => {
    const { bricks, shards } = await cluster.status();
    return bricks.filter((brick) => brick.voter).length === 3 && shards.healthy === shards.total;
  });
}
