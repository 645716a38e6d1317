import assert from "node:assert/strict";
import { test } from "node:test";
import { fakeShards } from "../../../test/testing/volume/fake-cluster.ts";
import {
  type Bench,
  bytesOf,
  makeBench,
  makeCluster,
} from "../../../test/testing/volume/gateway-bench.ts";
import { fillWith } from "../../../test/testing/volume/sector-model.ts";
import { handoffBranch } from "../../cluster/branch-numbers.ts";
import type { PendingSnapshot } from "../../cluster/cluster-state.ts";
import { KiB, MiB } from "../../sizes.ts";

const holdMs = 500;

const noCache = { chunkCacheBytes: 0, mapCacheGrainsMax: 5, mapCacheCellsMax: 300 };
const blockBytes = 4 * KiB;
const old = fillWith(1, 8);
const young = fillWith(2, 8);

function until<T>(bench: Bench, promise: Promise<T>): Promise<T> {
  return bench.cluster.time.until(promise);
}

/** The number of grains that one shard has committed for another and not yet handed over. */
function owedCount({ cluster }: Bench): number {
  const prefix = `${handoffBranch(cluster.volume.branch)}/`;
  const kept = cluster.shards.flatMap(({ grains }) => [...grains]);
  return kept.filter(([name, held]) => name.startsWith(prefix) && held.some(Boolean)).length;
}

/** Returns a wrapper that appends each promise's name to `log` when the promise resolves. */
function notedIn(log: string[]) {
  return <T>(name: string, promise: Promise<T>) => {
    return promise.finally(() => log.push(name));
  };
}

test("while a snapshot delays acknowledgements, no read reveals a new write", async () => {
  const bench = makeBench(makeCluster(1), noCache);
  const { gateway, cluster } = bench;
  await until(bench, gateway.write(0, [old]));
  await until(bench, gateway.write(MiB, [old]));
  gateway.attached.map.clear();
  assert.equal(await until(bench, gateway.cut.hold({ generation: 2, holdMs })), true);
  const log: string[] = [];
  const noted = notedIn(log);
  // These commands precede the write, but their look-ups are delayed until it has committed.
  cluster.lateLookups = [];
  const early = noted("early read", gateway.read(0, blockBytes));
  const allocation = noted("allocation", gateway.allocation(0, MiB, 8));
  const writesBefore = cluster.mapWrites;
  const write = noted("write", gateway.write(0, [young]));
  await cluster.time.run(50);
  assert.equal(cluster.mapWrites, writesBefore + 1, "the write itself goes on");
  const late = cluster.lateLookups;
  cluster.lateLookups = null;
  for (const lookUp of late) lookUp();
  const elsewhere = noted("read elsewhere", gateway.read(MiB, blockBytes));
  await cluster.time.run(50);
  assert.deepEqual(log, ["read elsewhere"]);
  assert.equal(gateway.cut.confirm(2), true);
  assert.ok(bytesOf(await until(bench, early)).equals(young));
  await until(bench, Promise.all([write, allocation, elsewhere]));
});

test("a gateway whose lease has expired does not confirm a snapshot", async () => {
  const bench = makeBench(makeCluster(1), noCache);
  assert.equal(await until(bench, bench.gateway.cut.hold({ generation: 2, holdMs })), true);
  bench.lease.valid = false;
  assert.equal(bench.gateway.cut.confirm(2), false);
});

test("a snapshot starts only once no cross-shard write is unfinished", async () => {
  const cluster = makeCluster(2);
  const bench = makeBench(cluster, noCache);
  const second = cluster.state.shards.indexOf(cluster.shardRecordOf(64 * MiB));
  const { primary } = cluster.state.shards[second]!;
  cluster.setShard(second, { primary: 4 });
  cluster.brick(4).frozen = true;
  void bench.gateway.writeAtomic(64 * MiB - blockBytes, [fillWith(3, 16)]);
  await cluster.time.run(1000);
  bench.gateway.end("unavailable");
  const next = makeBench(cluster, noCache, 2, 2);
  assert.equal(
    await until(next, next.gateway.cut.hold({ generation: 2, holdMs })),
    false,
    "the other shard is away",
  );
  cluster.setShard(second, { primary });
  await cluster.time.run(1000);
  assert.equal(await until(next, next.gateway.cut.hold({ generation: 3, holdMs })), true);
  assert.equal(owedCount(next), 0);
});

test("a copy from a volume with a pending snapshot waits until the snapshot is ready", async () => {
  const bench = makeBench(makeCluster(3), noCache);
  const { cluster } = bench;
  const uuid = "e".repeat(32);
  const source = {
    ...cluster.volume,
    name: "source",
    uuid,
    branch: 9,
    family: 9,
    shards: fakeShards(9, cluster.shards.length),
  };
  const withSource = (generation: number, pendingSnapshots: Record<string, PendingSnapshot>) =>
    cluster.setState({
      volumes: { ...cluster.state.volumes, source: { ...source, generation } },
      attachments: { [uuid]: { brick: 2, boot: 1, epoch: 1 } },
      pendingSnapshots,
    });
  withSource(1, {});
  const { gateway } = makeBench(cluster, noCache, 1, 2, "source");
  await until(bench, gateway.write(0, [old]));
  await until(bench, gateway.cut.hold({ generation: 2, holdMs }));
  await until(bench, gateway.cut.cutShards(2));
  const log: string[] = [];
  const copy = notedIn(log)(
    "copy",
    bench.gateway.copyFrom({ uuid, offsetBytes: 0 }, 0, blockBytes),
  );
  await cluster.time.run(holdMs / 5);
  assert.deepEqual(log, [], "this brick does not know of the snapshot yet");
  const cut = { volumes: { [uuid]: { ...source, generation: 2 } } } as unknown as PendingSnapshot;
  withSource(2, { cut });
  await cluster.time.run(holdMs / 5);
  assert.deepEqual(log, [], "the snapshot is still being taken");
  withSource(2, {});
  assert.deepEqual(await until(bench, copy), { ok: true });
});
