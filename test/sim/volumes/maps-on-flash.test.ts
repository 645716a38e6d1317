import assert from "node:assert/strict";
import { test } from "node:test";
import { ownLevels } from "../../../brick/rpc/feature-level.ts";
import { type BrickNumber, grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import { bestPortalOf } from "../../../control/dashboard/page/cluster/portals.ts";
import { releaseTest } from "../../tiers/run-size.ts";
import { SimCluster, type SimClusterOptions, volumeName } from "../sim-cluster.ts";

const flash = [1, 3, 5];
const spinning = [2, 4, 6];

/** Three machines with flash and a spinning disk each. The host logs in at brick 2, which spins. */
async function sceneWith(options: SimClusterOptions = {}) {
  const deviceClasses: ("ssd" | "hdd")[] = ["ssd", "hdd", "ssd", "hdd", "ssd", "hdd"];
  const machines = [..."aabbcc"];
  const layout = { bricks: 6, shardCount: 2, machines, deviceClasses };
  const cluster = await SimCluster.start({ ...layout, ...options });
  await cluster.disk.open(2);
  await cluster.run(2000);
  await cluster.settled();
  await cluster.disk.fill(8, { through: 2 });
  await cluster.disk.scatter({ through: 2 }, 40);
  return { cluster, deviceClasses };
}

function viewsOf({ state }: SimCluster): string[] {
  return state.shards.map(({ primary, members }) => `${primary}: ${members}`);
}

function isLedOnFlash(cluster: SimCluster, leader: BrickNumber): boolean {
  const isRight = cluster.state.shards.every(
    ({ primary, members }) => primary === leader && members.every((it) => flash.includes(it)),
  );
  return isRight && cluster.isWhole();
}

test("small writes wait for no spinning disk, not even that of their gateway", async () => {
  const { cluster } = await sceneWith();
  assert.equal(cluster.volumeHolder(volumeName), 2);
  assert.ok(isLedOnFlash(cluster, 1), `${viewsOf(cluster)}`);
  const seekMs = 50;
  for (const brick of spinning) cluster.sicken(brick, seekMs, 60_000);
  const { clock } = cluster.world;
  for (let grain = 0; grain < 50; grain += 1) {
    const sinceMs = clock.nowMs;
    await cluster.disk.write(grain * grainBytes, 4 * KiB, { through: 2 });
    assert.ok(clock.nowMs - sinceMs < seekMs, `${clock.nowMs - sinceMs} ms`);
  }
});

test("the dashboard's attach page names a portal on flash, while one is up", async () => {
  const deviceClasses = ["hdd", "hdd", "ssd"] as const;
  const cluster = await SimCluster.start({ deviceClasses, machines: [..."abb"] });
  const named = async () => {
    const { bricks, ...overview } = await cluster.at(1).api("GET /v1/status");
    const byNumber = Object.fromEntries(bricks.map((brick) => [brick.number, brick]));
    return bestPortalOf({ overview, bricks: byNumber }).number;
  };
  assert.equal(await named(), 3);
  await cluster.takeDown(3);
  assert.equal(await named(), 1);
});

test("a flash brick's reboot copies no data, and its maps return to it and stay", async () => {
  const { cluster } = await sceneWith();
  const before = viewsOf(cluster);
  await cluster.takeDown(1);
  await cluster.disk.scatter({ through: 2, retry: true }, 20);
  assert.ok(cluster.state.shards.every(({ candidates }) => flash.includes(candidates[0]!)));
  await cluster.bringBack(1);
  await cluster.until(() => isLedOnFlash(cluster, 1));
  const { shards } = cluster.state;
  await cluster.run(150_000);
  assert.deepEqual([viewsOf(cluster), cluster.state.shards], [before, shards]);
  await cluster.disk.verify();
  assert.equal(cluster.copiedBytes, 0);
});

test("a class that is guessed anew at a start moves maps, and no data", async () => {
  const { cluster, deviceClasses } = await sceneWith();
  deviceClasses[0] = "hdd";
  await cluster.reboot(1);
  await cluster.until(() => cluster.state.shards.every(({ members }) => `${members}` === "3,5"));
  await cluster.run(30_000);
  deviceClasses[0] = "ssd";
  await cluster.reboot(1);
  await cluster.until(() => isLedOnFlash(cluster, 1), 120_000);
  await cluster.disk.verify();
  assert.equal(cluster.copiedBytes, 0);
});

test("the end of an upgrade from level 1 moves maps to flash, and no data", async () => {
  let levels = { ...ownLevels, newest: 1 };
  const { cluster } = await sceneWith({ levelsOf: () => levels });
  levels = ownLevels;
  for (const brick of [1, 3, 4, 5, 6, 2]) await cluster.reboot(brick);
  await cluster.disk.open(2);
  assert.ok(cluster.state.shards.every(({ members }) => members.includes(2)));
  await cluster.api("POST /v1/upgrade/finish");
  await cluster.until(() => isLedOnFlash(cluster, 1), 120_000);
  await cluster.run(60_000);
  await cluster.disk.verify();
  assert.equal(cluster.copiedBytes, 0);
});

releaseTest(
  "small writes go on when they have outgrown the flash, and the maps stay there",
  async () => {
    const capacitiesBytes = [8, 128, 8, 128, 8, 128].map((size) => size * MiB);
    const { cluster } = await sceneWith({ capacitiesBytes, segmentBytes: 256 * KiB });
    // With two copies, that is twice the capacity of all the flash.
    for (let grain = 0; grain < 1024; grain += 1) {
      await cluster.disk.write(grain * grainBytes, 24 * KiB, { through: 2 });
    }
    assert.ok(
      cluster.state.shards.every(({ members }) => members.every((it) => flash.includes(it))),
    );
    await cluster.disk.verify();
  },
);
