import assert from "node:assert/strict";
import { test } from "node:test";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { blockBytes } from "../engine/ballast.ts";
import { pause } from "../engine/scene.ts";
import { volumeName } from "../sim-cluster.ts";
import { startSmall } from "../testing/filling-host.ts";

/**
 * Writes are never refused while the data fits, however long a nearly full cluster is overwritten.
 * These small bricks keep 16 % in reserve, so at 76 % full they have less free space than real
 * bricks at 85 %.
 */

const commandMsMax = 5000;

test("a nearly full cluster accepts small overwrites without long waits", async () => {
  const { host } = await startSmall();
  await host.append(host.blocksFor(0.76));
  await host.overwrite(host.filledCount / 2);
  assert.ok(host.slowestMs < commandMsMax, `${host.slowestMs} ms`);
  await host.verify();
});

test("a nearly full cluster accepts mixed-size overwrites of an encrypted volume", async () => {
  const { host } = await startSmall({ encrypt: true });
  await host.append(host.blocksFor(0.76));
  await host.overwrite(host.filledCount, 12);
  assert.ok(host.slowestMs < commandMsMax, `${host.slowestMs} ms`);
  await host.verify();
});

test("gateways learn at once that a brick is short of space", async () => {
  const { cluster, host } = await startSmall();
  const untoldMs = new Map(cluster.bricks.map((brick) => [brick, 0]));
  const isTold = (brick: number) => cluster.state.bricks[brick]!.pressure?.short === true;
  const watch = () => {
    for (const [brick, ms] of untoldMs) {
      if (cluster.node(brick).store.gauge.isShort() && !isTold(brick)) untoldMs.set(brick, ms + 1);
    }
    cluster.world.after(1, watch);
  };
  watch();
  await host.append(host.blocksFor(0.79));
  await cluster.until(() => cluster.bricks.every(isTold));
  assert.ok(Math.max(...untoldMs.values()) < 40, `${[...untoldMs.values()]} ms`);
});

test("a nearly full cluster accepts overwrites of a volume that always has a snapshot", async () => {
  const { cluster, host } = await startSmall();
  await host.append(host.blocksFor(0.68));
  let content = host.content();
  await cluster.snapshot("s0");
  for (let round = 1; round <= 8; round += 1) {
    await host.overwrite(host.filledCount / 10, 4);
    if (round === 8) break;
    content = host.content();
    await cluster.snapshot(`s${round}`);
    await cluster.api("POST /v1/snapshots/{name}/delete", { name: `s${round - 1}` });
  }
  const from = { name: volumeName, snapshot: "s7" };
  await cluster.api("POST /v1/volumes/{name}/clone", { ...from, as: "before", readOnly: true });
  await host.verify("before", content);
  await host.verify();
});

test("overwrites for which the journal leaves no space are refused, until it is turned off", async () => {
  const { cluster, host } = await startSmall();
  await host.append(host.blocksFor(0.68));
  const rule = { windowSeconds: 3600, everySeconds: 1 };
  await cluster.api("POST /v1/volumes/{name}/journal", { name: volumeName, ...rule });
  await cluster.run(2000);
  const all = { first: 0, count: host.filledCount };
  assert.ok((await host.complete(host.fill(all))) < all.count);
  assert.equal(host.outcomes.get("no_space"), 1);
  await cluster.api("POST /v1/volumes/{name}/journal", { name: volumeName, now: true });
  await host.overwrite(host.filledCount, 8);
  await host.verify();
});

test("a nearly full cluster accepts overwrites after a rollback's snapshots are deleted", async () => {
  const { cluster, host } = await startSmall();
  await host.append(host.blocksFor(0.72));
  await cluster.snapshot("before");
  const to = { name: volumeName, snapshot: "before", force: true };
  const { undo } = await cluster.api("POST /v1/volumes/{name}/rollback", to);
  for (const name of ["before", undo!]) {
    await cluster.api("POST /v1/snapshots/{name}/delete", { name });
  }
  await host.overwrite(host.filledCount * 0.8, 4);
  await host.verify();
});

