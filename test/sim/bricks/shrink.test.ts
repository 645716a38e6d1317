import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../../brick/sizes.ts";
import { SimCluster } from "../sim-cluster.ts";
import { apiAt } from "../testing/sim-api.ts";

test("a shrunk volume keeps its remaining data, and grows again with zeros", async () => {
  const cluster = new SimCluster({
    seed: 5,
    bricks: 3,
    shardCount: 2,
    volumeBytes: 64 * MiB,
    copies: 2,
  });
  await cluster.create();
  await cluster.settled();
  const { world } = cluster;
  const api = apiAt(cluster.anyNode()!);
  const resize = (sizeBytes: number, shrink: boolean, force = false) =>
    world.complete(
      api("POST /v1/volumes/{name}/resize", { name: "disk0", sizeBytes, shrink, force }),
    );
  const ends = [32 * MiB - 4096, 32 * MiB, 64 * MiB - 4096];
  for (const offset of ends) {
    const data = [Buffer.alloc(4096, 7)];
    assert.ok((await world.complete(cluster.volumeAt(2)!.write(offset, data))).ok);
  }

  const refused = await resize(32 * MiB, false);
  assert.match(refused.ok ? "" : refused.fault.message, /would be lost; confirm with --shrink/);
  const shrunk = await resize(32 * MiB, true);
  assert.ok(shrunk.ok);
  assert.equal(shrunk.value.sizeBytes, 32 * MiB);
  assert.ok((await resize(64 * MiB, false)).ok);

  await cluster.settled();
  const bytes: number[] = [];
  for (const offset of ends) {
    const read = await world.complete(cluster.volumeAt(3)!.read(offset, 4096));
    assert.ok(read.ok);
    bytes.push(Buffer.concat(read.buffers)[4095]!);
  }
  assert.deepEqual(bytes, [7, 0, 0]);
});

test("a volume in use shrinks only with force, and a refused shrink loses no data", async () => {
  const cluster = new SimCluster({
    seed: 6,
    bricks: 3,
    shardCount: 2,
    volumeBytes: 64 * MiB,
    copies: 2,
  });
  await cluster.create();
  await cluster.settled();
  const { world } = cluster;
  const api = apiAt(cluster.nodes.get(1)!);
  const resize = (sizeBytes: number, force: boolean) =>
    world.complete(
      api("POST /v1/volumes/{name}/resize", { name: "disk0", sizeBytes, shrink: true, force }),
    );
  const lastByte = async () => {
    const read = await world.complete(cluster.volumeAt(2)!.read(64 * MiB - 4096, 4096));
    assert.ok(read.ok);
    return Buffer.concat(read.buffers)[4095];
  };
  const data = [Buffer.alloc(4096, 7)];
  assert.ok((await world.complete(cluster.volumeAt(2)!.write(64 * MiB - 4096, data))).ok);

  cluster.nodes.get(3)!.usersOf = () => ["iqn.2026-11.example:host,i,0x00023d000001"];
  const inUse = await resize(32 * MiB, false);
  assert.ok(!inUse.ok);
  assert.equal(inUse.fault.code, "conflict");
  assert.match(inUse.fault.message, /cannot shrink volume disk0: it is used by iqn.*:host \(1 se/);
  cluster.nodes.get(3)!.usersOf = () => null;
  const unknown = await resize(32 * MiB, false);
  assert.equal(unknown.ok ? "" : unknown.fault.code, "unavailable");
  assert.equal(await lastByte(), 7);

  cluster.nodes.get(3)!.usersOf = () => ["iqn.2026-11.example:host,i,0x00023d000001"];
  assert.ok((await resize(128 * MiB, false)).ok, "it may grow while it is in use");
  const shrunk = await resize(32 * MiB, true);
  assert.equal(shrunk.ok && shrunk.value.sizeBytes, 32 * MiB);
});
