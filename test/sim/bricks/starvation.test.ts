import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { eventTexts, untilProblems } from "../testing/status.ts";

/** Bricks that get too little processor time. */

/** Lets the brick run for 1 ms in every `everyMs`, until the returned function is called. */
function starve({ world }: SimCluster, brick: BrickNumber, everyMs = 450): () => void {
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
  const cluster = await SimCluster.start();
  const brick = cluster.otherThan(cluster.raftLeader);
  cluster.world.machine(brick).freeze(20_000);
  await cluster.run(25_000);
  assert.deepEqual(eventTexts(cluster, "brick_starved"), [], "one long pause is no starvation");
  const end = starve(cluster, brick);
  for (const asked of cluster.bricks) {
    const [problem] = await untilProblems(cluster, asked, ["brick_starved"]);
    assert.equal(problem!.what, `brick ${brick} gets too little processor time`);
    assert.match(problem!.advice, /load, CPU limits and swapping/);
  }
  end();
  await untilProblems(cluster, brick, []);
  assert.equal(eventTexts(cluster, "brick_starved").length, 1);
  assert.equal(eventTexts(cluster, "brick_recovered").length, 1);
});

test("a CPU-starved brick without a quorum reports starvation as the cause", async () => {
  const cluster = await SimCluster.start();
  starve(cluster, 1);
  cluster.crash(2, 3);
  await cluster.run(20_000);
  const reply = await cluster.at(1).ask("GET /v1/status");
  assert.match(reply.ok ? "" : reply.fault.message, /Brick 1 gets too little processor time/);
});

test("a snapshot succeeds although all bricks are starved of CPU", async () => {
  const cluster = await SimCluster.start();
  const gateway = cluster.otherThan(cluster.raftLeader);
  await cluster.disk.writeText(gateway, 0, "data");
  await cluster.run(2000);
  for (const brick of cluster.bricks) {
    starve(cluster, brick, 300);
    await cluster.run(100);
  }
  const id = "5".repeat(32);
  await cluster
    .at(cluster.raftLeader)
    .api("POST /v1/snapshots", { id, name: "s1", volumes: [volumeName] });
  assert.equal(cluster.state.snapshots.length, 1);
});
