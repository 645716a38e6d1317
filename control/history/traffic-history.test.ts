import assert from "node:assert/strict";
import { test } from "node:test";
import { DiskError, type Platform } from "../../brick/platform/platform.ts";
import { replaceFile } from "../../brick/platform/replace-file.ts";
import { SimWorld } from "../../test/sim/platform/sim-platform.ts";
import { type Flow, knownFlowsMax } from "./flows.ts";
import { encodeRecord } from "./history-file.ts";
import { SpaceHistory } from "./space-history.ts";
import { dayMs, lastSpan, type Period, periods, resolutions, spanOver } from "./steps.ts";
import { stepFlowsMax, TrafficHistory } from "./traffic-history.ts";
import { noSums } from "./traffic-meter.ts";

const minuteMs = 60_000;
const startMs = 20_000 * dayMs;
const minutesPath = "history/traffic-hour";

const flowOf = (name: string, host = "web"): Flow => ({ volume: name, name, project: "", host });

/** One brick's history, with a clock of its own that the test advances. */
class Scene {
  readonly world: SimWorld;
  platform: Platform;
  nowMs = startMs;
  history!: TrafficHistory;

  constructor(seed = 1) {
    this.world = new SimWorld(seed);
    this.platform = this.world.platform(1);
  }

  get disk() {
    return this.world.machine(1).disk;
  }

  async start(): Promise<this> {
    this.history = new TrafficHistory(this.platform);
    await this.world.complete(this.history.load());
    return this;
  }

  async cutPower(): Promise<void> {
    this.world.machine(1).crash();
    this.platform = this.world.platform(1);
    await this.start();
  }

  /** Lets a minute pass in which each flow reads so often. */
  pass(reads: readonly (readonly [Flow, number])[] = [[flowOf("db"), 1]]): void {
    const flows = reads.map(([flow, count]) => [flow, { ...noSums(), reads: count }] as const);
    this.history.add(this.nowMs, this.nowMs + minuteMs, flows);
    this.nowMs += minuteMs;
  }

  save(): Promise<void> {
    return this.world.complete(this.history.save());
  }

  async passAndSave(minutes: number): Promise<void> {
    for (let at = 0; at < minutes; at += 1) {
      this.pass();
      await this.save();
    }
  }

  /** The reads in a chart's period, of one volume or of all. */
  reads(period: Period, name?: string): number {
    let total = 0;
    this.history.visit(lastSpan(period, this.nowMs), () => (flow, { reads }) => {
      if (flow.name === (name ?? flow.name)) total += reads;
    });
    return total;
  }

  allReads(): number[] {
    return periods.map((period) => this.reads(period));
  }

  async bytesOf(path: string): Promise<Buffer> {
    const file = await this.world.complete(this.platform.disk.open(path));
    return Buffer.from(await this.world.complete(file.read(0, 2 ** 20)));
  }

  put(path: string, bytes: Buffer): Promise<void> {
    return this.world.complete(replaceFile(this.platform.disk, path, [bytes]));
  }
}

test("a power cut at any instant of a save loses at most that minute, and counts none twice", async () => {
  const outcomes = new Set<number>();
  for (let seed = 1; seed <= 40; seed += 1) {
    const scene = await new Scene(seed).start();
    // The next minute ends a step in all three resolutions.
    scene.nowMs += 105 * minuteMs;
    await scene.passAndSave(15);
    scene.pass();
    void scene.history.save().catch(() => {});
    await scene.world.runFor((seed - 1) ** 2 / 40);
    await scene.cutPower();
    const [kept] = scene.allReads();
    outcomes.add(kept!);
    assert.deepEqual(scene.allReads(), [kept, kept, kept]);
    await scene.passAndSave(1);
    await scene.cutPower();
    assert.deepEqual(scene.allReads(), Array(3).fill(kept! + 1));
  }
  assert.deepEqual([...outcomes].sort(), [15, 16]);
});

test("the files stay bounded, and an hour, a day and a month are all there after a restart", async () => {
  const scene = await new Scene().start();
  let keptBytes = 0;
  for (let hour = 0; hour < 70 * 24; hour += 2) {
    scene.pass();
    scene.nowMs += 119 * minuteMs;
    await scene.save();
    if (hour === 32 * 24) keptBytes = (await scene.bytesOf("history/traffic-month")).length;
  }
  assert.ok((await scene.bytesOf("history/traffic-month")).length < 2 * keptBytes);
  assert.ok((await scene.bytesOf(minutesPath)).length < keptBytes);
  await scene.cutPower();
  assert.deepEqual(scene.allReads(), [0, 12, 360]);
});

test("a flipped bit anywhere, or a cut, costs one minute, and the file is mended", async () => {
  const scene = await new Scene().start();
  await scene.passAndSave(3);
  const whole = await scene.bytesOf(minutesPath);
  const flipped = [...whole.keys()].map((at) =>
    Buffer.from(whole).fill(whole[at]! ^ 4, at, at + 1),
  );
  for (const bytes of [...flipped, whole.subarray(0, -1)]) {
    await scene.put(minutesPath, bytes);
    await scene.start();
    assert.equal(scene.reads("hour"), 2);
  }
  await scene.passAndSave(1);
  await scene.cutPower();
  assert.equal(scene.reads("hour"), 3);
});

