import assert from "node:assert/strict";
import { test } from "node:test";
import { type BackedUpRecord, backupPrefix } from "../brick/cluster/records/backups.ts";
import { verdict } from "../brick/cluster/space/verdict.ts";
import { SimWorld } from "../test/sim/platform/sim-platform.ts";
import { SnapshotKeeper, snapshotNotTaken } from "./snapshots.ts";
import { noHealth } from "./state/bricks/brick-commands.ts";
import { red, SnapshotScene } from "./state/testing/snapshot-scene.ts";

const noPressure = {
  reserveBytes: 0,
  storedBytes: 0,
  deadBytes: 0,
  hiddenBytes: 0,
  lastSweptBytes: 0,
  short: false,
  throttled: false,
  reclaiming: false,
  outOfSpace: false,
};

/** A cluster whose volume "red" has three recovery points, and the snapshot of its last backup. */
class KeeperScene extends SnapshotScene {
  readonly #keeper = new SnapshotKeeper({
    platform: new SimWorld(1).platform(1),
    state: () => this.state,
    timeMs: () => this.state.clusterTimeMs,
    dateMs: () => this.state.wallTimeMs,
    changed: () => new Set(),
    decide: async (command) => this.run(command).ok,
    takeSnapshot: async () => snapshotNotTaken,
  });

  constructor() {
    super();
    this.ok({ type: "setJournal", uuid: red, journal: { windowMs: 3_600_000, everyMs: 10_000 } });
    for (let point = 0; point < 3; point += 1) {
      this.take("", [red], "recoveryPoint");
      this.wait(10_000);
    }
    this.take("last", [red]);
    const snapshots = [{ ...this.state.snapshots[0]!, name: `${backupPrefix}last` }];
    const backedUp = [{ uuid: red, snapshot: snapshots[0]!.id } as BackedUpRecord];
    this.state = { ...this.state, snapshots, backedUp };
  }

  report(usedBytes: number, { counting = false, full = false, reclaiming = false } = {}): void {
    const space = { capacityBytes: 1000, usedBytes, full, health: noHealth };
    for (const number of [1, 2, 3]) {
      const pressure = { ...noPressure, counting, reclaiming };
      this.ok({ type: "brickSpace", number, ...space, pressure });
    }
  }

  /** Lets the leader review the cluster once a second. True if the backup's snapshot has gone. */
  isGivenUpWithin(seconds: number): boolean {
    for (let second = 0; second < seconds; second += 1) {
      this.wait(1000);
      this.#keeper.review();
    }
    return this.state.snapshots.length === 0;
  }
}

test("low space costs no backup its snapshot until the bricks have counted their garbage", () => {
  const cluster = new KeeperScene();
  cluster.report(990, { counting: true, full: true, reclaiming: true });
  assert.equal(cluster.isGivenUpWithin(60), false);
  cluster.report(990, { full: true, reclaiming: true });
  assert.equal(cluster.isGivenUpWithin(3), false, "the reports of space may still lag");
  assert.equal(cluster.isGivenUpWithin(1), true);
});

test("a backup keeps its snapshot for as long as writes fit", () => {
  const cluster = new KeeperScene();
  cluster.report(980);
  assert.equal(cluster.isGivenUpWithin(60), false);
});

test("full bricks cost a backup its snapshot at once, and a journal no recovery point", () => {
  const cluster = new KeeperScene();
  const { journals } = cluster.state;
  const write = () => verdict(cluster.state, cluster.state.volumes.red!).is;
  cluster.report(990, { counting: true, full: true });
  assert.equal(write(), "wait");
  assert.equal(cluster.isGivenUpWithin(1), true);
  assert.equal(write(), "wait", "until the space is free");
  cluster.isGivenUpWithin(60);
  assert.deepEqual(cluster.state.journals, journals);
});
