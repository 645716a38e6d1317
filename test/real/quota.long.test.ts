import assert from "node:assert/strict";
import { after, test } from "node:test";
import { MiB } from "../../brick/sizes.ts";
import { VerifiedLoad } from "../harness/load/verified-load-io.ts";
import { RealCluster, targetOf } from "../harness/real-cluster-io.ts";

const cluster = new RealCluster({ restart: false, volumes: ["films:1GiB", "other:1GiB"] });
after(() => cluster.dispose());

/** DATA PROTECT, SPACE ALLOCATION FAILED WRITE PROTECT. */
const noSpace = "sense 7/27/07";

test("a project at its quota loses nothing when its gateway is killed, and others write on", async (t) => {
  await cluster.start();
  await cluster.waitFullyReplicated();
  await cluster.endisk("project", "create", "lab", "--quota", "8MiB");
  await cluster.endisk("volume", "move", "films", "--project", "lab");
  const startLoad = (volume: string) => {
    const load = new VerifiedLoad({
      portals: [1, 2, 3].map((number) => cluster.portal(number)),
      target: targetOf(volume),
      areaBytes: 16 * MiB,
      depth: 4,
      commandsPerSecond: 100,
      seed: Number(process.env.SEED ?? 1),
      start: "zeros",
    });
    load.start();
    t.after(() => load.stop());
    return load;
  };
  const [tenant, other] = [startLoad("films"), startLoad("other")];
  const awaitRefusals = () => {
    const count = () => tenant.report.refusals[noSpace] ?? 0;
    const goal = count() + 50;
    return cluster.waitFor("refused writes", async () => count() >= goal);
  };
  await awaitRefusals();
  const { writes } = tenant.report;
  assert.ok((await cluster.status()).health.problems.some(({ code }) => code === "quota_reached"));

  const gateway = (await cluster.callApi("GET /v1/volumes/{name}", { name: "films" })).servedBy!;
  cluster.kill(gateway);
  await cluster.waitGone(gateway);
  await awaitRefusals();
  assert.ok(await tenant.progress(100), "reads go on");
  assert.ok(await other.progress(100));
  cluster.restartBrick(gateway);
  await cluster.waitHealthy(gateway);
  await cluster.waitFullyReplicated();
  await awaitRefusals();
  assert.equal(tenant.report.writes, writes, "the quota holds through the failover");

  await cluster.endisk("project", "set", "lab", "--quota", "1GiB");
  await cluster.waitFor("writes", async () => tenant.report.writes > writes + 100);
  for (const load of [tenant, other]) {
    t.diagnostic(JSON.stringify(await load.stop()));
    assert.deepEqual(await load.verify(cluster.portal(gateway)), []);
  }
  assert.equal(other.report.refusals[noSpace], undefined);
});
