import assert from "node:assert/strict";
import { test } from "node:test";
import { Branches, liveGeneration } from "../../brick/cluster/branches.ts";
import { homesOfShard } from "../../brick/cluster/pins.ts";
import { homesPerShardMax } from "./pin-commands.ts";
import { red, SnapshotScene } from "./testing/snapshot-scene.ts";
import { deletion, TestCluster, uuid } from "./testing/test-cluster.ts";

const home = (brick: number | null, name = "red") => ({ type: "setHome", name, brick }) as const;

/** The homes of all shards, each once. */
function homesOf({ state }: TestCluster): number[] {
  return [...new Set([...state.shards.keys()].flatMap((shard) => homesOfShard(state, shard)))];
}

test("a volume has one home or none, on a brick that is to stay", () => {
  const cluster = new SnapshotScene();
  cluster.ok(home(3));
  assert.equal(cluster.state.volumes.red!.home, 3);
  assert.deepEqual(homesOf(cluster), [3]);
  assert.equal(cluster.refused(home(3)), "no_change");
  cluster.ok(home(2));
  assert.deepEqual(homesOf(cluster), [2]);
  assert.equal(cluster.refused(home(9)), "unknown");
  cluster.ok({ type: "drainBrick", number: 3, drain: true });
  assert.equal(cluster.refused(home(3)), "bad_value");
  assert.equal(cluster.refused(home(1, "blue")), "unknown");
  cluster.ok(home(null));
  assert.equal(cluster.state.volumes.red!.home, undefined);
  assert.equal(cluster.refused(home(null)), "no_change");
});

test("a home that is removed is no home any more, also of a deleted volume", () => {
  const cluster = new SnapshotScene();
  for (const name of ["red", "green"]) cluster.ok(home(3, name));
  cluster.ok(deletion(red, 60_000));
  assert.deepEqual(homesOf(cluster), [3], "a deleted volume keeps its home");
  cluster.down(3);
  assert.deepEqual(homesOf(cluster), [3], "it is expected back");
  cluster.ok({ type: "removeBrick", number: 3, drained: false, force: true, acceptLoss: true });
  assert.equal(cluster.state.volumes.green!.home, undefined);
  assert.equal(cluster.state.deleted[red]!.home, undefined);
});

test("the home keeps the volume's snapshots as well, and what a clone reads of its origin", () => {
  const cluster = new SnapshotScene();
  const first = cluster.take("first", [red]);
  const { branch, generation } = cluster.pointOf(first, red);
  const branches = new Branches();
  const bricks = (after: number, upTo: number) =>
    branches.homesBetween(cluster.state, branch, after, upTo).map(({ brick }) => brick);
  assert.deepEqual(bricks(0, liveGeneration), []);
  cluster.ok(home(3));
  assert.deepEqual(bricks(0, generation), [3], "only the snapshot reads this");
  assert.deepEqual(bricks(generation, liveGeneration), [3], "only the volume reads this");
  cluster.ok(home(null));
  cluster.clone("copy", red, first, uuid(500));
  assert.equal(cluster.state.volumes.copy!.home, undefined);
  cluster.ok(home(2, "copy"));
  assert.deepEqual(bricks(0, generation), [2]);
  assert.deepEqual(bricks(generation, liveGeneration), [], "the clone does not see newer data");
});

test("volumes that share map shards have a limited number of homes", () => {
  const cluster = new TestCluster(homesPerShardMax + 2, 1);
  for (let at = 1; at <= homesPerShardMax + 1; at += 1) {
    const facts = { sizeBytes: 2 ** 30, copies: 2, degradedWrites: true };
    cluster.ok({ type: "createVolume", name: `v${at}`, uuid: uuid(200 + at), ...facts });
    if (at <= homesPerShardMax) cluster.ok(home(at, `v${at}`));
  }
  const last = `v${homesPerShardMax + 1}`;
  assert.equal(cluster.refused(home(homesPerShardMax + 1, last)), "bad_value");
  cluster.ok(home(1, last));
});
