import assert from "node:assert/strict";
import { test } from "node:test";
import { contributedBytes, limitsOf, quotaOf } from "../../../brick/cluster/records/projects.ts";
import { GiB, MiB, TiB } from "../../../brick/sizes.ts";
import { noHealth } from "../bricks/brick-commands.ts";
import type { CommandOf } from "../commands.ts";
import { by, green, red, SnapshotScene } from "../testing/snapshot-scene.ts";
import { deletion, uuid } from "../testing/test-cluster.ts";
import { undoPrefix } from "../values.ts";
import { quotaEvents } from "./event-rules-projects.ts";

type Settings = Omit<CommandOf<"changeProject">, "type" | "name">;
const name = "lab";

/** Project "lab" has the volume "red". Each brick has 1 TiB. */
class Lab extends SnapshotScene {
  constructor(settings: Settings) {
    super();
    for (const number of [1, 2, 3]) {
      const space = { capacityBytes: TiB, usedBytes: 0, full: false, health: noHealth };
      this.ok({ type: "brickSpace", number, ...space });
    }
    this.ok({ type: "createProject", name, ...settings });
    this.ok({ type: "moveVolume", name: "red", project: name });
  }

  get lab() {
    return this.state.projects[name]!;
  }

  set(settings: Settings): void {
    this.ok({ type: "changeProject", name, ...settings });
  }

  use(usedBytes: number): void {
    this.ok({ type: "noteUsedSpace", used: [{ name, usedBytes }] });
  }

  passHours(hours: number): void {
    for (let hour = 0; hour < hours; hour += 1) {
      this.wait(3_600_000);
      this.ok({ type: "averageContributions" });
    }
  }

  assertContributes(tebibytes: number): void {
    const has = contributedBytes(this.lab) / TiB;
    assert.ok(Math.abs(has - tebibytes) < 0.01, `${has} TiB`);
  }
}

test("bricks earn quota and bandwidth at once, and stop when they are taken away", () => {
  const cluster = new Lab({ usedBytesMax: GiB, bytesPerSecondMax: 10 * MiB });
  cluster.set({ bricks: [2, 3, 3], credit: 0.5, bytesPerSecondPerTiB: 20 * MiB });
  assert.equal(quotaOf(cluster.lab), TiB + GiB);
  assert.equal(limitsOf(cluster.lab)?.bytesPerSecond, 50 * MiB);
  cluster.set({ bricks: [3], usedBytesMax: null, bytesPerSecondMax: null });
  assert.equal(quotaOf(cluster.lab), TiB / 2);
  assert.equal(limitsOf(cluster.lab)?.bytesPerSecond, 20 * MiB);
  cluster.set({ bricks: null });
  assert.equal(quotaOf(cluster.lab), 0);
  assert.equal(limitsOf(cluster.lab)?.bytesPerSecond, 8 * MiB);
  cluster.set({ credit: null, bytesPerSecondPerTiB: null });
  assert.deepEqual(cluster.lab, { name });
});

test("a brick earns for one project only, and must exist", () => {
  const cluster = new Lab({ bricks: [2] });
  assert.equal(cluster.refused({ type: "createProject", name: "other", bricks: [2] }), "taken");
  assert.equal(cluster.refused({ type: "changeProject", name, bricks: [2, 9] }), "unknown");
  cluster.use(GiB);
  assert.equal(cluster.refused({ type: "createProject", name, bricks: [2] }), "no_change");
});

test("a brick that runs half the time earns half, and a dead one fades slowly", () => {
  const cluster = new Lab({ bricks: [3] });
  for (let day = 0; day < 240; day += 1) {
    cluster.down(3);
    cluster.passHours(12);
    cluster.up(3);
    cluster.passHours(12);
  }
  cluster.assertContributes(0.5);
  // Naming the brick again does not make it new, and averaging more often earns nothing.
  cluster.set({ bricks: [2, 3] });
  for (let call = 0; call < 100; call += 1) cluster.ok({ type: "averageContributions" });
  cluster.assertContributes(1.5);
  cluster.set({ bricks: [2] });
  cluster.down(2);
  cluster.passHours(7 * 24);
  cluster.assertContributes(0.79);
});

test("a project at its quota gets no new volumes or named snapshots, but can go back", () => {
  const cluster = new Lab({ usedBytesMax: GiB });
  const noon = cluster.take("noon", [red]);
  const from = { uuid: red, ...cluster.pointOf(noon, red) };
  const made = { name: "blue", uuid: uuid(103), project: name };
  const creation = {
    type: "createVolume",
    ...made,
    sizeBytes: GiB,
    copies: 2,
    degradedWrites: true,
  } as const;
  cluster.use(GiB);
  for (const command of [
    creation,
    { type: "cloneVolume", ...made, from, readOnly: false },
    { type: "moveVolume", name: "green", project: name },
    { type: "beginSnapshot", id: uuid(7), name: "night", kind: "named", uuids: [red], by },
  ] as const) {
    assert.equal(cluster.refused(command), "quota_exceeded", command.type);
  }
  cluster.take("elsewhere", [green]);
  for (const time of [1, 2]) {
    const undo = cluster.take(`${undoPrefix}${time}`, [red]);
    cluster.ok({ type: "rollbackVolume", uuid: red, to: cluster.pointOf(noon, red), undo });
  }
  cluster.ok(deletion(red, 1000));
  cluster.use(GiB - 1);
  cluster.ok(creation);
});

test("each crossing of a threshold is an event, also if the quota is what changes", () => {
  const cluster = new Lab({ usedBytesMax: 100 * GiB });
  const told = (change: () => void) => {
    const before = cluster.state;
    change();
    return quotaEvents(before, cluster.state)
      .map(({ severity, text }) => `${severity}: ${text}`)
      .join();
  };
  const using = (gibibytes: number) => told(() => cluster.use(gibibytes * GiB));
  assert.equal(using(79), "");
  assert.match(using(80), /^warning: project lab uses 80GiB of its quota of 100GiB: its hosts/);
  assert.equal(using(99), "");
  assert.match(using(100), /^warning: .*: writes, new volumes and named snapshots are refused/);
  assert.match(
    told(() => cluster.set({ usedBytesMax: null })),
    /^info: .*has no quota/,
  );
});

test("a volume's limits change one by one, and a clone begins with them", () => {
  const cluster = new Lab({});
  const limit = (change: { iops?: number; bytesPerSecond?: number }) => {
    cluster.ok({ type: "limitVolume", name: "red", ...change });
    return cluster.state.volumes.red!.limits;
  };
  assert.deepEqual(limit({ iops: 100 }), { iops: 100 });
  assert.deepEqual(limit({ bytesPerSecond: GiB }), { iops: 100, bytesPerSecond: GiB });
  assert.equal(cluster.refused({ type: "limitVolume", name: "red", iops: 100 }), "no_change");
  assert.deepEqual(limit({ iops: 0 }), { bytesPerSecond: GiB });
  cluster.clone("copy", red, cluster.take("noon", [red]), uuid(103));
  assert.deepEqual(cluster.state.volumes.copy!.limits, { bytesPerSecond: GiB });
  assert.equal(limit({ bytesPerSecond: 0 }), undefined);
});
