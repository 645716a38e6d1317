import assert from "node:assert/strict";
import { after, test } from "node:test";
import { MiB } from "../../brick/sizes.ts";
import { VerifiedLoad } from "../harness/load/verified-load-io.ts";
import { RealCluster, targetOf } from "../harness/real-cluster-io.ts";

const cluster = new RealCluster({ bricks: 5, restart: false, volumes: ["disk0:1GiB"] });
after(() => cluster.dispose());

test("a volume in use gets a third copy even if its gateway is killed meanwhile", async () => {
  await cluster.start();
  await cluster.waitFullyReplicated();
  const load = new VerifiedLoad({
    portals: [2, 3, 4].map((number) => cluster.portal(number)),
    target: targetOf("disk0"),
    areaBytes: 32 * MiB,
    depth: 4,
    commandsPerSecond: 200,
    seed: Number(process.env.SEED ?? 1),
  });
  load.start();
  assert.ok(await load.progress(500));
  const show = () => cluster.callApi("GET /v1/volumes/{name}", { name: "disk0" });
  const { servedBy, copies, copiesMade } = await cluster.callApi("POST /v1/volumes/{name}/set", {
    name: "disk0",
    copies: 3,
  });
  assert.ok(servedBy !== undefined);
  assert.deepEqual([copies, copiesMade], [3, 2]);
  cluster.kill(servedBy);
  await cluster.waitGone(servedBy);
  assert.ok(await load.progress(200));
  cluster.restartBrick(servedBy);
  await cluster.waitHealthy(servedBy);
  await cluster.waitFor("three copies", async () => (await show()).copiesMade === 3);
  const report = await load.stop();
  assert.deepEqual(report.violations, []);
  // Any two bricks may die now.
  for (const brick of [1, 2]) cluster.kill(brick);
  assert.deepEqual(await load.verify(cluster.portal(5)), []);
});
