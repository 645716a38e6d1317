import assert from "node:assert/strict";
import { test } from "node:test";
import { MapScene } from "../../test/testing/map/map-scene.ts";
import { clone, cut, pointsAt } from "../../test/testing/map/map-snapshots.ts";
import { noOwner } from "../chunk/owner.ts";
import { Branches } from "../cluster/branches.ts";
import { flattened, mergedPoint } from "../cluster/flattening.ts";
import { mergedRecords } from "./replica/merged-records.ts";
import { readPoint } from "./replica/read-points.ts";
import {
  mayProposeMerged,
  proposeDrop,
  proposeHints,
  proposeMerged,
} from "./replica/upkeep-changes.ts";

const middle = { branch: 2, generation: 2 };
const flattening = { branch: 5, origins: [middle, ...pointsAt(2)], shardsLeft: [0] };

/**
 * Branch 1 has written grain 1. Its clone, branch 2, has written grain 0 and unmapped grain 1. Only
 * branch 4 still exists, which descends from that clone through the empty branch 3.
 */
async function beginFlattening(): Promise<MapScene> {
  const scene = await MapScene.begin();
  await scene.put(1, "base");
  await cut(scene, 2);
  clone(scene, 2, 2);
  scene.branch = 2;
  await scene.fence(8);
  await scene.put(0, "middle");
  await scene.put(1, null);
  const origins = [{ branch: 3, generation: 2 }, ...flattening.origins];
  scene.volumes = { clone: { ...scene.volumes.clone!, branch: 4, origins } };
  Object.assign(scene, { snapshots: [], flattenings: [flattening], branch: 4, branchNext: 6 });
  scene.tell();
  await scene.fence(9);
  return scene;
}

function missingIn(scene: MapScene) {
  return (
    mergedRecords(scene.replica(1), new Branches(), scene.state(), flattening, [0, 1, 2])
      ?.records ?? null
  );
}

async function merge(scene: MapScene): Promise<void> {
  proposeMerged(scene.replica(1), flattening.branch, missingIn(scene)!, () => {});
  assert.ok(!mayProposeMerged(scene.replica(1), flattening.branch));
  await scene.run();
  assert.ok(mayProposeMerged(scene.replica(1), flattening.branch));
}

function endFlattening(scene: MapScene): void {
  const volume = scene.volumes.clone!;
  scene.volumes = { clone: { ...volume, origins: flattened(volume.origins, flattening) } };
  scene.flattenings = [];
  scene.tell();
}

test("a merged branch has the data and the unmaps of its sources, and is merged once", async () => {
  const scene = await beginFlattening();
  await merge(scene);
  assert.deepEqual(missingIn(scene), []);
  endFlattening(scene);
  assert.deepEqual(scene.volumes.clone!.origins[1], mergedPoint(flattening));
  assert.deepEqual([await scene.at(0), await scene.at(1)], ["middle", null]);
});

test("an unmap hides a merged record, even if its source was dropped meanwhile", async () => {
  const scene = await beginFlattening();
  await merge(scene);
  await scene.put(0, "own");
  assert.ok(proposeDrop(scene.replica(1), middle.branch, [{ grain: 0, generation: 0 }]));
  await scene.run();
  await scene.put(0, null);
  endFlattening(scene);
  assert.equal(await scene.at(0), null);
});

test("a record that nobody reads is not merged, as its chunk may be gone", async () => {
  const scene = await beginFlattening();
  await scene.put(0, "own");
  assert.deepEqual(
    missingIn(scene)!.map(({ grain }) => grain),
    [1],
  );
});

test("a record is not merged while its holders are being corrected", async () => {
  const scene = await beginFlattening();
  const replica = scene.replica(1);
  const { key } = readPoint(replica, middle, 0, 1)[0]!.value.extents[0]!;
  const hints = [{ grain: 0, generation: 0, key, owner: noOwner, holders: [1, 3] }];
  assert.ok(proposeHints(replica, { branch: middle.branch, hints, hasAnswered: () => true }, 0));
  assert.equal(missingIn(scene), null);
  await scene.run();
  await merge(scene);
  const [merged] = readPoint(replica, mergedPoint(flattening), 0, 1);
  assert.deepEqual(merged!.value.extents[0]!.holders, [1, 3]);
});
