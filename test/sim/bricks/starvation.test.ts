import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { ClusterScene } from "../rules/testing/cluster-scene.ts";
import { volumeName } from "../sim-cluster.ts";
import { call, eventTexts, must, untilProblems } from "../testing/status-scene.ts";

/** Bricks that get too little processor time. */

/** Lets the brick run for 1 ms in every `everyMs`, until the returned function is called. */
function starve(
  { cluster: { world } }: ClusterScene,
  brick: BrickNumber,
  everyMs = 450,
): () => void {
  let isOver = false;
  const pause = () => {
    if (isOver) return;
    world.machine(brick).freeze(everyMs - 1);
    world.after(everyMs, pause);
  };
  pause();
  return () => {
    isOver = true;
  };
}

test("every brick reports a CPU-starved brick until it recovers", async () => {
  const scene = await ClusterScene.begin();
  const brick = scene.otherThan(scene.raftLeader);
  scene.cluster.world.machine(brick).freeze(20_000);
  await scene.run(25_000);
  assert.deepEqual(eventTexts(scene, "brick_starved"), [], "one long pause is no starvation");
  const end = starve(scene, brick);
  for (const asked of scene.cluster.bricks) {
    const [problem] = await untilProblems(scene, asked, ["brick_starved"]);
    assert.equal(problem!.what, `brick ${brick} gets too little processor time`);
    assert.match(problem!.advice, /load, CPU limits and swapping/);
  }
  end();
  await untilProblems(scene, brick, []);
  assert.equal(eventTexts(scene, "brick_starved").length, 1);
  assert.equal(eventTexts(scene, "brick_recovered").length, 1);
});

test("a CPU-starved brick without a quorum reports starvation as the cause", async () => {
  const scene = await ClusterScene.begin();
  starve(scene, 1);
  scene.crash(2, 3);
  await scene.run(20_000);
  const reply = await call(scene, 1, (api) => api("GET /v1/status"));
  assert.match(reply.ok ? "" : reply.fault.message, /Brick 1 gets too little processor time/);
});

test("a snapshot succeeds although all bricks are starved of CPU", async () => {
  const scene = await ClusterScene.begin();
  const gateway = scene.otherThan(scene.raftLeader);
  await scene.write(gateway, 0, "data");
  await scene.run(2000);
  for (const brick of scene.cluster.bricks) {
    starve(scene, brick, 300);
    await scene.run(100);
  }
  const id = "5".repeat(32);
  await must(scene, scene.raftLeader, (api) =>
    api("POST /v1/snapshots", { id, name: "s1", volumes: [volumeName] }),
  );
  assert.equal(scene.state.snapshots.length, 1);
});
