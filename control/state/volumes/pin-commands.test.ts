import assert from "node:assert/strict";
import { test } from "node:test";
import { Branches, liveGeneration } from "../../../brick/cluster/branches.ts";
import { pinsOfShard } from "../../../brick/cluster/placement/pins.ts";
import { red, SnapshotScene } from "../testing/snapshot-scene.ts";
import { deletion, TestCluster, uuid } from "../testing/test-cluster.ts";
import { pinsPerShardMax } from "./pin-commands.ts";
import { safeguardEvents } from "./safeguards.ts";

const pin = (brick: number | null, name = "red") => ({ type: "pinVolume", name, brick }) as const;

/** The bricks that hold pinned copies in any shard, without duplicates. */
function pinsOf({ state }: TestCluster): number[] {
  return [...new Set([...state.shards.keys()].flatMap((shard) => pinsOfShard(state, shard)))];
}

test("a volume is pinned to at most one brick, which must exist and not be draining", () => {
  const cluster = new SnapshotScene();
  cluster.ok(pin(3));
  assert.equal(cluster.state.volumes.red!.pin, 3);
  assert.deepEqual(pinsOf(cluster), [3]);
  assert.equal(cluster.refused(pin(3)), "no_change");
  cluster.ok(pin(2));
  assert.deepEqual(pinsOf(cluster), [2]);
  assert.equal(cluster.refused(pin(9)), "unknown");
  cluster.ok({ type: "drainBrick", number: 3, drain: true });
  assert.equal(cluster.refused(pin(3)), "bad_value");
  assert.equal(cluster.refused(pin(1, "blue")), "unknown");
  cluster.ok(pin(null));
  assert.equal(cluster.state.volumes.red!.pin, undefined);
  assert.equal(cluster.refused(pin(null)), "no_change");
});

test("draining a brick unpins its volumes, and warns that their pinned copy ends", () => {
  const cluster = new SnapshotScene();
  cluster.ok(pin(3));
  const before = cluster.state;
  cluster.ok({ type: "drainBrick", number: 3, drain: true });
  const warnings = safeguardEvents(before, cluster.state).map(({ text }) => text);
  assert.deepEqual(warnings, ["volume red no longer has a pinned copy"]);
});

test("removing a brick unpins its volumes, including deleted ones", () => {
  const cluster = new SnapshotScene();
  for (const name of ["red", "green"]) cluster.ok(pin(3, name));
  cluster.ok(deletion(red, 60_000));
  assert.deepEqual(pinsOf(cluster), [3], "a deleted volume keeps its pinned copy");
  cluster.down(3);
  assert.deepEqual(pinsOf(cluster), [3], "it is expected back");
  cluster.ok({ type: "removeBrick", number: 3, drained: false, force: true, acceptLoss: true });
  assert.equal(cluster.state.volumes.green!.pin, undefined);
  assert.equal(cluster.state.deleted[red]!.pin, undefined);
});

test("a pinned copy includes the volume's snapshots, and data inherited by a clone", () => {
  const cluster = new SnapshotScene();
  const first = cluster.take("first", [red]);
  const { branch, generation } = cluster.pointOf(first, red);
  const branches = new Branches();
  const bricks = (after: number, upTo: number) =>
    branches.pinsBetween(cluster.state, branch, after, upTo).map(({ brick }) => brick);
  assert.deepEqual(bricks(0, liveGeneration), []);
  cluster.ok(pin(3));
  assert.deepEqual(bricks(0, generation), [3], "only the snapshot reads this");
  assert.deepEqual(bricks(generation, liveGeneration), [3], "only the volume reads this");
  cluster.ok(pin(null));
  cluster.clone("copy", red, first, uuid(500));
  assert.equal(cluster.state.volumes.copy!.pin, undefined);
  cluster.ok(pin(2, "copy"));
  assert.deepEqual(bricks(0, generation), [2]);
  assert.deepEqual(bricks(generation, liveGeneration), [], "the clone does not see newer data");
});

test("volumes that share map shards can be pinned to a limited number of bricks", () => {
  const cluster = new TestCluster(pinsPerShardMax + 2, 1);
  for (let at = 1; at <= pinsPerShardMax + 1; at += 1) {
    const sizes = { sizeBytes: 2 ** 30, copies: 2, degradedWrites: true };
    cluster.ok({ type: "createVolume", name: `v${at}`, uuid: uuid(200 + at), ...sizes });
    if (at <= pinsPerShardMax) cluster.ok(pin(at, `v${at}`));
  }
  const last = `v${pinsPerShardMax + 1}`;
  assert.equal(cluster.refused(pin(pinsPerShardMax + 1, last)), "bad_value");
  cluster.ok(pin(1, last));
});
