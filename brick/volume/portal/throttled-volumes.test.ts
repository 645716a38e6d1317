import assert from "node:assert/strict";
import { test } from "node:test";
import { fillWith } from "../../../test/testing/volume/sector-model.ts";
import { VolumesBench } from "../../../test/testing/volume/volumes-bench.ts";
import type { IoLimits } from "../../cluster/records/io-limits.ts";
import { newUnit, type ReserveOut, reservationType } from "../../logical-unit/unit-record.ts";
import { type BrickNumber, KiB, MiB } from "../../sizes.ts";
import { throttledCommandsMax, throttledMsMax } from "../limits/throttle.ts";
import { VolumeTask } from "../volume.ts";

const nexus = { initiatorPort: "iqn.2026-11.example:x,i,0x00023d000001", targetPort: 2 };
const cancelled = { ok: false, fault: { code: "cancelled" } };
const task = () => new VolumeTask(nexus, newUnit.noticeNext);

/** A limited volume that brick 1 serves. Brick 2 forwards to it. */
class LimitBench extends VolumesBench {
  begunMs = 0;

  static async begin(limits: IoLimits): Promise<LimitBench> {
    const bench = new LimitBench(1, {}, { limits });
    await bench.until(bench.at(1).write(0, [fillWith(1, 1)]));
    await bench.run(100);
    bench.begunMs = bench.cluster.brick(1).platform.clock.nowMs();
    return bench;
  }

  get stats() {
    return this.volumes.get(1)!.stats;
  }

  /** Fills the queue with reads. At 100 IOPS, the burst and one more pass at once. */
  crowd(count: number, portal: BrickNumber = 1) {
    return Promise.all(Array.from({ length: count }, () => this.at(portal).read(0, 512, task())));
  }

  async timeOf(promise: Promise<unknown>): Promise<number> {
    const { clock } = this.cluster.brick(1).platform;
    const startMs = clock.nowMs();
    await this.until(promise);
    return clock.nowMs() - startMs;
  }

  async firstSector(): Promise<Buffer> {
    const read = await this.until(this.at(1).read(0, 512));
    assert.ok(read.ok);
    return Buffer.concat(read.buffers);
  }

  setLimits(limits?: IoLimits): void {
    const { limits: _old, ...disk } = this.cluster.state.volumes.disk!;
    this.cluster.setState({ volumes: { disk: { ...disk, ...(limits && { limits }) } } });
  }
}

function assertAbout(ms: number, expectedMs: number): void {
  assert.ok(Math.abs(ms - expectedMs) < 100, `took ${ms} ms instead of ${expectedMs}`);
}

test("an idle volume earns a burst of one second, and no more", async () => {
  const bench = await LimitBench.begin({ iops: 100 });
  await bench.until(bench.crowd(1));
  await bench.run(20_000);
  assertAbout(await bench.timeOf(bench.crowd(300)), 2000);
  assert.equal(bench.stats.throttled, 199);
  assertAbout(bench.stats.throttledMs / 199, 1000);
});

test("a command larger than the burst passes, and the next one pays its debt", async () => {
  const bench = await LimitBench.begin({ bytesPerSecond: 8 * MiB });
  assertAbout(await bench.timeOf(bench.at(1).read(0, 24 * MiB, task())), 0);
  assertAbout(await bench.timeOf(bench.crowd(1)), 2000);
});

test("unmaps and copies by reference use no bandwidth, but copies of data do", async () => {
  // The last source once had a code or compression, and may still have chunks in that form.
  for (const form of [null, { keyDomain: 1 }, { compress: true }, { coldAtMs: 0 }] as const) {
    const bench = await LimitBench.begin({ bytesPerSecond: 8 * MiB });
    const disk = bench.cluster.state.volumes.disk!;
    const other = { ...disk, name: "other", uuid: "cd".repeat(16), branch: 77 };
    bench.cluster.setState({
      volumes: { disk, other: { ...other, ...form } },
    });
    await bench.run(100);
    await bench.until(bench.at(1).unmap(0, 32 * MiB, task()));
    // The copy is charged when it starts, so what becomes of it does not matter.
    const copying = task();
    bench.at(1).copyFrom({ uuid: other.uuid, offsetBytes: 0 }, MiB, 16 * MiB, copying);
    copying.cancel();
    assertAbout(await bench.timeOf(bench.crowd(1)), form === null ? 0 : 1000);
  }
});

test("the cluster's own work does not wait for a limit", async () => {
  const bench = await LimitBench.begin({ iops: 100 });
  bench.crowd(500);
  for (const portal of [1, 2]) assertAbout(await bench.timeOf(bench.at(portal).read(0, 512)), 0);
});

test("forwarded commands that are resent while they wait are charged once", async () => {
  const bench = await LimitBench.begin({ iops: 100 });
  const portal = bench.at(2);
  const all = Array.from({ length: 200 }, (_, at) => [
    portal.read(0, 512, task()),
    portal.write(at * 512, [fillWith(at, 1)], task()),
    portal.allocation(0, 512, 1, task()),
    portal.read(MiB, 260 * KiB, task()),
  ]).flat();
  await bench.run(6000);
  assert.deepEqual(bench.volumes.get(2)!.stalledVolumes(bench.volumes.get(2)!.nowMs()), []);
  assertAbout(await bench.timeOf(Promise.all(all)), 1000);
  assert.ok((await Promise.all(all)).every(({ ok }) => ok));
  assertAbout(await bench.timeOf(bench.crowd(1)), 0);
});

