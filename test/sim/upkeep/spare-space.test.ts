import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../../brick/sizes.ts";
import { blockBytes } from "../engine/ballast.ts";
import { shortOfCopies } from "../engine/copies.ts";
import { startSmall } from "../testing/filling-host.ts";
import { statusAt, untilProblems } from "../testing/status.ts";

/** Status says OK only while the cluster has the space to lose a machine. */

const sizes = { capacityBytes: 32 * MiB, segmentBytes: MiB / 2, shardCount: 2 };
const pauseMsMax = 15_000;

async function startHalfFull() {
  const { cluster, host } = await startSmall({ ...sizes, machines: [..."abc"] });
  const { writableBytes } = (await statusAt(cluster)).space;
  const halfCount = Math.floor(writableBytes / 2 / blockBytes);
  await host.append(halfCount);
  return { cluster, host, halfCount };
}

test("three half-full machines take overwrites while one is down, and while it is rebuilt", async () => {
  const { cluster, host, halfCount } = await startHalfFull();
  await host.overwrite(halfCount / 2, 16);
  await untilProblems(cluster, 1, []);
  await cluster.takeDown(3);
  await host.overwrite(halfCount / 2, 16);
  await cluster.api("POST /v1/bricks/{number}/remove", { number: 3, lost: true });
  await host.overwrite(halfCount, 16);
  await cluster.poll(() => !cluster.state.bricks[3]!.moving);
  assert.equal(shortOfCopies(cluster), null);
  assert.ok(host.slowestMs < pauseMsMax, `a write took ${host.slowestMs} ms`);
  await host.verify();
});

test("status warns at two thirds, until a spare could take the place of a machine", async () => {
  const { cluster, host, halfCount } = await startHalfFull();
  await host.append(Math.floor(halfCount / 3));
  const [problem] = await untilProblems(cluster, 1, ["space_low"]);
  assert.match(problem!.what, /too full to lose machine a: the other bricks would need [\d.]+MiB/);
  await cluster.join({ spare: true });
  await untilProblems(cluster, 1, []);
});

test("free space counts neither a spare nor a draining brick", async () => {
  const { cluster } = await startSmall(sizes);
  const figures = async () => {
    await cluster.run(2000);
    const { space, volumes } = await statusAt(cluster);
    return [space.capacityBytes, space.freeBytes, space.writableBytes, volumes[0]!.freeBytes];
  };
  const before = await figures();
  await cluster.join({ spare: true });
  assert.deepEqual(await figures(), before);
  await cluster.api("POST /v1/bricks/{number}/drain", { number: await cluster.join() });
  assert.deepEqual(await figures(), before);
});
