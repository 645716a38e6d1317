import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrickNumber } from "../../../brick/sizes.ts";
import type { AdminReply } from "../../../control/api/api.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import type { Status } from "../../../control/api/resources/cluster-resources.ts";
import { ClusterScene } from "../rules/testing/cluster-scene.ts";
import { slowCopies, volumeName } from "../sim-cluster.ts";
import { RepairScene } from "../testing/repair-scene.ts";
import { apiAt } from "../testing/sim-api.ts";
import { must, statusAt } from "../testing/status-scene.ts";

/** How an operator monitors and controls long-running jobs. */

const grains = 200;

async function begin(seed: number): Promise<RepairScene> {
  const scene = new RepairScene(seed, { copyBytesPerSecondMax: slowCopies });
  await scene.begin();
  await scene.fill(1, grains);
  await scene.cluster.world.runUntil(() => scene.isEmptied());
  return scene;
}

function operator({ cluster }: RepairScene): Api {
  return apiAt(cluster.anyNode()!);
}

async function statusOf(scene: RepairScene): Promise<Status> {
  const reply = await scene.cluster.world.complete(operator(scene)("GET /v1/status"));
  assert.ok(reply.ok);
  return reply.value;
}

/** Runs until the brick's job has copied something, then checks that its progress advances. */
async function watchJob(scene: RepairScene, brick: BrickNumber, kind: string): Promise<void> {
  const { world } = scene.cluster;
  let status = await statusOf(scene);
  // A new shard primary first counts the bytes to copy. Until then the job reports no rate.
  for (let polls = 0; (status.jobs[0]?.bytesPerSecond ?? 0) === 0; polls += 1) {
    assert.ok(polls < 100, JSON.stringify(status.jobs));
    await world.runFor(500);
    status = await statusOf(scene);
  }
  const [first, ...others] = status.jobs;
  assert.deepEqual(others, []);
  assert.deepEqual([first!.kind, first!.brick, first!.waitsFor], [kind, brick, undefined]);
  const { doneBytes = 0, totalBytes = 0, bytesPerSecond = 0, leftSeconds = 0 } = first!;
  assert.ok(doneBytes < totalBytes && bytesPerSecond > 0 && leftSeconds > 0);
  await world.runFor(2000);
  const next = (await statusOf(scene)).jobs[0]!;
  assert.ok(next.doneBytes! > doneBytes, `${next.doneBytes} after ${doneBytes}`);
  // New writes and copies in flight may change the total slightly.
  assert.ok(Math.abs(next.totalBytes! - totalBytes) < totalBytes / 10);
}

test("a drain shows its progress, and ends with the advice to remove the brick", async () => {
  const scene = await begin(21);
  const { cluster } = scene;
  const leaving = scene.nonVoter();
  const { world } = cluster;
  assert.deepEqual((await statusOf(scene)).jobs, []);
  assert.ok(
    (await world.complete(operator(scene)("POST /v1/bricks/{number}/drain", { number: leaving })))
      .ok,
  );
  await watchJob(scene, leaving, "drain");
  await world.runUntil(() => !scene.state.bricks[leaving]!.moving, 600_000);
  const { jobs, health } = await statusOf(scene);
  assert.deepEqual(jobs, []);
  assert.deepEqual(
    health.problems.map(({ advice }) => advice),
    [`\`endisk brick remove ${leaving}\``],
  );
  assert.ok(
    (await world.complete(operator(scene)("POST /v1/bricks/{number}/remove", { number: leaving })))
      .ok,
  );
});

test("a removed brick stays in the status until its copies have been rebuilt", async () => {
  const scene = await begin(22);
  const { cluster } = scene;
  const lost = scene.nonVoter();
  await scene.crashForGood(lost);
  cluster.gone.set(lost, 0);
  assert.ok(
    (
      await cluster.world.complete(
        operator(scene)("POST /v1/bricks/{number}/remove", { number: lost, lost: true }),
      )
    ).ok,
  );
  await watchJob(scene, lost, "repair");
  const status = await statusOf(scene);
  assert.equal(status.bricks.find(({ number }) => number === lost)!.status, "removed");
  const copiesIn = ({ volumes: [one] }: Status) => [one!.copiesMade, one!.copies];
  assert.deepEqual(copiesIn(status), [1, 2]);
  assert.deepEqual(
    status.health.problems.map(({ code }) => code),
    ["brick_removed", "secret_exposed"],
  );
  await cluster.world.runUntil(() => !scene.state.bricks[lost]!.moving, 600_000);
  assert.ok(scene.isInOrder());
  const after = await statusOf(scene);
  const { bricks, health, jobs } = after;
  assert.deepEqual([health.problems.map(({ code }) => code), jobs], [["secret_exposed"], []]);
  assert.deepEqual(copiesIn(after), [2, 2]);
  assert.ok(!bricks.some(({ number }) => number === lost));
});

