import assert from "node:assert/strict";
import { test } from "node:test";
import { type BrickNumber, grainBytes } from "../../../brick/sizes.ts";
import { ExpelledError } from "../../../control/membership/expulsion.ts";
import { messageType } from "../../formats/message-table.ts";
import { copyDisk, isKnownToBeOld } from "../engine/older-copies.ts";
import { ClusterScene } from "../rules/testing/cluster-scene.ts";
import { volumeName } from "../sim-cluster.ts";
import { call, eventTexts, must, problemsAt, untilProblems } from "../testing/status-scene.ts";
import { forceWithCrash, outages } from "./force-quorum-scene.ts";

/** `FORCE_EVERY_STEP=1` cuts the power before every step, not only before a few. */
const isThorough = process.env.FORCE_EVERY_STEP === "1";

for (const outage of outages) {
  test(`force-quorum with ${outage.name} bricks left survives a power cut`, async () => {
    const { steps, wrong } = await forceWithCrash(outage, 1, null);
    assert.equal(wrong, null);
    assert.ok(steps > 20);
    // Sample early steps for the power cuts, because those steps rewrite Raft's files.
    const all = Array.from({ length: steps }, (_, at) => at + 1);
    for (const step of isThorough ? all : [2, 5, 19]) {
      const role = step % 2 === 0 || outage.lost.length < 3 ? "all" : "subject";
      assert.equal((await forceWithCrash(outage, 1, { role, step })).wrong, null);
    }
  });
}

async function refusal(scene: ClusterScene, at: BrickNumber, lost: number[], acceptLoss = true) {
  const reply = await call(scene, at, (api) => api("POST /v1/force-quorum", { lost, acceptLoss }));
  return reply.ok ? "done" : reply.fault.message;
}

const forceAt = (scene: ClusterScene, at: BrickNumber, lost: number[]) =>
  must(scene, at, (api) => api("POST /v1/force-quorum", { lost, acceptLoss: true }));

test("status recommends force-quorum, which lists its risks and refuses wrong bricks", async () => {
  const scene = await ClusterScene.begin({ bricks: 5 });
  await scene.write(1, 1, "data");
  scene.crash(1);
  await scene.run(5000);
  assert.match(await refusal(scene, 5, [1]), /there is a quorum/);
  scene.crash(2, 3);
  // A brick that restarts without a quorum has its Raft log, but no applied state.
  scene.kill(4);
  await scene.start(4);
  const status = await call(scene, 4, (api) => api("GET /v1/status"));
  assert.match(status.ok ? "" : status.fault.message, /`endisk force-quorum --lost 1 2 3`/);
  assert.match(status.ok ? "" : status.fault.message, /missed a rotation.*force-quorum/);
  assert.match(await refusal(scene, 4, [1, 2]), /brick 3 cannot be reached either.*--lost 1 2 3$/);
  assert.match(await refusal(scene, 4, [1, 2, 3, 5]), /brick 5 can still be reached/);
  assert.match(await refusal(scene, 4, [1, 2, 3, 9]), /brick 9 is no member/);
  const risks = await refusal(scene, 4, [1, 2, 3], false);
  assert.match(risks, /gives up bricks 1, 2, 3 for good.*disk0.*--accept-loss$/s);
  await scene.start(1, 2, 3);
  assert.equal(await scene.read(5, 1), "data");
  assert.deepEqual(eventTexts(scene, "quorum_forced"), []);
});

test("force-quorum warns of data that is under-replicated since an earlier loss", async () => {
  const scene = await ClusterScene.begin();
  await scene.write(1, 1, "data", grainBytes);
  scene.cluster.dismiss(3);
  await scene.until(() => scene.isDown(3));
  scene.lose(1, messageType.chunkCopy);
  scene.lose(2, messageType.chunkCopy);
  await must(scene, 1, (api) =>
    api("POST /v1/bricks/{number}/remove", { number: 3, lost: true, acceptLoss: true }),
  );
  await scene.run(5000);
  scene.crash(1);
  await scene.run(5000);
  assert.match(await refusal(scene, 2, [1], false), /Volume disk0 may have had all copies/);
});

test("a brick that restarts without a quorum still knows the API tokens", async () => {
  const scene = await ClusterScene.begin();
  await must(scene, 1, (api) => api("POST /v1/api-tokens", { name: "robot", role: "admin" }));
  await scene.run(1000);
  scene.crash(1, 3);
  scene.kill(2);
  await scene.start(2);
  const { items } = await must(scene, 2, (api) => api("GET /v1/api-tokens"));
  assert.deepEqual(
    items.map(({ name }) => name),
    ["robot"],
  );
});

test("force-quorum keeps the newest Raft log among the survivors", async () => {
  const scene = await ClusterScene.begin({ bricks: 5, copies: 4 });
  scene.crash(4);
  await scene.cluster.addVolume("newest", "1".repeat(32));
  await scene.run(1000);
  scene.crash(1, 2, 3);
  await scene.start(4);
  await forceAt(scene, 4, [1, 2, 3]);
  await scene.until(() => scene.cluster.volumeAt(4, "newest") !== undefined);
});