test("overwrites stay fast while copy offload keeps dropping references to live chunks", async () => {
  const { cluster, host } = await startSmall();
  const uuid = "e1".repeat(16);
  await cluster.addVolume("other", uuid);
  await cluster.until(() => cluster.volumeAt(1, "other") !== undefined);
  const other = cluster.volumeAt(1, "other")!;
  const patterns = [1, 2].flatMap((byte) => Array(16).fill(Buffer.alloc(grainBytes, byte)));
  assert.ok((await host.complete(other.write(0, patterns))).ok);
  await host.append(host.blocksFor(0.7));
  let isDone = false;
  const copyInTurn = async () => {
    for (let copy = 0; !isDone; copy += 1) {
      const from = { uuid, offsetBytes: (copy % 2) * MiB };
      assert.ok((await other.copyFrom(from, 2 * MiB, MiB)).ok);
      if (copy % 25 === 0) await pause({ cluster }, 500);
    }
  };
  const copying = copyInTurn();
  await host.overwrite(host.filledCount / 2, 4);
  isDone = true;
  await host.complete(copying);
  assert.ok(host.slowestMs < commandMsMax, `${host.slowestMs} ms`);
});

test("rewriting identical data is not counted as garbage", async () => {
  const { cluster, host } = await startSmall();
  const volume = cluster.volumeAt(1)!;
  const write = (byte: number) => host.complete(volume.write(0, [Buffer.alloc(grainBytes, byte)]));
  const garbageBytes = () => cluster.sum(({ store }) => store.counters.unreleasedBytes);
  for (let time = 0; time < 10; time += 1) assert.ok((await write(1)).ok);
  await cluster.run(1000);
  assert.equal(garbageBytes(), 0);
  assert.ok((await write(2)).ok);
  await cluster.run(1000);
  assert.equal(garbageBytes(), 2 * grainBytes);
});

test("with ample space, partly overwritten chunks count as reclaimable but are not compacted", async () => {
  const never = { compactAfterMs: 3_600_000 };
  const { cluster, host } = await startSmall({ rewriteOptions: never });
  await host.append(host.blocksFor(0.2));
  const grainCount = host.filledCount / 16;
  for (let grain = 0; grain < grainCount; grain += 1) {
    await host.complete(host.write({ first: 16 * grain, count: 8 }));
  }
  await cluster.run(700_000);
  const { hiddenBytes, reclaimableBytes, usedBytes } = (await cluster.api("GET /v1/status")).space;
  const writtenBytes = 2 * host.filledCount * blockBytes;
  assert.ok(Math.abs(hiddenBytes - writtenBytes / 2) < MiB, `${hiddenBytes} hidden`);
  assert.ok(reclaimableBytes >= hiddenBytes);
  assert.ok(Math.abs(usedBytes - writtenBytes) < MiB, `${usedBytes} used`);
  assert.equal(
    cluster.sum(({ compactor }) => compactor.counters.grains),
    0,
  );
});

test("partly overwritten chunks that a copy shares are not compacted, as that would cost space", async () => {
  const { cluster, host } = await startSmall();
  await host.append(host.blocksFor(0.68));
  const content = host.content();
  await cluster.addVolume("copy", "c0".repeat(16));
  await cluster.until(() => cluster.volumeAt(1, "copy") !== undefined);
  const { uuid } = cluster.state.volumes[volumeName]!;
  for (let offsetBytes = 0; offsetBytes < host.filledCount * blockBytes; offsetBytes += MiB) {
    const copied = cluster.volumeAt(1, "copy")!.copyFrom({ uuid, offsetBytes }, offsetBytes, MiB);
    assert.ok((await host.complete(copied)).ok);
  }
  await host.overwrite(host.filledCount / 8);
  await cluster.run(60_000);
  assert.equal(
    cluster.sum(({ compactor }) => compactor.counters.grains),
    0,
  );
  await host.verify("copy", content);
});