test("a command of many steps counts once, and waits for the queue once", async () => {
  for (const portal of [1, 2]) {
    const bench = await LimitBench.begin({ iops: 100 });
    const unmapInSteps = async (unmapping: VolumeTask) => {
      for (let at = 0; at < 3; at += 1) await bench.at(portal).unmap(at * MiB, 512, unmapping);
    };
    bench.crowd(200);
    const both = [
      unmapInSteps(task()),
      bench.at(portal).write(MiB, [Buffer.alloc(8 * MiB)], task()),
    ];
    await bench.run(50);
    const behind = bench.crowd(300);
    assert.ok((await bench.timeOf(Promise.all(both))) < 1500);
    await bench.until(behind);
    assertAbout(bench.cluster.brick(1).platform.clock.nowMs() - bench.begunMs, 4020);
  }
});

test("an abort ends a wait at once, and the write never lands", async () => {
  const bench = await LimitBench.begin({ iops: 100 });
  const crowd = bench.crowd(600);
  for (const portal of [bench.at(1), bench.at(2)]) {
    const tasks = [task(), task(), task()] as const;
    const ends = Promise.all([
      portal.write(0, [fillWith(2, 1)], tasks[0]),
      portal.read(0, 512, tasks[1]),
      portal.read(0, 4 * MiB, tasks[2]),
    ]);
    await bench.run(200);
    for (const aborted of tasks) aborted.cancel();
    assertAbout(await bench.timeOf(ends), 0);
    assert.deepEqual(await ends, [cancelled, cancelled, cancelled]);
  }
  await bench.until(crowd);
  await bench.run(1000);
  assert.deepEqual(await bench.firstSector(), fillWith(1, 1));
});

test("a waiting write does not land after its host was preempted", async () => {
  for (const action of ["preempt", "preemptAndAbort"] as const) {
    const bench = await LimitBench.begin({ iops: 100 });
    const rival = { ...nexus, initiatorPort: "iqn.2026-11.example:y,i,0x00023d000002" };
    const [none, ours, theirs] = ["00", "aa", "bb"].map((byte) => byte.repeat(8));
    const base = { aptpl: false, allTargetPorts: false, initiatorPorts: [], move: null };
    const reservation = reservationType.writeExclusive;
    const change = async (fields: Omit<ReserveOut, keyof typeof base | "type">) => {
      const changing = bench.at(3).changeUnit({ type: "reserveOut", ...base, ...fields });
      assertAbout(await bench.timeOf(changing), 0);
      assert.deepEqual(await changing, { ok: true, outcome: "done" });
    };
    const register = { action: "register", reservation: null, key: none! } as const;
    await change({ ...register, nexus, actionKey: ours! });
    await change({ ...register, nexus: rival, actionKey: theirs! });
    await change({ nexus, action: "reserve", reservation, key: ours!, actionKey: none! });
    bench.crowd(400);
    const writes = Promise.all([1, 2].map((at) => bench.at(at).write(0, [fillWith(2, 1)], task())));
    await bench.run(200);
    await change({ nexus: rival, action, reservation, key: theirs!, actionKey: ours! });
    const waitedMs = await bench.timeOf(writes);
    if (action === "preemptAndAbort") assertAbout(waitedMs, 0);
    const code = action === "preempt" ? "reservation_conflict" : "cancelled";
    for (const end of await writes) assert.deepEqual(end, { ok: false, fault: { code } });
    await bench.run(5000);
    assert.deepEqual(await bench.firstSector(), fillWith(1, 1));
  }
});

test("new limits hold for the commands that wait, which keep their order", async () => {
  for (const limits of [{ iops: 10_000 }, undefined]) {
    const bench = await LimitBench.begin({ iops: 100 });
    bench.crowd(500);
    const first = bench.at(1).write(0, [fillWith(2, 1)], task());
    bench.setLimits(limits);
    await bench.run(11);
    const second = bench.at(1).write(0, [fillWith(3, 1)], task());
    assertAbout(await bench.timeOf(Promise.all([first, second])), 0);
    assert.deepEqual(await bench.firstSector(), fillWith(3, 1));
  }
});

test("commands get BUSY when the queue is full, or when they have waited too long", async () => {
  const bench = await LimitBench.begin({ iops: 100 });
  const crowd = bench.crowd(101 + throttledCommandsMax + 7);
  assert.equal(bench.stats.throttledBusy, 7);
  assertAbout(await bench.timeOf(crowd), throttledMsMax);
  const busy = (await crowd).filter((end) => !end.ok && end.fault.code === "unavailable");
  assert.equal(bench.stats.throttledBusy, busy.length);
  assert.ok(Math.abs((await crowd).length - busy.length - 1100) < 5);
});

test("when the volume moves, waiting commands end and the limit moves with it", async () => {
  const bench = await LimitBench.begin({ iops: 100 });
  await bench.run(10_000);
  bench.crowd(900);
  const write = bench.at(1).write(0, [fillWith(2, 1)], task());
  await bench.until(bench.at(2).moveTo(3));
  assertAbout(await bench.timeOf(write), 0);
  assert.equal((await write).ok, false);
  await bench.run(100);
  assertAbout(await bench.timeOf(bench.crowd(300, 3)), 2000);
  assert.deepEqual(await bench.firstSector(), fillWith(1, 1));
});

test("a host gains little by moving its volume, though each move brings a new burst", async () => {
  const bench = await LimitBench.begin({ iops: 100 });
  let elapsedMs = 0;
  for (const portal of [2, 3, 1, 2, 3, 1, 2, 3, 1, 2]) {
    elapsedMs += await bench.timeOf(bench.at(portal).moveTo(portal));
    elapsedMs += await bench.timeOf(bench.crowd(100, portal));
  }
  assert.ok(elapsedMs >= 9000, `1,000 reads took ${elapsedMs} ms`);
});
