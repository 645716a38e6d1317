import assert from "node:assert/strict";
import { test } from "node:test";
import type { DeviceClass } from "../../../brick/cluster/brick-reports.ts";
import { classMovesIn, lacksHeadroom } from "../../../brick/cluster/placement/class-moves.ts";
import { obeysReleases } from "../../../brick/cluster/space/brick-space.ts";
import { ownLevels } from "../../../brick/rpc/feature-level.ts";
import { grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import type { CopyCause } from "../../../brick/upkeep/copies/copy-rows.ts";
import { releaseTest } from "../../tiers/run-size.ts";
import { Ballast, blockBytes } from "../engine/ballast.ts";
import type { KnownDisk } from "../engine/known-disk.ts";
import { SimCluster, type SimClusterOptions, volumeName } from "../sim-cluster.ts";
import { rot } from "../testing/bit-flips.ts";
import { metricsAt } from "../testing/metrics.ts";
import { copiesOf, extentsOf, isRepairIdle } from "../testing/replication.ts";

/** Machines a, b and c have the flash bricks 1 to 3, and the spinning ones 4 to 6. */
async function hybrid(options: SimClusterOptions = {}) {
  const deviceClasses: DeviceClass[] = ["ssd", "ssd", "ssd", "hdd", "hdd", "hdd"];
  const machines = [..."abcabc"];
  const cluster = await SimCluster.start({ bricks: 6, machines, deviceClasses, ...options });
  return { cluster, deviceClasses };
}

const smallFlash = {
  capacitiesBytes: [48, 48, 48, 512, 512, 512].map((size) => size * MiB),
  segmentBytes: MiB,
};

function holdersOf(cluster: SimCluster, name = volumeName): number[] {
  const { branch } = cluster.state.volumes[name]!;
  return extentsOf(cluster).flatMap((it) => (it.branch === branch ? it.holders : []));
}

function classesOf(cluster: SimCluster, name = volumeName): string {
  const classes = holdersOf(cluster, name).map((it) => cluster.state.bricks[it]!.deviceClass);
  return [...new Set(classes)].sort().join();
}

function movedBytes(cluster: SimCluster): number {
  return cluster.totals.bytes("reclassed") + cluster.copiedBytes;
}

function movesEnded(cluster: SimCluster): Promise<void> {
  return cluster.poll(() => classMovesIn(cluster.state).length === 0, 180_000);
}

async function prefer(cluster: SimCluster, deviceClass: string, name = volumeName) {
  await cluster.api("POST /v1/volumes/{name}/set", { name, deviceClass });
  await cluster.run(500);
  await movesEnded(cluster);
}

async function placementOf(cluster: SimCluster, name = volumeName) {
  return (await cluster.api("GET /v1/volumes/{name}", { name })).placement!;
}

function isApart(cluster: SimCluster): boolean {
  return extentsOf(cluster).every(({ holders }) => cluster.machines.count(holders) > 1);
}

async function fill(cluster: SimCluster, bytes: number): Promise<Ballast> {
  const ballast = new Ballast(cluster, volumeName, cluster.options.volumeBytes);
  const count = bytes / blockBytes;
  assert.equal(await cluster.world.complete(ballast.fill({ first: 0, count }), 600_000), count);
  return ballast;
}

/** Each write makes a grain with one small chunk. */
async function writeSmall(cluster: SimCluster, ballast: Ballast, first: number, count: number) {
  const host = async () => {
    for (let grain = first; grain < first + count; grain += 1) {
      const write = () => ballast.write({ first: grain * 16, count: 7 });
      assert.equal(await ballast.insist(write), "good");
      await new Promise<void>((resolve) => void cluster.world.after(20, resolve));
    }
  };
  await cluster.world.complete(host(), 600_000);
}

function flashOf({ state }: SimCluster) {
  return [1, 2, 3].map((brick) => state.bricks[brick]!);
}

function passesOf(cluster: SimCluster, cause: CopyCause): number {
  const walks = [...cluster.nodes.values()].flatMap(({ repair }) => repair.walksOf(cause));
  return walks.reduce((sum, { walk }) => sum + walk.passCount, 0);
}

async function jobOf(cluster: SimCluster, what: RegExp) {
  return (await cluster.api("GET /v1/status")).jobs.find((job) => what.test(job.what));
}

test("large writes, compaction, coding and a drain all follow the volume's class", async () => {
  const { cluster } = await hybrid({ rewriteOptions: { compactAfterMs: 300 } });
  const cold: KnownDisk = await cluster.volume("cold", { deviceClass: "HDD" });
  await cold.fill(16, { through: 1 });
  assert.equal(classesOf(cluster, "cold"), "hdd");
  assert.equal(holdersOf(cluster, "cold").filter((it) => it === 4).length, 16, "local copies");
  for (let at = 0; at < 16; at += 1) await cold.write(at * 4 * KiB, 4 * KiB);
  await cluster.poll(() => holdersOf(cluster, "cold").length === 2 * 17);
  assert.equal(classesOf(cluster, "cold"), "hdd");
  await prefer(cluster, "ssd");
  await cluster.disk.fill(16, { through: 4 });
  await cluster.submit({ type: "drainBrick", number: 1, drain: true });
  await cluster.poll(() => !holdersOf(cluster).includes(1));
  assert.equal(classesOf(cluster), "ssd");
  await cluster.api("POST /v1/volumes/{name}/set", { name: "cold", code: "2+1", now: true });
  await cluster.poll(() => holdersOf(cluster, "cold").length === 3 * 17);
  assert.equal(classesOf(cluster, "cold"), "hdd");
  await cold.verify();
});

test("a change of class moves copies and fragments, with progress, while a host writes", async () => {
  const { cluster } = await hybrid({ copyBytesPerSecondMax: 256 * KiB });
  await prefer(cluster, "hdd");
  await cluster.disk.fill(16);
  await cluster.api("POST /v1/volumes/{name}/set", { name: volumeName, code: "2+1", now: true });
  await cluster.poll(() => holdersOf(cluster).length === 3 * 16);
  await cluster.snapshot("before");
  await cluster.disk.write(8 * MiB, 4 * MiB);
  await cluster.api("POST /v1/volumes/{name}/set", { name: volumeName, deviceClass: "ssd" });
  await cluster.poll(async () => {
    const { jobs } = await cluster.api("GET /v1/status");
    return jobs.some(
      (it) => it.volume === volumeName && it.doneBytes! > 0 && it.totalBytes! > it.doneBytes!,
    );
  });
  await movesEnded(cluster);
  assert.ok(extentsOf(cluster).every(({ holders }) => holders.every((brick) => brick <= 3)));
  await cluster.api("POST /v1/volumes/{name}/set", { name: volumeName, deviceClass: "hdd" });
  // Each of these writes lands on flash, and must not keep the move from ending.
  for (let grain = 300; (await placementOf(cluster)).moving; grain += 1) {
    assert.ok(grain < 1300, "the move does not end");
    await cluster.disk.write(grain * grainBytes, 4 * KiB);
    await cluster.run(100);
  }
  const early = extentsOf(cluster).filter(({ grain }) => grain < 300);
  assert.ok(early.every(({ holders }) => holders.every((brick) => brick > 3)));
  assert.ok(isApart(cluster));
  await cluster.disk.verify();
});

test("coding waits for a brick of the volume's class, and puts no fragment on the other", async () => {
  const { cluster } = await hybrid();
  await prefer(cluster, "hdd");
  await cluster.disk.fill(16);
  await cluster.takeDown(5);
  await cluster.api("POST /v1/volumes/{name}/set", { name: volumeName, code: "2+1", now: true });
  await cluster.run(15_000);
  assert.equal(classesOf(cluster), "hdd");
  assert.match((await jobOf(cluster, /converting/))!.waitsFor!, /brick 5 is down/);
  await cluster.bringBack(5);
  await cluster.poll(() => holdersOf(cluster).length === 3 * 16, 120_000);
  assert.equal(classesOf(cluster), "hdd");
});

test("a chunk that is lost keeps no move from ending", async () => {
  const { cluster } = await hybrid();
  await prefer(cluster, "hdd");
  await cluster.disk.writeText(1, 1, "precious", grainBytes);
  await cluster.disk.writeText(1, 2, "neighbour", grainBytes);
  await rot(cluster, "precious", copiesOf(cluster, 1));
  await prefer(cluster, "ssd");
  const isOnFlash = ({ holders }: { holders: readonly number[] }) => holders.every((it) => it <= 3);
  assert.deepEqual(extentsOf(cluster).map(isOnFlash), [false, true]);
  assert.equal(await cluster.disk.readText(1, 1), "fault: lost");
});

releaseTest("a chunk that is lost keeps neither rebalancing nor a pinned copy busy", async () => {
  const cluster = await SimCluster.start({ capacityBytes: 16 * MiB, segmentBytes: 256 * KiB });
  const textOf = (grain: number) => `precious ${grain};`;
  for (let grain = 0; grain < 48; grain += 1) {
    await cluster.disk.writeText(1, grain, textOf(grain), grainBytes);
    await rot(cluster, textOf(grain), copiesOf(cluster, grain));
  }
  await cluster.submit({ type: "setRebalance", mode: "on" });
  const brick = await cluster.join();
  await cluster.until(() => cluster.state.bricks[brick]?.rebalancing === true);
  await cluster.poll(() => !cluster.state.bricks[brick]!.rebalancing, 180_000);
  await cluster.submit({ type: "pinVolume", name: volumeName, brick });
  await cluster.run(30_000);
  const before = passesOf(cluster, "pin");
  await cluster.run(30_000);
  assert.equal(passesOf(cluster, "pin"), before);
  const { pin } = await cluster.api("GET /v1/volumes/{name}", { name: volumeName });
  assert.equal(pin!.complete, false);
});

releaseTest("a move into flash that fills up ends, and the cluster goes idle", async () => {
  const capacitiesBytes = [24, 24, 24, 36, 36, 36].map((size) => size * MiB);
  const { cluster } = await hybrid({ capacitiesBytes, segmentBytes: 256 * KiB });
  await prefer(cluster, "hdd");
  await fill(cluster, 36 * MiB);
  await prefer(cluster, "ssd");
  await cluster.run(70_000);
  const { space, otherBytes } = await placementOf(cluster);
  assert.ok(space === "full" && otherBytes > 0);
  const before = passesOf(cluster, "class");
  await cluster.run(200_000);
  assert.equal(passesOf(cluster, "class"), before);
});

test("a move that waits for a brick shows what is left, and one with nothing left ends", async () => {
  const { cluster } = await hybrid();
  await prefer(cluster, "hdd");
  await cluster.disk.fill(16);
  await cluster.takeDown(5);
  await prefer(cluster, "hdd");
  await cluster.api("POST /v1/volumes/{name}/set", { name: volumeName, deviceClass: "ssd" });
  await cluster.run(20_000);
  const leftBytes = holdersOf(cluster).filter((brick) => brick > 3).length * grainBytes;
  assert.ok(leftBytes > 0);
  assert.partialDeepStrictEqual(await jobOf(cluster, /to ssd/), {
    doneBytes: 2 * MiB - leftBytes,
    totalBytes: 2 * MiB,
    waitsFor: "brick 5 must be up, or replaced",
  });
  await cluster.bringBack(5);
  await movesEnded(cluster);
  assert.equal(classesOf(cluster), "ssd");
});

releaseTest("flash that sheds data shows how much of its headroom it has back", async () => {
  const { cluster } = await hybrid({ ...smallFlash, copyBytesPerSecondMax: 128 * KiB });
  await prefer(cluster, "hdd");
  const ballast = await fill(cluster, 0);
  for (let grain = 0; classMovesIn(cluster.state).length === 0; grain += 16) {
    await writeSmall(cluster, ballast, grain, 16);
  }
  const shares = new Set<number>();
  let hasTimeLeft = false;
  await cluster.poll(async () => {
    const job = await jobOf(cluster, /keep flash free/);
    if (job !== undefined) shares.add(job.doneBytes! / job.totalBytes!);
    hasTimeLeft ||= job?.leftSeconds !== undefined;
    return job === undefined;
  }, 180_000);
  assert.ok(shares.size > 2 && [...shares].every((share) => share > 0 && share < 1));
  assert.ok(hasTimeLeft);
});

test("writes that spill during a reboot stay, also if a class is guessed anew", async () => {
  const { cluster, deviceClasses } = await hybrid({ bricks: 5, gcEveryMs: 500 });
  await prefer(cluster, "hdd");
  await cluster.disk.fill(8);
  await cluster.takeDown(5);
  await cluster.disk.write(8 * MiB, MiB);
  await cluster.bringBack(5);
  await cluster.poll(async () => (await placementOf(cluster)).otherBytes === MiB, 120_000);
  deviceClasses[3] = "ssd";
  await cluster.reboot(4);
  await cluster.run(40_000);
  assert.equal(movedBytes(cluster), 0);
  deviceClasses[3] = "hdd";
  await cluster.reboot(4);
  await prefer(cluster, "hdd");
  assert.deepEqual([classesOf(cluster), movedBytes(cluster)], ["hdd", MiB]);
  await cluster.disk.verify();
});

test("a class that is absent, on one machine or full refuses no write", async () => {
  const plain = await SimCluster.start();
  await prefer(plain, "ssd");
  await plain.disk.fill(4);
  assert.equal((await placementOf(plain)).space, "absent");

  const { cluster } = await hybrid({ ...smallFlash, machines: [..."aaabbc"] });
  await prefer(cluster, "ssd");
  await fill(cluster, 8 * MiB);
  assert.equal(holdersOf(cluster).filter((brick) => brick <= 3).length, 8 * 16);
  await prefer(cluster, "ssd");
  await fill(cluster, 96 * MiB);
  assert.ok(isApart(cluster));
  await cluster.poll(async () => (await placementOf(cluster)).space === "full");
  assert.ok(Object.values(cluster.state.bricks).every(({ full }) => !full));
});

releaseTest(
  "flash keeps its headroom from large writes, and sheds grains with one small chunk",
  async () => {
    const { cluster } = await hybrid(smallFlash);
    const ballast = await fill(cluster, 64 * MiB);
    assert.ok(flashOf(cluster).every(({ usedBytes }) => usedBytes < 32 * MiB));
    await prefer(cluster, "hdd");
    const before = cluster.totals.bytes("reclassed");
    const small = () => extentsOf(cluster).filter(({ sectorCount }) => sectorCount === 56);
    await writeSmall(cluster, ballast, 1024, 2048);
    await cluster.run(5000);
    await movesEnded(cluster);
    const moved = cluster.bricks.map(
      (it) => metricsAt(cluster, it).endisk_class_moved_bytes_total!,
    );
    assert.ok(moved.reduce((sum, bytes) => sum + bytes) > before + 16 * MiB);
    assert.ok(small().some(({ holders }) => holders.every((brick) => brick > 3)));
    const lacking = flashOf(cluster).filter((brick) => lacksHeadroom(cluster.state, brick, 1 / 2));
    assert.deepEqual(lacking, []);
    assert.ok(isApart(cluster));
    assert.equal(await cluster.world.complete(ballast.check(), 600_000), null);
  },
);

/** The flash was filled at level 1, and the spinning disks are empty. */
async function upgradedWith(bytes: number) {
  let levels = { ...ownLevels, newest: 1 };
  const { cluster } = await hybrid({
    ...smallFlash,
    ...{ bricks: 3, gcEveryMs: 500, levelsOf: () => levels },
  });
  const ballast = await fill(cluster, bytes);
  await cluster.submit({ type: "setRebalance", mode: "off" });
  for (const _ of [4, 5, 6]) await cluster.join();
  levels = ownLevels;
  for (const brick of cluster.bricks) await cluster.reboot(brick);
  await cluster.api("POST /v1/upgrade/finish");
  await cluster.poll(() => Object.values(cluster.state.bricks).every(obeysReleases), 120_000);
  return { cluster, ballast };
}

test("after an upgrade, flash that only lacks headroom keeps its data, though hosts write", async () => {
  const { cluster, ballast } = await upgradedWith(27 * MiB);
  await writeSmall(cluster, ballast, 1024, 64);
  await cluster.run(10_000);
  assert.ok(flashOf(cluster).some((brick) => lacksHeadroom(cluster.state, brick, 3 / 4)));
  assert.equal(movedBytes(cluster), 0);
});

releaseTest("flash that has nothing to shed does not begin a move with each report", async () => {
  const { cluster, ballast } = await upgradedWith(27 * MiB);
  await cluster.volume("cold", { deviceClass: "hdd" });
  const begun = new Set<number | undefined>();
  for (let grain = 1024; grain < 1024 + 160; grain += 1) {
    await writeSmall(cluster, ballast, grain, 1);
    await cluster.run(200);
    begun.add(cluster.state.bricks[1]!.classMove);
  }
  begun.delete(undefined);
  assert.ok(lacksHeadroom(cluster.state, cluster.state.bricks[1]!, 3 / 4));
  assert.ok(begun.size <= 2, `${begun.size} moves`);
});

releaseTest(
  "flash that was too full for small writes before an upgrade sheds once hosts write",
  async () => {
    const { cluster, ballast } = await upgradedWith(50 * MiB);
    const isClosed = () => flashOf(cluster).some((it) => lacksHeadroom(cluster.state, it, 1 / 4));
    await cluster.run(10_000);
    assert.deepEqual([isClosed(), movedBytes(cluster)], [true, 0]);
    await writeSmall(cluster, ballast, 1024, 600);
    await movesEnded(cluster);
    assert.equal(isClosed(), false);
  },
);

releaseTest(
  "an evenly filled brick that is taken for flash sheds nothing, though hosts write",
  async () => {
    const deviceClasses: DeviceClass[] = ["hdd", "hdd", "hdd", "hdd"];
    const cluster = await SimCluster.start({ bricks: 4, deviceClasses, capacityBytes: 48 * MiB });
    await fill(cluster, 48 * MiB);
    deviceClasses[0] = "ssd";
    await cluster.reboot(1);
    await cluster.poll(() => obeysReleases(cluster.state.bricks[1]));
    const before = cluster.state.bricks[1]!.usedBytes;
    for (let grain = 1024; cluster.state.bricks[1]!.usedBytes <= before; grain += 1) {
      await cluster.disk.write(grain * grainBytes, 28 * KiB);
      await cluster.run(50);
    }
    await cluster.run(10_000);
    assert.equal(movedBytes(cluster), 0);
  },
);

test("data that are wanted in both classes come to rest, and shared ones lie on flash", async () => {
  const { cluster } = await hybrid({ gcEveryMs: 500 });
  await prefer(cluster, "hdd");
  await cluster.disk.fill(8);
  await cluster.clone("fast");
  const twin = await cluster.volume("twin", { deviceClass: "hdd" });
  for (const [grain, data] of cluster.disk.grains) await twin.write(grain * grainBytes, data);
  await prefer(cluster, "ssd", "fast");
  await prefer(cluster, "hdd");
  await prefer(cluster, "hdd", "twin");
  const before = movedBytes(cluster);
  await cluster.run(20_000);
  assert.deepEqual([classesOf(cluster), classesOf(cluster, "twin")], ["ssd", "hdd"]);
  assert.equal(movedBytes(cluster), before);
  for (const disk of cluster.disks.values()) await disk.verify();
});

test("collection drops the surplus copy that lies on the other class", async () => {
  const { cluster } = await hybrid({ bricks: 5, copies: 3, gcEveryMs: 500 });
  await prefer(cluster, "hdd");
  await cluster.disk.fill(24);
  assert.equal(classesOf(cluster), "hdd,ssd");
  await cluster.submit({ type: "protectVolume", name: volumeName, copies: 2 });
  await cluster.poll(() => holdersOf(cluster).length === 2 * 24);
  assert.equal(classesOf(cluster), "hdd");
});

test("rebalancing fills a new brick only with data that suit its class", async () => {
  const deviceClasses = ["hdd", "hdd", "ssd", "ssd", "ssd", "hdd"] as const;
  const cluster = await SimCluster.start({ bricks: 4, deviceClasses, capacityBytes: 64 * MiB });
  await prefer(cluster, "hdd");
  await fill(cluster, 24 * MiB);
  await cluster.submit({ type: "setRebalance", mode: "on" });
  for (const [brick, isFilled] of [
    [5, false],
    [6, true],
  ] as const) {
    await cluster.join();
    await cluster.until(() => cluster.state.bricks[brick]?.rebalancing === true);
    await cluster.poll(
      () => !cluster.state.bricks[brick]!.rebalancing && isRepairIdle(cluster),
      180_000,
    );
    assert.deepEqual([holdersOf(cluster).includes(brick), classesOf(cluster)], [isFilled, "hdd"]);
  }
});

test("an unknown class is refused by name, and any class at feature level 1", async () => {
  const cluster = await SimCluster.start({ levelsOf: () => ({ ...ownLevels, newest: 1 }) });
  const set = (deviceClass: string) =>
    cluster.refusal("POST /v1/volumes/{name}/set", { name: volumeName, deviceClass });
  assert.match(await set("nvme"), /there is no class nvme/);
  assert.match(await set("ssd"), /needs feature level 2/);
  await cluster.volume("plain", { deviceClass: "none" });
});
