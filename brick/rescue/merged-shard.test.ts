import assert from "node:assert/strict";
import { test } from "node:test";
import { SimDiskStore } from "../../test/sim/platform/sim-disk.ts";
import { stoppedFiles } from "../../test/sim/testing/stopped-files.ts";
import { liveGeneration } from "../cluster/branches.ts";
import type { ShardView } from "../cluster/cluster-state.ts";
import { recordTagBytes, recordType } from "../map/replica/replica.ts";
import {
  emptyMetadata,
  encodeCheckpoint,
  encodeMetadata,
  type ReplicaMetadata,
} from "../map/replica/replica-metadata.ts";
import { MapTable } from "../map/table/map-table.ts";
import { tableOfKey, tablePrefix } from "../map/table/map-table-keys.ts";
import { Prng } from "../platform/prng.ts";
import type { KeyRange } from "./key-range.ts";
import { MergedShard } from "./merged-shard.ts";
import { openIndex } from "./opened-index.ts";
import type { SalvagedKv } from "./stopped-disk.ts";
import { StoppedMap } from "./stopped-map.ts";

const oldBranch = 1;
const newBranch = 2;
const firstView: ShardView = {
  view: 1,
  primary: 1,
  primaryBoot: 1,
  members: [1],
  candidates: [],
};
const nextView: ShardView = { ...firstView, view: 2, primary: 2, members: [2] };

/** The map of brick 1, which left the shard after the first view and knows only the old volume. */
async function stoppedMap(
  changes: Partial<ReplicaMetadata> = {},
  lost: KeyRange[] = [],
): Promise<StoppedMap> {
  const kv = await stoppedFiles(new SimDiskStore(new Prng(1))).emptyKv();
  const map = new StoppedMap(1, { kv, lost, fault: null });
  const metadata = { ...emptyMetadata(1), number: 1, promised: 1, accepted: 1, ...changes };
  metadata.windows.fence(oldBranch, 1, 1);
  const tag = Buffer.alloc(recordTagBytes);
  tag[0] = recordType.facts;
  map.replay(Buffer.concat([tag, encodeMetadata(0, metadata, 0, metadata.windows)]));
  return map;
}

function wholeGrains(shard: MergedShard, branch: number): boolean {
  return shard
    .lookup([{ branch, generation: liveGeneration }], 0, 2)
    .every((grain) => grain.isWhole);
}

test("a stale replica reports a volume created after it left as unknown, not as empty", async () => {
  const map = await stoppedMap();
  const left = MergedShard.merge(0, [map], [nextView])!;
  assert.ok(left.isOutdated && !left.isComplete);
  assert.ok(wholeGrains(left, oldBranch));
  assert.equal(left.lookup([{ branch: newBranch, generation: liveGeneration }], 0, 2).length, 2);
  assert.ok(!wholeGrains(left, newBranch));
  // Had the brick stayed in the shard, it would know of every volume that was written.
  const stayed = MergedShard.merge(0, [map], [firstView])!;
  assert.ok(!stayed.isOutdated && stayed.isComplete);
  assert.ok(wholeGrains(stayed, newBranch));
});

test("a shard is incomplete if its map records existed only in an index that is lost", async () => {
  // The records came from another brick, and were only in the index, which is lost.
  const map = await stoppedMap({
    incarnation: 2,
    incarnationLast: 2,
    baseOp: 9,
    commitOp: 9,
    lastOp: 9,
  });
  const shard = MergedShard.merge(0, [map], [firstView])!;
  assert.ok(!shard.isComplete);
  assert.ok(!wholeGrains(shard, oldBranch));
});

test("a grain whose record is lost is unwritten only if a complete replica says so", async () => {
  const all = [{ first: Buffer.alloc(0), end: Buffer.from([0xff]) }];
  for (const damaged of [false, true]) {
    const maps = [await stoppedMap({ damaged }, all), await stoppedMap({ damaged })];
    assert.equal(wholeGrains(MergedShard.merge(0, maps, [firstView])!, oldBranch), !damaged);
  }
});

test("a recycled log without an index proves no grain unwritten, even if it has the first op", async () => {
  for (const lacksRecycled of [false, true]) {
    const map = Object.assign(await stoppedMap({ damaged: true }), { lacksRecycled });
    assert.equal(wholeGrains(MergedShard.merge(0, [map], [firstView])!, oldBranch), !lacksRecycled);
  }
});

/** The map of a brick with an empty log. Its index has this replica, and is damaged at `gaps`. */
async function indexedMap(
  brick: number,
  changes: Partial<ReplicaMetadata>,
  gaps: SalvagedKv["gaps"],
) {
  const files = stoppedFiles(new SimDiskStore(new Prng(1)));
  const kv = await files.emptyKv();
  const table = new MapTable();
  table.attach(kv);
  const metadata = { ...emptyMetadata(1), promised: 1, accepted: 1, ...changes };
  table.putState(0, encodeCheckpoint(0, metadata, { mapped: new Map(), cuts: [] }, []));
  kv.write([...table.collect()], { sync: false });
  const index =
    gaps.length === 0 ? { copyKv: async () => kv } : { salvageKv: async () => ({ kv, gaps }) };
  return new StoppedMap(brick, await openIndex({ ...files, ...index }));
}

test("a grain is unknown if the overlay that completes it has lost its record", async () => {
  const { start: first, end } = tableOfKey(tablePrefix("overlay", 0, 1));
  for (const gaps of [[], [{ first, end }], [{ first, end: null }]]) {
    const maps = [
      await indexedMap(1, { baseOp: 5, commitOp: 5, lastOp: 5 }, []),
      await indexedMap(2, { overlayFrom: 6, commitOp: 9, lastOp: 9 }, gaps),
    ];
    const shard = MergedShard.merge(0, maps, [firstView])!;
    assert.equal(wholeGrains(shard, oldBranch), gaps.length === 0);
  }
});
