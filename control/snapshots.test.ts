import assert from "node:assert/strict";
import { test } from "node:test";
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

/** A cluster whose volume "red" has a journal with three recovery points. */
class KeeperScene extends SnapshotScene {
  readonly #keeper = new SnapshotKeeper({
    platform: new SimWorld(1).platform(1),
    state: () => this.state,
    timeMs: () => this.state.clusterTimeMs,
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
  }

  /** Has all bricks report that 95 % of their space is used. */
  reportShortage({ counting, full }: { counting: boolean; full: boolean }): void {
    const space = { capacityBytes: 1000, usedBytes: 950, full, health: noHealth };
    for (const number of [1, 2, 3]) {
      this.ok({ type: "brickSpace", number, ...space, pressure: { ...noPressure, counting } });
    }
  }

  /** Lets the leader review the cluster once a second. True if it has cut a journal for space. */
  isCutWithin(seconds: number): boolean {
    for (let second = 0; second < seconds; second += 1) {
      this.wait(1000);
      this.#keeper.review();
    }
    return this.state.journalSpaceFreed !== undefined;
  }
}

test("low space cuts no journal until the bricks have counted their garbage", () => {
  const cluster = new KeeperScene();
  cluster.reportShortage({ counting: true, full: false });
  assert.equal(cluster.isCutWithin(60), false);
  cluster.reportShortage({ counting: false, full: false });
  assert.equal(cluster.isCutWithin(3), false, "the reports of space may still lag");
  assert.equal(cluster.isCutWithin(1), true);
});

test("journals are cut at once if writes are blocked, even while bricks count garbage", () => {
  const cluster = new KeeperScene();
  cluster.reportShortage({ counting: true, full: true });
  assert.equal(cluster.isCutWithin(1), true);
});
