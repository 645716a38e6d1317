import assert from "node:assert/strict";
import { test } from "node:test";
import {
  MemoryRepositories,
  MemoryWorker,
} from "../../../brick/backup/worker/testing/memory-worker.ts";
import { chunkKey } from "../../../brick/chunk/key.ts";
import { grainBytes, TiB } from "../../../brick/sizes.ts";
import { isRecovered } from "../../../control/health/bricks/stopping.ts";
import { removalRisk } from "../../../control/health/safety.ts";
import { askAllStats } from "../../../control/node/brick-stats.ts";
import { type SimCluster, volumeName } from "../sim-cluster.ts";
import { isReady } from "../testing/busy-host.ts";
import { sizeBytes, startWithProjects } from "../testing/projects.ts";

/** What one tenant chooses or does must not hold up the upkeep of all. */

const project = "red";
const nexus = { initiatorPort: "iqn.2026-11.example:a,i,0x00023d000001", targetPort: 1 };

async function factsOf(cluster: SimCluster) {
  const stats = askAllStats(cluster.node(1).calls, () => cluster.state);
  return { stats: await cluster.world.complete(stats), state: cluster.state };
}

test("volumes with one copy, or more copies than bricks, hold up no rolling restart", async () => {
  const { cluster } = await startWithProjects();
  await cluster.volume("one", { project, copies: 1, filledGrains: 8 });
  await cluster.volume("four", { project, copies: 4, filledGrains: 8 });
  for (const number of cluster.bricks) {
    await cluster.poll(async () => isRecovered(await factsOf(cluster)));
    const { reasons, pausing } = await cluster.api("GET /v1/bricks/{number}/can-stop", { number });
    assert.deepEqual([reasons, pausing], [[], ["one"]]);
    await cluster.reboot(number);
  }
  await cluster.poll(async () => isRecovered(await factsOf(cluster)));
  const facts = await factsOf(cluster);
  const risks = cluster.bricks.map((number) => removalRisk(facts, number)?.why);
  assert.ok(risks.includes("it has the only copy of some data"), "a pause is no loss");
});

test("raising copies again and again holds up no rolling restart", async () => {
  const { cluster, red } = await startWithProjects({ copyBytesPerSecondMax: grainBytes });
  // Unless an admin allows more, a project gets only as many copies as another volume has.
  await cluster.volume("widest", { copies: 3 });
  await cluster.volume("restless", { project, filledGrains: 64 });
  const raiseAgain = async () => {
    for (const copies of [2, 3]) {
      await red.api("POST /v1/volumes/{name}/set", { name: "restless", copies });
    }
  };
  await cluster.settled();
  await cluster.run(3000);
  await cluster.poll(() => isReady(cluster));
  for (const waitMs of [0, 100, 1500]) {
    await raiseAgain();
    await cluster.run(waitMs);
    assert.ok(isReady(cluster), `after ${waitMs} ms`);
    const { reasons } = await cluster.api("GET /v1/bricks/{number}/can-stop", { number: 3 });
    assert.deepEqual(reasons, []);
  }
  await cluster.reboot(cluster.shard().primary);
  await cluster.poll(() => raiseAgain().then(() => isReady(cluster)));
  assert.equal(cluster.state.volumes.restless!.copiesMade, 2);
});

test("after a raise from one copy, no brick is said to have the only one", async () => {
  const { cluster, red } = await startWithProjects();
  await cluster.volume("one", { project, copies: 1, filledGrains: 4 });
  // A handover to the volume's gateway would begin another scan by itself.
  await cluster.run(10_000);
  const before = await factsOf(cluster);
  assert.ok(cluster.bricks.some((number) => removalRisk(before, number) !== null));
  await red.api("POST /v1/volumes/{name}/set", { name: "one", copies: 2 });
  await cluster.until(() => cluster.state.volumes.one!.copiesMade === undefined);
  await cluster.run(1500);
  const facts = await factsOf(cluster);
  for (const number of cluster.bricks) assert.equal(removalRisk(facts, number), null);
});