test("cancelling a drain halfway loses no data and returns the brick to service", async () => {
  const scene = await begin(23);
  const { cluster } = scene;
  const { world } = cluster;
  const [first, other] = cluster.bricks as [BrickNumber, BrickNumber];
  assert.ok(
    (await world.complete(operator(scene)("POST /v1/bricks/{number}/drain", { number: first }))).ok,
  );
  await watchJob(scene, first, "drain");
  assert.ok(
    (
      await world.complete(
        operator(scene)("POST /v1/bricks/{number}/drain", { number: first, cancel: true }),
      )
    ).ok,
  );
  await cluster.settled();
  await world.runUntil(() => scene.isEmptied() && scene.isInOrder(), 300_000);
  const { jobs, health } = await statusOf(scene);
  assert.deepEqual([jobs, health.problems], [[], []]);
  await scene.write(first);
  await scene.crashForGood(other);
  await scene.readBack(first);
});

test("a drained brick that received new data cannot be removed until that has moved", async () => {
  const scene = new RepairScene(24, { bricks: 3, copyBytesPerSecondMax: slowCopies });
  await scene.begin();
  const { cluster } = scene;
  const { world } = cluster;
  assert.ok(
    (await world.complete(operator(scene)("POST /v1/bricks/{number}/drain", { number: 3 }))).ok,
  );
  const voters = () => Object.values(scene.state.bricks).filter(({ voter }) => voter);
  await world.runUntil(() => voters().length === 1 && !scene.state.bricks[3]!.moving, 600_000);
  // Only two bricks are up, so copies go to the drained one, too.
  const away = 3 - voters()[0]!.number;
  await scene.crashForGood(away);
  await scene.fill(3 - away, grains);
  cluster.start(away);
  await cluster.settled();
  const early = await world.complete(
    operator(scene)("POST /v1/bricks/{number}/remove", { number: 3 }),
  );
  assert.equal(!early.ok && early.fault.code, "conflict", JSON.stringify(early));
  await world.runUntil(() => scene.isEmptied() && scene.isInOrder(), 600_000);
  assert.ok(
    (await world.complete(operator(scene)("POST /v1/bricks/{number}/remove", { number: 3 }))).ok,
  );
});

test("a repeated admin request succeeds and returns the current state", async () => {
  const scene = await begin(25);
  const { world } = scene.cluster;
  const sizeBytes = scene.state.volumes[volumeName]!.sizeBytes;
  const twice = async <Value>(ask: (api: Api) => Promise<AdminReply<Value>>) => {
    await world.complete(ask(operator(scene)));
    const reply = await world.complete(ask(operator(scene)));
    assert.ok(reply.ok, JSON.stringify(reply));
    return reply.value;
  };
  const wide = await twice((api) =>
    api("POST /v1/volumes/{name}/set", { name: volumeName, copies: 3 }),
  );
  assert.deepEqual([wide.copies, wide.copiesMade], [3, 2], "the third copies are being made");
  const { pin } = await twice((api) =>
    api("POST /v1/volumes/{name}/pin", { name: volumeName, brick: 4 }),
  );
  assert.deepEqual([pin!.brick, pin!.complete], [4, false]);
  assert.equal(
    (await twice((api) => api("POST /v1/volumes/{name}/pin", { name: volumeName }))).pin,
    undefined,
  );
  await twice((api) => api("POST /v1/volumes/{name}/resize", { name: volumeName, sizeBytes }));
  await twice((api) => api("POST /v1/schedules", { volumes: [volumeName], keep: { daily: 3 } }));
  await twice((api) => api("POST /v1/rebalance", { mode: "on" }));
  const leaving = scene.nonVoter();
  assert.equal(
    (await twice((api) => api("POST /v1/bricks/{number}/drain", { number: leaving }))).status,
    "draining",
  );
});

test("a job that makes a third copy says that it waits for the brick that is down", async () => {
  const scene = await ClusterScene.begin();
  scene.kill(3);
  await scene.until(() => scene.isDown(3));
  await must(scene, 1, (api) => api("POST /v1/volumes/{name}/set", { name: "disk0", copies: 3 }));
  const { jobs } = await statusAt(scene, 1);
  assert.match(JSON.stringify(jobs), /fewer than 3 bricks are up/);
});
