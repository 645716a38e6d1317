import assert from "node:assert/strict";
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { buildVersion } from "../../brick/build-version-io.ts";
import { MiB } from "../../brick/sizes.ts";
import { VerifiedLoad } from "../harness/load/verified-load-io.ts";
import { RealCluster, targetOf } from "../harness/real-cluster-io.ts";

/**
 * The part of `npm test` that runs real bricks: three processes, written to over iSCSI by END's own
 * initiator. It needs no other program, and no root.
 */

const bricks = [1, 2, 3];
const cluster = new RealCluster({ restart: false, volumes: ["disk0:1GiB"], capacity: "1GiB" });

before(() => cluster.start());
after(() => cluster.dispose());

function startLoad(area: number): VerifiedLoad {
  const load = new VerifiedLoad({
    portals: bricks.map((number) => cluster.portal(number)),
    target: targetOf("disk0"),
    areaBytes: 16 * MiB,
    offsetBytes: area * 16 * MiB,
    depth: 8,
    seed: 1 + area,
  });
  load.start();
  return load;
}

test("the command line and every brick report the same version and commit", async () => {
  assert.equal((await cluster.endisk("--version")).trim(), buildVersion);
  const builds = (await cluster.status()).bricks.map(({ build }) => build);
  assert.deepEqual(builds, [buildVersion, buildVersion, buildVersion]);
});

test("other users cannot read any file of a brick", () => {
  const folder = cluster.brickFolder(1);
  const names = readdirSync(folder, { recursive: true, encoding: "utf8" });
  const modeOf = (name: string) => statSync(join(folder, name), { throwIfNoEntry: false })?.mode;
  assert.ok(names.length > 10);
  assert.deepEqual(
    names.filter((name) => ((modeOf(name) ?? 0) & 0o077) !== 0),
    [],
  );
});

test("every acknowledged write survives when all bricks are killed at once", async (t) => {
  const load = startLoad(0);
  t.after(() => load.stop());
  assert.ok(await load.progress(300), "the load starts");
  await cluster.killAll(bricks);
  assert.deepEqual((await load.stop()).violations, []);
  await cluster.start();
  assert.deepEqual(await load.verify(cluster.portal(2)), []);
});

test("a host fails over when its brick is killed, and loses no acknowledged write", async (t) => {
  const load = startLoad(1);
  t.after(() => load.stop());
  assert.ok(await load.progress(300), "the load starts");
  cluster.kill(1);
  assert.ok(await load.progress(300), "the load continues through another portal");
  const { violations, disconnects } = await load.stop();
  assert.deepEqual(violations, []);
  assert.ok(disconnects > 0, "the host was connected to the killed brick");
  cluster.restartBrick(1);
  await cluster.waitHealthy(1);
  assert.deepEqual(await load.verify(cluster.portal(1)), []);
});
