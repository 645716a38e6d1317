import assert from "node:assert/strict";
import { test } from "node:test";
import {
  branch,
  type MapCluster,
  replicaOf,
  volumesOf,
} from "../../../test/testing/map/map-cluster.ts";
import { begin, verify, writeAll } from "../../../test/testing/map/map-cluster-writes.ts";
import { KiB } from "../../sizes.ts";
import {
  decodeMapReply,
  encodeMapFence,
  type MapStatus,
  mapFenceMessage,
} from "../messages/map-messages.ts";
import { windowsMax } from "./windows.ts";

const epoch = 9;

/** Sends a fence request for each of these volume branches at once, and returns the statuses. */
async function fenceAll(cluster: MapCluster, branches: readonly number[]): Promise<MapStatus[]> {
  const { view, primary } = cluster.shard;
  const asked = branches.map(
    (branch) =>
      new Promise<MapStatus>((resolve) => {
        const body = encodeMapFence({ shard: 0, view, branch, epoch, generation: 0 });
        cluster.gateway.call(primary, mapFenceMessage, body, 5000, (reply) =>
          resolve(reply.ok ? decodeMapReply(reply.body)!.status : "not_now"),
        );
      }),
  );
  return cluster.world.complete(Promise.all(asked));
}

/** Creates, attaches and deletes `count` volumes in batches. The original test volume is kept. */
async function turnOver(cluster: MapCluster, count: number, batch = 500): Promise<void> {
  for (let made = 0; made < count; made += batch) {
    const branches = Array.from({ length: batch }, (_, at) => cluster.branchNext + at);
    cluster.branchNext += batch;
    cluster.volumes = volumesOf([branch, ...branches]);
    cluster.tell();
    const statuses = await fenceAll(cluster, branches);
    assert.ok(statuses.every((status) => status === "ok"));
  }
  cluster.volumes = volumesOf([branch]);
  cluster.tell();
}

test("a shard frees the request dedup state of any number of deleted volumes", async () => {
  const { cluster, expected } = await begin(1, 4);
  await turnOver(cluster, windowsMax + 2000);
  for (const brick of [1, 2]) {
    assert.ok(replicaOf(cluster, brick).metadata.windows.size < 2000, `brick ${brick}`);
  }
  // After a view change, the remaining volume is still served.
  cluster.view({ primary: 2, members: [1, 2] });
  await verify(cluster, expected);
  await writeAll(cluster, expected, 10, 12, 3000);
  await verify(cluster, expected);
});

test("the log record that begins a view does not grow with the number of volumes", async () => {
  const { cluster, expected } = await begin(4, 2);
  const branches = Array.from({ length: 5000 }, (_, at) => 2 + at);
  cluster.branchNext = 5002;
  cluster.volumes = volumesOf([branch, ...branches]);
  cluster.tell();
  for (let from = 0; from < branches.length; from += 500) {
    await fenceAll(cluster, branches.slice(from, from + 500));
  }
  assert.equal(replicaOf(cluster, 1).metadata.windows.size, 5001);
  const written = () => cluster.nodes.get(1)!.store.counters.logBytesWritten;
  const before = written();
  cluster.view({ primary: 1, members: [1, 2] });
  await verify(cluster, expected);
  assert.ok(written() - before < 64 * KiB, `${written() - before} bytes`);
});

test("a replica that was down frees the request dedup state of volumes deleted meanwhile", async () => {
  const { cluster, expected } = await begin(2, 4);
  await turnOver(cluster, 300, 100);
  cluster.crash(2);
  const { shard } = cluster;
  cluster.view({ primary: 1, members: [1], candidates: [], chain: [shard] });
  await turnOver(cluster, 1000);
  await cluster.start(2);
  const { chain } = cluster.shard;
  cluster.view({ primary: 1, members: [1], candidates: [2], transfer: true, chain });
  await cluster.complete(2);
  cluster.view({ primary: 2, members: [1, 2], chain: [] });
  await verify(cluster, expected);
  const [first, second] = [1, 2].map((brick) => [
    ...replicaOf(cluster, brick).metadata.windows.branches(),
  ]);
  assert.deepEqual(second, first);
  assert.ok(first!.length < 1000);
});

test("a late fence for a deleted volume does not recreate its request dedup state", async () => {
  const { cluster } = await begin(3, 1);
  await turnOver(cluster, 1000);
  // The next fence removes the dedup windows of deleted volumes, including branch 2.
  await fenceAll(cluster, [branch]);
  const { windows } = replicaOf(cluster, 1).metadata;
  assert.equal(windows.get(2), undefined);
  assert.deepEqual(await fenceAll(cluster, [2]), ["fenced"]);
  assert.equal(windows.get(2), undefined);
});

test("freeing request dedup state waits while the log is full, so fences are not blocked", async () => {
  const { cluster } = await begin(5, 1);
  await turnOver(cluster, 1000);
  const { store } = cluster.nodes.get(1)!;
  const { windows } = replicaOf(cluster, 1).metadata;
  Object.defineProperty(store.mapRecords, "isWaitingForSpace", { value: true, configurable: true });
  const before = windows.size;
  await fenceAll(cluster, [branch]);
  await cluster.world.runFor(1000);
  assert.equal(windows.size, before);
  Object.defineProperty(store.mapRecords, "isWaitingForSpace", { value: false });
  await fenceAll(cluster, [branch]);
  await cluster.world.runFor(1000);
  assert.ok(windows.size < before);
});
