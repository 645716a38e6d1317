import assert from "node:assert/strict";
import { test } from "node:test";
import { SimCluster } from "../sim-cluster.ts";
import { metricsAt } from "../testing/metrics.ts";
import { eventTexts, statusAt, untilProblems } from "../testing/status.ts";

/** What the API and the metrics show of sick disks, and of the volumes that bricks serve. */

for (const [code, addedMs, isUp] of [
  ["disk_slow", 500, true],
  ["disk_hung", Infinity, false],
] as const) {
  test(`${code} is the only problem until the disk is well again`, async () => {
    const cluster = await SimCluster.start();
    const { world, raftLeader: well } = cluster;
    const sick = cluster.otherThan(well);
    world.machine(sick).disk.sickness = { addedMs, untilMs: world.clock.nowMs + 40_000 };
    await cluster.run(25_000);
    const [problem] = await untilProblems(cluster, well, [code], 0);
    assert.equal(problem!.subject, `brick ${sick}`);
    assert.ok(problem!.since);
    const brick = await cluster.at(well).api("GET /v1/bricks/{number}", { number: sick });
    assert.deepEqual([brick.condition, brick.reachable, !!brick.bypassed], [code, isUp, isUp]);
    assert.ok(metricsAt(cluster, sick).endisk_disk_probe_seconds! >= 0.5);
    assert.equal(metricsAt(cluster, well).endisk_bricks_bypassed, Number(isUp));
    await untilProblems(cluster, well, []);
    assert.equal(eventTexts(cluster, "disk_recovered").length, 1);
  });
}

test("status counts each brick's volumes, and shows whether they are balanced", async () => {
  const cluster = await SimCluster.start();
  await cluster.world.complete(cluster.volumeAt(1)!.read(0, 4096), 60_000);
  assert.equal((await cluster.api("GET /v1/settings")).balanceVolumes, true);
  await cluster.api("POST /v1/settings", { balanceVolumes: false });
  const { bricks, balanceVolumes } = await statusAt(cluster);
  assert.deepEqual(
    bricks.map(({ servedVolumes }) => servedVolumes),
    [1, 0, 0],
  );
  assert.equal(balanceVolumes, false);
  assert.deepEqual(eventTexts(cluster, "settings_changed"), [
    "from now on volume balancing is off",
  ]);
  // A script may send back the settings that it has read.
  const changed = { ...(await cluster.api("GET /v1/settings")), backgroundPercent: 20 };
  assert.deepEqual(await cluster.api("POST /v1/settings", changed), changed);
  await assert.rejects(cluster.api("POST /v1/settings", { silentAfterSeconds: 7 }), /follows/);
});