test("a file with nonsense, or one that cannot be read, begins anew", async () => {
  const scene = await new Scene().start();
  await scene.put(minutesPath, encodeRecord({ step: "soon" }));
  await scene.start();
  await scene.passAndSave(2);
  scene.disk.fault = (call) => (call === "read" ? "EIO" : null);
  await scene.start();
  scene.disk.fault = null;
  await scene.passAndSave(1);
  await scene.cutPower();
  assert.deepEqual(scene.allReads(), [1, 1, 1]);
});

test("a later build's file is left as it is", async () => {
  const scene = await new Scene().start();
  const later = encodeRecord({ version: 2 });
  await scene.put(minutesPath, later);
  await scene.start();
  await scene.passAndSave(2);
  assert.deepEqual([scene.reads("hour"), await scene.bytesOf(minutesPath)], [2, later]);
});

test("what a full disk refuses is shown, and is stored once there is space", async () => {
  const scene = await new Scene().start();
  await scene.passAndSave(2);
  scene.disk.fault = (call) => (call === "write" ? "ENOSPC" : null);
  for (let at = 0; at < 20; at += 1) await assert.rejects(scene.passAndSave(1), DiskError);
  assert.deepEqual(scene.allReads(), [22, 22, 22]);
  scene.disk.fault = null;
  await scene.passAndSave(1);
  await scene.cutPower();
  assert.deepEqual(scene.allReads(), [23, 23, 23]);
});

test("a clock that jumps a year ahead and back erases nothing", async () => {
  const scene = await new Scene().start();
  for (const jumpMs of [0, 365 * dayMs, -365 * dayMs]) {
    scene.nowMs += jumpMs;
    await scene.passAndSave(12);
  }
  await scene.cutPower();
  assert.deepEqual(scene.allReads(), [24, 24, 24]);
});

test("of 1,000 busy volumes the busiest are named, and the total is right", async () => {
  const scene = await new Scene().start();
  scene.pass(Array.from({ length: 1000 }, (_, at) => [flowOf(`v${at}`), 1 + at]));
  await scene.save();
  await scene.cutPower();
  assert.deepEqual(scene.allReads(), Array(3).fill((1000 * 1001) / 2));
  const lastNamed = 1000 - (stepFlowsMax - 1);
  const readsOf = (at: number) => scene.reads("hour", `v${at}`);
  assert.deepEqual([999, lastNamed, lastNamed - 1].map(readsOf), [1000, lastNamed + 1, 0]);
});

test("hosts that keep changing their names take bounded memory", async () => {
  const scene = await new Scene().start();
  for (let minute = 0; minute < 40; minute += 1) {
    scene.pass(Array.from({ length: 500 }, (_, at) => [flowOf("db", `${minute}-${at}`), 1]));
  }
  const flows = new Set<Flow>();
  scene.history.visit(lastSpan("hour", scene.nowMs), () => (flow) => flows.add(flow));
  assert.deepEqual([flows.size, scene.reads("hour")], [knownFlowsMax + 1, 20_000]);
});

test("a time is answered by the finest steps that still cover it", () => {
  const nowMs = startMs + 30_000;
  const over = (hoursAgo: number) => {
    const span = spanOver(nowMs - hoursAgo * 3_600_000, nowMs - hoursAgo * 3_600_000 + 1, nowMs);
    return span && resolutions[span.period].stepMs / minuteMs;
  };
  assert.deepEqual([1, 2.9, 3.1, 47, 49, 30 * 24, 32 * 24].map(over), [
    1,
    1,
    10,
    10,
    120,
    120,
    null,
  ]);
  assert.equal(spanOver(0, nowMs, nowMs)?.stepCount, resolutions.month.keptCount);
});

/** What version 1 wrote. Never change these bytes. */
const golden = {
  "history/traffic-hour":
    "454e4479bcac3b9c6e00000028b52ffd207c2d0300f285151b80491dd8447c011ec9b009614f6004f6bd0262" +
    "1b498b7e3898d1118b24310077fc1dd7e58f95d4dd34521cdf8df1dd28b33465a5e03054002f19419837829c" +
    "46974711055d3f652233410feb1ff3030dd6a0092b020400290172260ea0ae638131",
  "history/space":
    "454e4479a32df4342b00000028b52ffd20221101007b2276657273696f6e223a312c2264617973223a5b5b32" +
    "303030302c352c395d5d7d",
};

test("the golden files of version 1 are read", async () => {
  const scene = new Scene();
  for (const [path, hex] of Object.entries(golden)) await scene.put(path, Buffer.from(hex, "hex"));
  await scene.start();
  const found: unknown[] = [];
  const span = lastSpan("hour", startMs + minuteMs);
  scene.history.visit(span, (at) => (flow, sums) => found.push(at, flow, sums));
  assert.deepEqual(found, [
    59,
    { volume: "0123456789abcdef0123456789abcdef", name: "db", project: "lab", host: "web" },
    { readBytes: 4096, writeBytes: 8192, reads: 1, writes: 2, busyMs: 1.5 },
  ]);
  const space = new SpaceHistory(scene.platform);
  await scene.world.complete(space.load());
  assert.deepEqual(space.days, [[20_000, 5, 9]]);
});
