import assert from "node:assert/strict";
import { test } from "node:test";
import { emptyClusterState } from "../../../control/state/cluster-machine.ts";
import { branch, type MapCluster } from "../../../test/testing/map/map-cluster.ts";
import { begin, writeAll } from "../../../test/testing/map/map-cluster-writes.ts";
import { cut } from "../../../test/testing/map/map-snapshots.ts";
import { walkOn } from "../../../test/testing/map/walk-on.ts";
import type { VolumeRecord } from "../../cluster/cluster-state.ts";
import { TimeShare } from "../../platform/time-share.ts";
import { Workers } from "../../platform/workers.ts";
import { KiB } from "../../sizes.ts";
import { stallMsMin } from "../../store/space/stall-watch.ts";
import { Gc } from "./gc.ts";

/** Starts garbage collection on the primary. No leader runs the epochs that it requests. */
function gcOn(cluster: MapCluster, hiddenBytes = 0) {
  const node = cluster.nodes.get(1)!;
  let state = { ...emptyClusterState, ...cluster.state(), gc: emptyClusterState.gc, version: 1 };
  const gc = new Gc({
    ...node,
    self: 1,
    workers: new Workers(node.platform),
    walk: walkOn(node),
    share: new TimeShare({ clock: node.platform.clock, share: () => 0.1, servedCount: () => 0 }),
    state: () => state,
    nudge: () => {},
    suspect: () => {},
    compactor: {
      totals: { debtBytes: hiddenBytes, hiddenBytes, keptBytes: 0, excess: 0 },
      isCounted: true,
    },
  });
  const changeVolume = (change: Partial<VolumeRecord>) => {
    const [[name, volume]] = Object.entries(state.volumes) as [[string, VolumeRecord]];
    state = { ...state, volumes: { [name]: { ...volume, ...change } } };
    gc.onState(state);
  };
  return { gc, changeVolume };
}

test("a lower copy count requests three urgent epochs, one more than a rollback", async () => {
  const { gc, changeVolume } = gcOn((await begin(1)).cluster);
  assert.equal(gc.garbage()?.urgent, false);
  changeVolume({ branch: 20 });
  assert.deepEqual(gc.garbage(), { wantedEpoch: 2, urgent: true });
  // The first epoch still marks the surplus copies, and a sweep needs two without a mark.
  changeVolume({ copies: 1 });
  assert.deepEqual(gc.garbage(), { wantedEpoch: 3, urgent: true });
});

test("a rollback has the space of snapshots recounted at once, not a minute later", async () => {
  const { cluster, expected } = await begin(2);
  await cut(cluster, 2);
  await writeAll(cluster, expected, 0, 10, 2000);
  const { gc, changeVolume } = gcOn(cluster);
  const onlyInSnapshotBytes = async () => {
    await cluster.world.runFor(5000);
    return gc.pastSpace().branches.get(branch)!.snapshotBytes.get(2) ?? 0;
  };
  assert.equal(await onlyInSnapshotBytes(), 10 * 4 * KiB);
  changeVolume({ branch: 20, origins: [{ branch, generation: 2 }] });
  assert.equal(await onlyInSnapshotBytes(), 0, "the volume reads all of the snapshot again");
});

test("a blocked brick reports that it is full once its hidden bytes fail to come back", async () => {
  const { cluster } = await begin(3);
  const { gauge } = cluster.nodes.get(1)!.store;
  const { hostBytes } = gauge.limits();
  gauge.storedBytes = () => hostBytes;
  gcOn(cluster, hostBytes / 2);
  await cluster.world.runFor(stallMsMin / 2);
  assert.equal(gauge.bytesPerSecond(false), 0);
  assert.equal(gauge.isFull(), false);
  await cluster.world.runUntil(() => gauge.isFull(), stallMsMin);
});
