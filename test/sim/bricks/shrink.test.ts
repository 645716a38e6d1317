import assert from "node:assert/strict";
import { test } from "node:test";
import { mbrHead } from "../../../brick/logical-unit/testing/disk-heads.ts";
import { ownLevels } from "../../../brick/rpc/feature-level.ts";
import { MiB } from "../../../brick/sizes.ts";
import { SimCluster } from "../sim-cluster.ts";

test("a shrunk volume keeps its remaining data, and grows again with zeros", async () => {
  const cluster = await SimCluster.start({ volumeBytes: 64 * MiB });
  const { disk } = cluster;
  const resize = (sizeBytes: number, shrink: boolean, force = false) =>
    cluster.ask("POST /v1/volumes/{name}/resize", { name: "disk0", sizeBytes, shrink, force });
  const ends = [32 * MiB - 4096, 32 * MiB, 64 * MiB - 4096];
  for (const offset of ends) await disk.write(offset, 4096, { through: 2 });

  const refused = await resize(32 * MiB, false);
  assert.match(refused.ok ? "" : refused.fault.message, /would be lost; confirm with --shrink/);
  const shrunk = await resize(32 * MiB, true);
  assert.ok(shrunk.ok);
  assert.equal(shrunk.value.sizeBytes, 32 * MiB);
  assert.ok((await resize(64 * MiB, false)).ok);

  await cluster.settled();
  for (const offset of ends.slice(1)) disk.remember(offset, Buffer.alloc(4096));
  await disk.verify({ through: 3 });
});

test("at level 1, a volume in use shrinks only with force, and a refused shrink loses no data", async () => {
  const levelsOf = () => ({ ...ownLevels, newest: 1 });
  const cluster = await SimCluster.start({ volumeBytes: 64 * MiB, levelsOf });
  const { disk } = cluster;
  const resize = (sizeBytes: number, force: boolean) =>
    cluster.ask("POST /v1/volumes/{name}/resize", {
      name: "disk0",
      sizeBytes,
      shrink: true,
      force,
    });
  await disk.write(64 * MiB - 4096, 4096, { through: 2 });

  cluster.node(3).usersOf = () => ["iqn.2026-11.example:host,i,0x00023d000001"];
  const inUse = await resize(32 * MiB, false);
  assert.ok(!inUse.ok);
  assert.equal(inUse.fault.code, "conflict");
  assert.match(inUse.fault.message, /cannot shrink volume disk0: it is used by iqn.*:host \(1 se/);
  cluster.node(3).usersOf = () => null;
  const unknown = await resize(32 * MiB, false);
  assert.equal(unknown.ok ? "" : unknown.fault.code, "unavailable");
  await disk.verify({ through: 2 });

  cluster.node(3).usersOf = () => ["iqn.2026-11.example:host,i,0x00023d000001"];
  assert.ok((await resize(128 * MiB, false)).ok, "it may grow while it is in use");
  const shrunk = await resize(32 * MiB, true);
  assert.equal(shrunk.ok && shrunk.value.sizeBytes, 32 * MiB);
});

test("a shrink that cuts a partition is refused, unless the loss is accepted", async () => {
  const cluster = await SimCluster.start({ volumeBytes: 64 * MiB });
  const shrink = (sizeBytes: number, acceptLoss = false) =>
    cluster.ask("POST /v1/volumes/{name}/resize", {
      name: "disk0",
      sizeBytes,
      shrink: true,
      acceptLoss,
    });
  await cluster.world.complete(cluster.volumeAt(2)!.write(0, [mbrHead(48 * MiB)]));
  cluster.disk.remember(0, mbrHead(48 * MiB));
  await cluster.disk.write(48 * MiB - 4096, 4096, { through: 2 });
  const refused = await shrink(32 * MiB);
  assert.match(refused.ok ? "" : refused.fault.message, /partition 1 ends at byte 50331648/);
  await cluster.disk.verify({ through: 2 });
  assert.ok((await shrink(48 * MiB)).ok);
  assert.ok((await shrink(32 * MiB, true)).ok);
});
