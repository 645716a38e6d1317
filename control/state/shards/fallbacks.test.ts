import assert from "node:assert/strict";
import { test } from "node:test";
import { mirrorSettingsDefault } from "../../../brick/cluster/records/mirrors.ts";
import type { CommandOf } from "../commands.ts";
import { BackupScene } from "../testing/backup-scene.ts";
import { red } from "../testing/snapshot-scene.ts";
import { TestCluster, uuid } from "../testing/test-cluster.ts";

type View = Partial<CommandOf<"changeView">> & { primary: number };

function nextView({ state }: TestCluster, shard: number, view: View): CommandOf<"changeView"> {
  const replicas = { members: [view.primary], candidates: [], transfer: false, completed: [] };
  const why = { released: false, recovery: false };
  const expect = state.shards[shard]!.view;
  return { type: "changeView", shard, expect, ...replicas, ...why, ...view };
}

/** The shard has had members on bricks 1 and 2, and goes on at brick 1 alone. */
function goOnAlone(cluster: TestCluster, shard: number): void {
  cluster.ok(nextView(cluster, shard, { primary: 1, candidates: [2] }));
  cluster.ok(nextView(cluster, shard, { primary: 1, members: [1, 2], completed: [2] }));
  cluster.down(2);
  cluster.ok(nextView(cluster, shard, { primary: 1 }));
}

function outdate({ state }: TestCluster, shard: number): CommandOf<"noteFallback"> {
  return { type: "noteFallback", shard, view: state.shards[shard]!.view, logEnd: null };
}

test("a primary that was down can no longer outdate the fallback, even if it returns", () => {
  const cluster = new TestCluster(3, 4);
  goOnAlone(cluster, 0);
  cluster.down(1);
  cluster.up(1);
  assert.equal(cluster.refused(outdate(cluster, 0)), "stale");
});

test("going on with a loss ends incremental backups, and has mirrors compare all data", () => {
  const cluster = new BackupScene();
  cluster.backup([red]);
  const site = { id: uuid(71), name: "rome", clusterId: uuid(72), sealed: "ab".repeat(68) };
  cluster.ok({ type: "addSite", ...site, side: 2, addresses: ["10.1.0.1:3280"] });
  const mirror = { id: uuid(70), name: "db", site: site.id, settings: mirrorSettingsDefault };
  const members = [{ id: uuid(73), uuid: red, isRemoteSync: false }];
  cluster.ok({ type: "setMirror", ...mirror, members, compareAll: false });
  const shard = cluster.state.volumes.red!.shards[0]!;
  goOnAlone(cluster, shard);
  cluster.begin("unfinished", [red]);
  cluster.ok(outdate(cluster, shard));
  cluster.up(2);
  cluster.down(1);
  const recovery = { primary: 2, recovery: true };
  assert.ok(cluster.refused(nextView(cluster, shard, { ...recovery, fallsBack: "current" })));
  assert.equal(cluster.state.backedUp.length, 1);
  cluster.ok(nextView(cluster, shard, { ...recovery, fallsBack: "outdated" }));
  const { backedUp, pendingSnapshots, mirrors } = cluster.state;
  assert.deepEqual([backedUp, pendingSnapshots], [[], {}]);
  assert.ok(mirrors[mirror.id]!.mayHaveReverted);
});