test("force-quorum does not reuse a snapshot generation that the surviving Raft log lacks", async () => {
  const scene = await ClusterScene.begin({ bricks: 2 });
  await scene.write(1, 1, "old");
  await scene.run(2000);
  scene.lose(1, messageType.raft);
  // Brick 2 gets the map changes after the snapshot, but not the snapshot's Raft entry.
  await must(scene, 1, (api) =>
    api("POST /v1/snapshots", { id: "1".repeat(32), name: "unseen", volumes: [volumeName] }),
  );
  await scene.write(1, 1, "new");
  scene.cluster.dismiss(1);
  await forceAt(scene, 2, [1]);

  assert.equal(await scene.read(2, 1), "new");
  await must(scene, 2, (api) =>
    api("POST /v1/snapshots", { id: "3".repeat(32), name: "later", volumes: [volumeName] }),
  );
  await scene.write(2, 1, "newer");
  await must(scene, 2, (api) =>
    api("POST /v1/volumes/{name}/rollback", { name: volumeName, snapshot: "later", force: true }),
  );
  assert.equal(await scene.read(2, 1), "new");
});

test("after force-quorum, a new volume does not inherit the data of a forgotten volume", async () => {
  const scene = await ClusterScene.begin({ bricks: 2 });
  const { cluster } = scene;
  await scene.run(2000);
  scene.lose(1, messageType.raft);
  await cluster.addVolume("unseen", "1".repeat(32));
  const written = cluster.volumeAt(1, "unseen")!.write(0, [Buffer.alloc(512, 1)]);
  assert.ok((await cluster.world.complete(written)).ok);
  cluster.dismiss(1);
  await forceAt(scene, 2, [1]);
  await cluster.addVolume("fresh", "2".repeat(32));
  await scene.run(1000);
  const read = await cluster.world.complete(cluster.volumeAt(2, "fresh")!.read(0, 512));
  assert.deepEqual(read.ok && Buffer.concat(read.buffers), Buffer.alloc(512));
});

test("force-quorum names the volumes whose first use the survivors may have missed", async () => {
  const scene = await ClusterScene.begin({ bricks: 2, shardsPerBrick: 8 });
  const { cluster } = scene;
  await scene.write(1, 0, "used");
  await cluster.addVolume("unseen", "1".repeat(32));
  await scene.run(2000);
  scene.lose(1, messageType.raft);
  const by = { brick: 1, boot: 1 };
  await cluster.submit({ type: "attach", uuid: "1".repeat(32), ...by, expectEpoch: 0, by });
  cluster.dismiss(1);
  assert.match(await refusal(scene, 2, [1], false), /has heard that unseen had been used.*empty/);
});

test("an old majority that returns after force-quorum is expelled and reported", async () => {
  const scene = await ClusterScene.begin({ copies: 3 });
  const { cluster } = scene;
  await scene.write(1, 1, "before");
  scene.crash(1, 3);
  await forceAt(scene, 2, [1, 3]);
  await scene.write(2, 1, "after");
  scene.kill(2);
  await scene.start(2);
  await scene.run(120_000);

  // The old majority forms its own quorum, removes the survivor and stops contacting it.
  scene.isolate(2);
  await scene.start(1, 3);
  await scene.write(1, 1, "astray");
  await scene.until(() => scene.node(1).control.state().bricks[2]!.status === "down");
  await must(scene, 1, (api) =>
    api("POST /v1/bricks/{number}/remove", { number: 2, lost: true, acceptLoss: true }),
  );
  await scene.run(120_000);
  cluster.world.isBug = ({ reason }) => !String(reason).includes("was given up by");
  scene.heal();
  await scene.until(() => cluster.nodes.size === 1, 5000);
  await scene.run(2000);
  assert.equal(await scene.read(2, 1), "after");
  const problem = (await problemsAt(scene, 2)).find(({ code }) => code === "split_brain");
  assert.match(problem!.what, /^brick [13] has run again, though it was removed/);

  scene.isolate(2);
  const failures: unknown[] = [];
  cluster.onStartFailure = (_brick, error) => failures.push(error);
  for (const brick of [1, 3]) cluster.start(brick);
  await scene.run(5000);
  assert.deepEqual(
    failures.map((error) => error instanceof ExpelledError),
    [true, true],
  );
});

test("if both sides of a partition force a quorum, both report a split brain", async () => {
  const scene = await ClusterScene.begin({ copies: 3 });
  scene.crash(3);
  scene.isolate(1);
  await scene.run(5000);
  await forceAt(scene, 1, [2, 3]);
  await forceAt(scene, 2, [1, 3]);
  scene.heal();
  for (const brick of [1, 2]) await untilProblems(scene, brick, ["too_few_bricks", "split_brain"]);
});

test("a returning lost brick cannot expel a survivor that runs from an old disk image", async () => {
  const scene = await ClusterScene.begin({ bricks: 2 });
  const { cluster } = scene;
  const copy = copyDisk(cluster, 2);
  await scene.write(1, 1, "given up");
  await scene.until(() => isKnownToBeOld(cluster, copy));
  scene.crash(1, 2);
  copy.putOn();
  await scene.start(2);
  await forceAt(scene, 2, [1]);
  await scene.write(2, 1, "after");
  const { isBug } = cluster.world;
  cluster.world.isBug = (crash) => crash.brick !== 1 && isBug(crash);
  cluster.start(1);
  await scene.run(15_000);
  assert.equal(await scene.answerTo(scene.askRead(2, 1)), "after");
  assert.deepEqual([...cluster.nodes.keys()], [2]);
});
