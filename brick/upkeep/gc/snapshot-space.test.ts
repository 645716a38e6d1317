import assert from "node:assert/strict";
import { test } from "node:test";
import { branch } from "../../../test/testing/map/map-cluster.ts";
import { begin, writeAll } from "../../../test/testing/map/map-cluster-writes.ts";
import { cut } from "../../../test/testing/map/map-snapshots.ts";
import { walkOn } from "../../../test/testing/map/walk-on.ts";
import { noOwner } from "../../chunk/owner.ts";
import { pastBranch } from "../../cluster/branch-numbers.ts";
import { liveGeneration } from "../../cluster/branches.ts";
import type { ClusterState, Point } from "../../cluster/cluster-state.ts";
import { encodeRecoveryPoints } from "../../cluster/recovery-points.ts";
import { lostKey } from "../../map/table/grain.ts";
import { KiB } from "../../sizes.ts";
import { ReadingLines } from "./reading-lines.ts";
import { SnapshotSpace } from "./snapshot-space.ts";
import { SnapshotSpaceWalk } from "./snapshot-space-walk.ts";

interface Readers {
  readonly snapshots?: readonly number[];
  readonly recoveryPoints?: readonly number[];
  /** If set, the state has a clone that was made from this generation of the volume. */
  readonly cloned?: number;
  /** Snapshots of later branches, which rollbacks began at these generations. */
  readonly later?: readonly number[];
  /** False if the volume was rolled back, so that it no longer writes to the tested branch. */
  readonly isWritten?: boolean;
}

function stateOf(readers: Readers) {
  const { snapshots = [], recoveryPoints = [], later = [], cloned, isWritten = true } = readers;
  const volume = (branch: number, origins: readonly Point[]) => {
    return { uuid: `uuid ${branch}`, branch, generation: 9, origins, copies: 2 };
  };
  const clone = cloned === undefined ? {} : { 2: volume(2, [{ branch, generation: cloned }]) };
  const taken = snapshots.map((generation) => {
    const point = { branch, generation, origins: [] };
    return { id: String(generation), volumes: { "uuid 1": point } };
  });
  const takenLater = later.map((generation, at) => {
    const point = { branch: 4 + at, generation: 1, origins: [{ branch, generation }] };
    return { id: `later ${at}`, volumes: { "uuid 1": point } };
  });
  const times = recoveryPoints.map((generation) => ({ generation, clusterS: 1, wallS: 1 }));
  const line = {
    branch,
    origins: [],
    sizeBytes: 2 ** 20,
    recoveryPoints: encodeRecoveryPoints(times),
  };
  return {
    volumes: { 1: { ...volume(isWritten ? branch : 3, []), uuid: "uuid 1" }, ...clone },
    snapshots: [...taken, ...takenLater],
    journals: recoveryPoints.length === 0 ? {} : { "uuid 1": { lines: [line] } },
    deleted: {},
    pendingSnapshots: {},
    branchNext: 10,
  } as unknown as ClusterState;
}

/** Builds a grain record of consecutive 4 KiB chunks, last written in `generation`. */
function grain(generation: number, ...chunks: number[]) {
  const extents = chunks.map((chunk, at) => {
    const place = { firstSector: 8 * at, sectorCount: 8, chunkSector: 0, chunkSectors: 8 };
    return { ...place, key: Buffer.alloc(32, chunk), owner: noOwner, holders: [1] };
  });
  return { op: 1, generation, extents };
}

const past = (generation: number, value: ReturnType<typeof grain>) => {
  return { branch: pastBranch(branch), grain: 0, generation, value };
};
const present = (value: ReturnType<typeof grain>) => ({ branch, grain: 0, generation: 0, value });

type Records = Parameters<SnapshotSpace["addGrain"]>[0];

/** Later branches have covered the sectors from 16 on in generation `coveredIn`. */
function spaceOf(readers: Readers, records: Records, coveredIn = liveGeneration): SnapshotSpace {
  const space = new SnapshotSpace(new ReadingLines().in(stateOf(readers)).get(branch)!);
  space.addGrain(records, () => new Uint32Array(128).fill(liveGeneration).fill(coveredIn, 16));
  space.finish();
  return space;
}

/** Returns snapshot space in 4 KiB units: total, unique to recovery points, unique per snapshot. */
function count(readers: Readers, ...records: Records) {
  const { bytes, own } = spaceOf(readers, records);
  const alone = [...own.values()].flatMap(({ snapshotBytes }) => [...snapshotBytes]);
  const journalBytes = [...own.values()].reduce((sum, it) => sum + it.recoveryPointBytes, 0);
  const texts = alone.map(([at, bytes]) => `${at}: ${bytes / (4 * KiB)}`);
  return [bytes / (4 * KiB), journalBytes / (4 * KiB), ...texts];
}

// Chunk 1 is still there. Chunk 2 was overwritten in generation 5, chunk 3 in generation 3.
const records = [past(3, grain(1, 1, 2, 3)), past(5, grain(3, 1, 2)), present(grain(5, 1))];

