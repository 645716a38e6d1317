import assert from "node:assert/strict";
import { after, test } from "node:test";
import { MiB } from "../../brick/sizes.ts";
import { VerifiedLoad } from "../harness/load/verified-load-io.ts";
import { RealCluster, targetOf } from "../harness/real-cluster-io.ts";
import { sized } from "../tiers/run-size.ts";

const cluster = new RealCluster({ bricks: 2, volumes: ["disk0:1GiB"], capacity: "512MiB" });
after(() => cluster.dispose());

test("after force-quorum, the survivor of two bricks serves, and a new brick can join", async () => {
  await cluster.startSeparately();
  const load = new VerifiedLoad({
    portals: [cluster.portal(1)],
    target: targetOf("disk0"),
    areaBytes: 16 * MiB,
    depth: 4,
    commandsPerSecond: 500,
    seed: 44,
  });
  load.start();
  assert.ok(await load.progress(sized({ gate: 100, release: 500 })));
  assert.deepEqual((await load.stop()).violations, []);
  await cluster.killAll([1]);

  await cluster.endisk("force-quorum", "--accept-loss", "--lost", "1");
  assert.deepEqual(await load.verify(cluster.portal(2)), []);

  cluster.restartBrick(1);
  await cluster.waitForLine(/brick 1 was given up by/);

  await cluster.startBrick(3, 2);
  await cluster.waitHealthy(3);
  await cluster.waitFor("two copies again", async () => {
    const { problems } = (await cluster.callApi("GET /v1/status")).health;
    const codes = problems.filter(({ severity }) => severity !== "info").map(({ code }) => code);
    return codes.includes("split_brain") && !codes.includes("brick_removed");
  });
  assert.deepEqual(await load.verify(cluster.portal(3)), []);
});
