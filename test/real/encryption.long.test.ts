import assert from "node:assert/strict";
import { after, test } from "node:test";
import { VerifiedLoad } from "../harness/load/verified-load-io.ts";
import { RealCluster, targetOf } from "../harness/real-cluster-io.ts";

const bricks = [1, 2, 3];
const cluster = new RealCluster({ restart: false, volumes: ["disk0:1GiB"], capacity: "1GiB" });

after(() => cluster.dispose());

/** Returns, for each brick, how many peer connections it has and how many are encrypted. */
async function connections(): Promise<[number, number][]> {
  const found = bricks.map(async (number): Promise<[number, number]> => {
    const all = await cluster.metric(number, "endisk_brick_connections");
    return [all, await cluster.metric(number, "endisk_brick_connections_encrypted")];
  });
  return Promise.all(found);
}

async function waitEncrypted(wanted: readonly number[]): Promise<void> {
  let seen = "";
  const holds = async () => {
    const now = await connections();
    seen = JSON.stringify(now);
    return now.every(([all, encrypted], at) => all === 2 && encrypted === wanted[at]);
  };
  await cluster.waitFor(`encrypted ${wanted}`, holds, { found: () => `but ${seen}` });
}

test("encryption between bricks is switched on brick by brick, under load", async () => {
  await cluster.start();
  await waitEncrypted([0, 0, 0]);
  const load = new VerifiedLoad({
    portals: bricks.map((number) => cluster.portal(number)),
    target: targetOf("disk0"),
    areaBytes: 2 ** 26,
    depth: 8,
    seed: Number(process.env.SEED ?? 1),
  });
  load.start();
  const restartEncrypting = async (number: number) => {
    assert.ok(await load.progress(200), "the load makes progress");
    cluster.signal(number, "SIGTERM");
    await cluster.waitGone(number);
    cluster.restartBrick(number, ["--peer-encryption", "on"]);
    await cluster.waitHealthy(number);
  };
  // A connection is encrypted if either of its bricks requires it.
  await restartEncrypting(2);
  await waitEncrypted([1, 2, 1]);
  await restartEncrypting(3);
  await waitEncrypted([2, 2, 2]);
  const report = await load.stop();
  assert.deepEqual(report.violations, [], JSON.stringify(report));
  assert.deepEqual(await load.verify(cluster.portal(1)), []);
});