test("snapshot space counts only the data that the live volume no longer has", () => {
  assert.deepEqual(count({ snapshots: [3] }, ...records), [2, 0, "3: 2"]);
  assert.deepEqual(count({ snapshots: [5] }, ...records), [1, 0, "5: 1"]);
  assert.deepEqual(count({ snapshots: [6] }, ...records), [0, 0]);
  assert.deepEqual(count({}, ...records), [0, 0], "garbage");
});

test("the overwritten part of a large chunk counts as snapshot space", () => {
  const small = grain(3, 1, 2).extents[1]!;
  const large = { ...small, key: Buffer.alloc(32, 9), firstSector: 0, chunkSectors: 16 };
  const before = { op: 1, generation: 1, extents: [{ ...large, sectorCount: 16 }] };
  const now = { op: 2, generation: 3, extents: [large, small] };
  assert.deepEqual(count({ snapshots: [3] }, past(3, before), present(now)), [1, 0, "3: 1"]);
});

test("a mark of lost data takes no space", () => {
  const marked = past(3, grain(1, 1, lostKey[0]!));
  assert.deepEqual(count({ snapshots: [3] }, marked, present(grain(3, 2, 3))), [1, 0, "3: 1"]);
});

test("data shared by two snapshots counts as unique to neither", () => {
  assert.deepEqual(count({ snapshots: [3, 5] }, ...records), [2, 0, "3: 1"]);
  assert.deepEqual(count({ snapshots: [2, 3] }, ...records), [2, 0]);
});

test("what a clone reads is shared, until it has covered that", () => {
  assert.deepEqual(count({ snapshots: [3], cloned: 3 }, ...records), [2, 0]);
  assert.deepEqual(count({ snapshots: [3], cloned: 5 }, ...records), [2, 0, "3: 1"]);
  const sharedBy = (coveredIn: number) =>
    spaceOf({ snapshots: [3], cloned: 3 }, records, coveredIn).shared.bytes / (4 * KiB);
  assert.deepEqual([sharedBy(liveGeneration), sharedBy(1)], [3, 2]);
});

test("data that a snapshot reads through an origin count for that snapshot", () => {
  assert.deepEqual(count({ later: [3] }, ...records), [2, 0, "1: 2"]);
  assert.deepEqual(count({ later: [3, 5] }, ...records), [2, 0, "1: 1"]);
  assert.deepEqual(count({ later: [3], recoveryPoints: [3] }, ...records), [2, 0]);
});

test("a deletion frees what none but its snapshots read, also after others have gone", () => {
  const space = spaceOf({ snapshots: [2, 3, 5] }, records);
  const freed = (deleted: string, exist = "235") =>
    space.freedBy(new Set(deleted), new Set(exist)) / (4 * KiB);
  assert.deepEqual(
    ["2", "23", "35", "235"].map((ids) => freed(ids)),
    [0, 1, 0, 2],
  );
  assert.deepEqual([freed("3", "35"), freed("5", "5")], [1, 1]);
});

test("a journal's recovery points are counted together as one reader", () => {
  assert.deepEqual(count({ recoveryPoints: [2, 3, 4, 5] }, ...records), [2, 2]);
  assert.deepEqual(count({ recoveryPoints: [4, 5], snapshots: [3] }, ...records), [2, 0, "3: 1"]);
  assert.deepEqual(count({ recoveryPoints: [4, 5], snapshots: [5] }, ...records), [1, 0]);
});

test("after a rollback, the volume's discarded data counts as snapshot space", () => {
  const rolledBack = { snapshots: [6], isWritten: false };
  assert.deepEqual(count(rolledBack, ...records), [1, 0, "6: 1"]);
});

test("the snapshot space walk counts every grain once, including unchanged ones", async () => {
  const { cluster, expected } = await begin(1);
  const { platform, map } = cluster.nodes.get(1)!;
  const walk = new SnapshotSpaceWalk({
    platform,
    map,
    askedMs: () => platform.clock.nowMs(),
    replicas: () => map.replicas(),
    state: () => cluster.state(),
    walk: walkOn(cluster.nodes.get(1)!),
  });
  const counted = async () => {
    await cluster.world.runFor(1000);
    const { shards, branches } = walk.counted();
    return [shards.length, ...[...branches].map(([, { bytes }]) => bytes / (4 * KiB))];
  };
  assert.deepEqual(await counted(), [1]);
  await cut(cluster, 2);
  await writeAll(cluster, expected, 0, 5, 2000);
  assert.deepEqual(await counted(), [1, 5]);
  // After a rollback, the other 15 grains count as snapshot space too.
  cluster.volumes = {};
  assert.deepEqual(await counted(), [1, 20]);
  cluster.view({ primary: 2, members: [1, 2] });
  assert.deepEqual(await counted(), [0], "another brick leads the shard");
});

test("a chunk counts once, although thousands of versions repeat it throughout their grain", () => {
  const { extents } = grain(0, ...new Array(16).fill(1));
  const records = Array.from({ length: 10_000 }, (_, at) =>
    past(at + 1, { op: 1, generation: at, extents }),
  );
  assert.equal(spaceOf({ snapshots: [2] }, records).bytes, 4 * KiB);
});
