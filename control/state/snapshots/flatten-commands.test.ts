import assert from "node:assert/strict";
import { test } from "node:test";
import { Branches, historyOf } from "../../../brick/cluster/branches.ts";
import { keptVolumes } from "../../../brick/cluster/cluster-state.ts";
import { flattenFromCount } from "../../../brick/cluster/flattening.ts";
import { lossChecksOf } from "../../../brick/cluster/losses.ts";
import { red, SnapshotScene } from "../testing/snapshot-scene.ts";
import { uuid } from "../testing/test-cluster.ts";
import { flatteningsDue } from "./flatten-commands.ts";

const atLevel = (level: number) => (level === 0 ? red : uuid(200 + level));
const tip = atLevel(flattenFromCount);

/** A chain of clones that has just become long enough. Every ancestor and snapshot still exists. */
function deepChain(): SnapshotScene {
  const cluster = new SnapshotScene(3, 4);
  for (let level = 1; level <= flattenFromCount; level += 1) {
    assert.deepEqual(flatteningsDue(cluster.state), []);
    const id = cluster.take("monday", [atLevel(level - 1)]);
    cluster.clone(`level-${level}`, atLevel(level - 1), id, atLevel(level));
  }
  return cluster;
}

function begin(cluster: SnapshotScene) {
  assert.deepEqual(flatteningsDue(cluster.state), [{ type: "beginFlattening", uuid: tip }]);
  cluster.ok({ type: "beginFlattening", uuid: tip });
  return cluster.state.flattenings![0]!;
}

function flatten(cluster: SnapshotScene): void {
  const { branch, shardsLeft } = begin(cluster);
  for (const shard of shardsLeft) cluster.ok({ type: "noteFlattened", branch, shard });
}

test("origins are replaced once every shard has reported, and not before", () => {
  const cluster = deepChain();
  const before = cluster.state.volumes;
  const { branch, shardsLeft } = begin(cluster);
  assert.ok(shardsLeft.length > 1);
  assert.equal(cluster.refused({ type: "beginFlattening", uuid: tip }), "not_now");
  assert.deepEqual(flatteningsDue(cluster.state), []);
  for (const shard of shardsLeft) {
    assert.equal(cluster.state.volumes, before);
    cluster.ok({ type: "noteFlattened", branch, shard });
    assert.equal(cluster.refused({ type: "noteFlattened", branch, shard }), "no_change");
  }
  const { volumes, flattenings } = cluster.state;
  const old = before["level-16"]!.origins;
  const merged = { branch, generation: 2 };
  assert.deepEqual(volumes["level-16"]!.origins, [...old.slice(0, 4), merged, old.at(-1)]);
  assert.deepEqual(volumes["level-13"]!.origins, [old[3], merged, old.at(-1)]);
  assert.equal(volumes["level-12"], before["level-12"], "the nearest origin stays");
  assert.deepEqual([flattenings, flatteningsDue(cluster.state)], [undefined, []]);
});

test("snapshots, pending snapshots, journals and deleted volumes are flattened, too", () => {
  const cluster = deepChain();
  cluster.ok({ type: "setJournal", uuid: tip, journal: { windowMs: 3_600_000, everyMs: 1000 } });
  cluster.take("", [tip], "recoveryPoint");
  cluster.take("tuesday", [tip]);
  const pending = cluster.begin("wednesday", [tip]);
  cluster.ok({ type: "deleteVolume", uuid: atLevel(15), keepMs: 3_600_000, sessions: [] });
  flatten(cluster);
  cluster.ok({ type: "endSnapshot", id: pending, ok: true });
  const lengthsOf = (level: number) => {
    const volume = keptVolumes(cluster.state).find((kept) => kept.uuid === atLevel(level))!;
    return historyOf(cluster.state, volume).map(({ origins }) => origins.length);
  };
  assert.deepEqual(lengthsOf(16), [6, 6, 6, 6]);
  assert.deepEqual(lengthsOf(15), [5, 5]);
});

test("a branch that is being merged is kept in the copies and pins of its future readers", () => {
  const cluster = deepChain();
  const { branch } = begin(cluster);
  cluster.ok({ type: "protectVolume", name: "level-16", copies: 3 });
  cluster.ok({ type: "pinVolume", name: "level-16", brick: 2 });
  const [branches, { state }] = [new Branches(), cluster];
  assert.ok(branches.isReadDirectlyBetween(state, branch, 1, 2));
  assert.deepEqual(branches.copiesBetween(state, branch, 1, 2), { copies: 3, copiesMade: 2 });
  assert.deepEqual(branches.pinsBetween(state, branch, 1, 2), [{ uuid: tip, brick: 2 }]);
});

test("lost data are checked again after a flattening", () => {
  const cluster = deepChain();
  cluster.ok({ type: "beginLossCheck" });
  const { round } = lossChecksOf(cluster.state);
  const loss = { chunks: 1, branches: [], isPartial: false };
  for (const [shard, { view }] of cluster.state.shards.entries()) {
    cluster.ok({ type: "noteLossCheck", shard, view, round, loss: shard === 0 ? loss : null });
  }
  flatten(cluster);
  assert.equal(lossChecksOf(cluster.state).round, round + 1);
});

test("the kept snapshot of a destroyed volume is flattened", () => {
  const cluster = deepChain();
  const id = cluster.take("tuesday", [tip]);
  cluster.ok({ type: "deleteVolume", uuid: tip, keepMs: 0, keepSnapshots: true, sessions: [] });
  flatten(cluster);
  cluster.clone("restored", tip, id, uuid(300));
  assert.equal(cluster.state.volumes.restored!.origins.length, 7);
});
