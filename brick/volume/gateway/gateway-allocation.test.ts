import assert from "node:assert/strict";
import { test } from "node:test";
import {
  makeBench,
  makeCluster,
  uncached,
  write,
} from "../../../test/testing/volume/gateway-bench.ts";
import { fillWith } from "../../../test/testing/volume/sector-model.ts";
import { KiB, MiB } from "../../sizes.ts";
import { AllocationRuns } from "./allocation-runs.ts";

const large = fillWith(77, 128);

test("GET LBA STATUS returns mapped and unmapped ranges, up to the requested number", async () => {
  const bench = makeBench(makeCluster(12), uncached);
  const { cluster, gateway } = bench;
  await write(bench, 64 * KiB, fillWith(1, 128));
  await write(bench, 128 * KiB, fillWith(2, 8));
  await write(bench, 130 * 1024 * KiB, fillWith(3, 8));
  const whole = await cluster.time.until(gateway.allocation(0, 131 * 1024 * KiB, 100));
  assert.deepEqual(whole.ok && whole.runs, [
    { lengthBytes: 64 * KiB, mapped: false },
    { lengthBytes: 68 * KiB, mapped: true },
    { lengthBytes: (130 * 1024 - 132) * KiB, mapped: false },
    { lengthBytes: 4 * KiB, mapped: true },
    { lengthBytes: 1020 * KiB, mapped: false },
  ]);
  const some = await cluster.time.until(gateway.allocation(66 * KiB, 64 * KiB, 1));
  assert.deepEqual(some.ok && some.runs, [{ lengthBytes: 64 * KiB, mapped: true }]);
});

test("GET LBA STATUS looks only a MiB ahead at a random place, and further in a scan", async () => {
  const bench = makeBench(makeCluster(13), uncached);
  for (let at = 0; at < 4; at += 1) await write(bench, at * MiB, fillWith(at + 1, 2048));
  const runsAt = async (offsetBytes: number, runsMax = 1) => {
    const asked = bench.gateway.allocation(offsetBytes, 64 * MiB, runsMax);
    const found = await bench.cluster.time.until(asked);
    return found.ok && found.runs.map(({ lengthBytes }) => lengthBytes / MiB);
  };
  assert.deepEqual(await runsAt(MiB), [1]);
  assert.deepEqual(await runsAt(8 * MiB), [64]);
  assert.deepEqual(await runsAt(2 * MiB), [2]);
  assert.deepEqual(await runsAt(MiB, 2), [3, 61]);
});

test("a query for one run looks up few grains behind that run", async (t) => {
  const bench = makeBench(makeCluster(13), uncached);
  for (let at = 0; at < 40; at += 1) await write(bench, at * 128 * KiB, large);
  const replies = t.mock.method(AllocationRuns.prototype, "addReply");
  for (let at = 0; at < 79; at += 1) {
    const asked = bench.gateway.allocation(at * 64 * KiB, 64 * MiB, 1);
    const runs = [{ lengthBytes: 64 * KiB, mapped: at % 2 === 0 }];
    assert.deepEqual(await bench.cluster.time.until(asked), { ok: true, runs });
  }
  const sizes = replies.mock.calls.map(({ arguments: [, reply] }) => reply.grains.size);
  assert.ok(sizes.reduce((sum, size) => sum + size) < 3 * 79, `${sizes}`);
});

test("GET LBA STATUS caches empty ranges until they are written", async () => {
  const bench = makeBench(makeCluster(14), uncached);
  const { cluster, gateway, stats } = bench;
  const farBytes = (256 * 1024 - 64) * KiB;
  const empty = async () => {
    const found = await cluster.time.until(gateway.allocation(64 * KiB, farBytes, 1));
    assert.ok(found.ok);
    return found.runs[0]!;
  };
  assert.deepEqual(await empty(), { lengthBytes: farBytes, mapped: false });
  const asked = stats.lookups;
  assert.ok(asked > 0);
  assert.deepEqual(await empty(), { lengthBytes: farBytes, mapped: false });
  assert.equal(stats.lookups, asked);
  await write(bench, 128 * KiB, fillWith(1, 8));
  assert.deepEqual(await empty(), { lengthBytes: 64 * KiB, mapped: false });
});

test("a flood of GET LBA STATUS waits at its own shard, and ends with the gateway", async () => {
  const bench = makeBench(makeCluster(15), uncached);
  const { cluster, gateway, stats } = bench;
  const primaryAt = (mib: number) => cluster.shardRecordOf(mib * MiB).primary;
  const places = [0, 64, 128, 192];
  const stuck = places.find((mib) => primaryAt(mib) !== 1)!;
  const sound = places.find((mib) => primaryAt(mib) !== primaryAt(stuck))!;
  for (const mib of [stuck, sound]) await write(bench, mib * MiB, large);
  cluster.brick(primaryAt(stuck)).frozen = true;
  const [before, startMs] = [stats.lookups, cluster.time.nowMs];
  const flood = Array.from({ length: 100 }, () => gateway.allocation(stuck * MiB, 64 * KiB, 2));
  const other = await cluster.time.until(gateway.allocation(sound * MiB, 64 * KiB, 2));
  assert.deepEqual(other, { ok: true, runs: [{ lengthBytes: 64 * KiB, mapped: true }] });
  assert.ok(cluster.time.nowMs - startMs < 100);
  assert.equal(stats.lookups - before, 4 + 1);
  gateway.end("deleted");
  for (const reply of await cluster.time.until(Promise.all(flood))) {
    assert.deepEqual(reply, { ok: false, fault: { code: "deleted" } });
  }
});

test("GET LBA STATUS waits for the lease, and fails when the gateway stops", async () => {
  const bench = makeBench(makeCluster(15), uncached);
  const { cluster, gateway, lease } = bench;
  lease.valid = false;
  let ended = 0;
  const ask = () => gateway.allocation(0, 64 * KiB, 1).finally(() => (ended += 1));
  const first = ask();
  await cluster.time.run(500);
  assert.equal(ended, 0);
  lease.valid = true;
  const found = await cluster.time.until(first);
  assert.deepEqual(found, { ok: true, runs: [{ lengthBytes: 64 * KiB, mapped: false }] });
  lease.valid = false;
  const second = ask();
  await cluster.time.run(500);
  gateway.end("deleted");
  assert.deepEqual(await cluster.time.until(second), { ok: false, fault: { code: "deleted" } });
});