test("a raise that has to wait holds back only the volumes that read its data", async () => {
  const { cluster } = await startWithProjects();
  await cluster.disk.fill(4);
  await cluster.volume("stuck", { project, copies: 4, filledGrains: 1 });
  await cluster.volume("source", { project, filledGrains: 4 });
  await cluster.api("POST /v1/volumes/{name}/clone", { name: "source", as: "clone" });
  await cluster.submit({ type: "protectVolume", name: "clone", copies: 4 });
  await cluster.submit({ type: "protectVolume", name: volumeName, copies: 3 });
  await cluster.until(() => cluster.disk.record.copiesMade === undefined);
  await cluster.run(8000);
  assert.equal(cluster.state.volumes.clone!.copiesMade, 2);
});

test("a project cannot undo what an admin has changed so that a drain ends", async () => {
  const { cluster, red } = await startWithProjects();
  await cluster.api("POST /v1/projects/{name}/set", { name: project, copiesMax: 3 });
  await cluster.volume("wide", { project, copies: 3, filledGrains: 8 });
  await cluster.submit({ type: "drainBrick", number: 3, drain: true });
  await cluster.api("POST /v1/volumes/{name}/set", { name: "wide", copies: 2 });
  await red.api("POST /v1/volumes", { name: "one", sizeBytes, copies: 1 });
  const raised = await red.refusal("POST /v1/volumes/{name}/set", { name: "one", copies: 2 });
  assert.match(raised, /may not raise copies while a brick is drained/);
  const made = await red.refusal("POST /v1/volumes", { name: "new", sizeBytes, copies: 3 });
  assert.match(made, /may not have 3 copies while a brick is drained, only up to 2/);
  await cluster.until(() => !cluster.state.bricks[3]!.moving);
});

test("a flood of resets leaves a brick able to change the cluster state", async () => {
  const { cluster } = await startWithProjects();
  await cluster.volume("noisy", { project });
  const volume = cluster.volumeAt(1, "noisy")!;
  const flood = Array.from({ length: 130 }, () => volume.changeUnit({ type: "reset", nexus }));
  const other = cluster.node(1).control.submit({ type: "createProject", name: "green" });
  const results = await cluster.world.complete(Promise.all([other, ...flood]));
  assert.deepEqual(
    results.filter(({ ok }) => !ok),
    [],
  );
});

test("volumes that cannot be backed up are named, and the others of their run go on", async () => {
  const store = new MemoryRepositories();
  const backupWorker = () => new MemoryWorker(store, async () => {});
  const { cluster, red } = await startWithProjects({ backupWorker, gcEveryMs: 60_000 });
  await cluster.api("POST /v1/repositories", {
    name: "offsite",
    address: "s3://backup/end",
    accessKeyId: "me",
    secretAccessKey: "secret",
  });
  await cluster.disk.fill(2);
  await red.api("POST /v1/volumes", { name: "huge", sizeBytes: 65 * TiB });
  await cluster.volume("erased", { project, encrypt: true });
  const data = (byte: number) => Buffer.alloc(grainBytes, byte);
  await cluster.at(3).api("POST /v1/volumes", { name: "single", sizeBytes, project, copies: 1 });
  await cluster.world.complete(cluster.volumeAt(3, "single")!.write(0, [data(7)]));
  await (await cluster.volume("lost", { project })).write(0, data(8));
  for (const node of cluster.nodes.values()) node.store.chunks.drop(chunkKey(data(8)));
  const backUp = async (...volumes: string[]) => {
    await cluster.api("POST /v1/backups", {
      volumes: [...volumes, volumeName],
      repository: "offsite",
    });
    await cluster.until(() => Object.keys(cluster.state.backupRuns).length === 0, 600_000);
  };
  await backUp("huge", "lost");
  // A cryptographic erase lasts until every brick has destroyed the old key.
  await cluster.takeDown(3);
  const erase = { type: "sanitizeStart", nexus, method: "crypto" } as const;
  await cluster.world.complete(
    cluster.volumeAt(1, "erased")!.changeUnit({ ...erase, allowUnrestrictedExit: true }),
  );
  await backUp("erased", "single");
  const made = [...store.backups.values()].flat().map(({ uuid }) => uuid);
  assert.deepEqual(made, [cluster.disk.record.uuid, cluster.disk.record.uuid]);
  const { problems } = (await cluster.api("GET /v1/status")).health;
  const failed = problems
    .flatMap((problem) => [problem, ...problem.effects])
    .flatMap(({ code, what }) => (code === "backup_failed" ? what : []));
  const told = /erased .* sanitized.*\n.*huge .* 64TiB.*\n.*lost .* no brick has.*\n.*single/;
  assert.match(failed.sort().join("\n"), told);
});
