import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { grainsPerShardRun } from "../../cluster/cluster-state.ts";
import { recordBodyBytesMax } from "../../log/segments.ts";
import { emptyMetadata, encodeMetadata } from "./replica-metadata.ts";
import {
  changedRunsMax,
  DedupWindows,
  imageOf,
  settledRunsMax,
  windowSpanMax,
  windowsFrom,
  windowsMax,
} from "./windows.ts";

const request = fc.record({
  branch: fc.integer({ min: 1, max: 3 }),
  sequence: fc.integer({ min: 1, max: 40 }),
  advance: fc.integer({ min: 0, max: 3 }),
  landed: fc.boolean(),
});

test("dedup windows keep every request's outcome through encoding and decoding", async () => {
  await fc.assert(
    fc.property(fc.array(request, { maxLength: 120 }), (requests) => {
      let windows = new DedupWindows();
      const ends = new Map<string, boolean>();
      const lowWaters = [0, 1, 1, 1];
      for (const branch of [1, 2, 3]) windows.fence(branch, 7, 0);
      for (const { branch, sequence, advance, landed } of requests) {
        const lowWater = (lowWaters[branch]! += advance);
        windows.settle({ branch, epoch: 7, sequence, lowWater }, landed ? [] : null);
        const name = `${branch}.${sequence}`;
        if (sequence >= lowWater && !ends.has(name)) ends.set(name, landed);
        windows = windowsFrom(imageOf(windows))!;
      }
      for (const branch of [1, 2, 3]) {
        for (let sequence = lowWaters[branch]!; sequence <= 41; sequence += 1) {
          const end = windows.get(branch)!.settled.get(sequence);
          assert.equal(end, ends.get(`${branch}.${sequence}`), `${branch}.${sequence}`);
        }
      }
    }),
  );
});

test("the maximum number of dedup windows fits into one log record", () => {
  const metadata = emptyMetadata(1);
  const { windows } = metadata;
  const epoch = 2 ** 47;
  for (let branch = 1; branch <= windowsMax; branch += 1) windows.fence(2 ** 46 + branch, epoch, 0);
  for (let branch = 1; !windows.isRagged; branch += 1) {
    for (let sequence = 2; sequence < windowSpanMax && !windows.isRagged; sequence += 2) {
      windows.settle({ branch: 2 ** 46 + branch, epoch, sequence, lowWater: 1 }, []);
    }
  }
  const bytes = encodeMetadata(1, metadata, 0, windows).length;
  assert.ok(bytes > settledRunsMax * 4 && bytes <= recordBodyBytesMax, `${bytes} bytes`);
});

test("a removed dedup window no longer counts towards the limit on stored request outcomes", () => {
  const windows = new DedupWindows();
  for (let branch = 1; !windows.isRagged; branch += 1) {
    windows.fence(branch, 1, 0);
    for (let sequence = 2; sequence < 2000; sequence += 2) {
      windows.settle({ branch, epoch: 1, sequence, lowWater: 1 }, null);
    }
  }
  windows.retire(1);
  assert.equal(windows.isRagged, false);
  assert.equal(windows.get(1), undefined);
});

test("a shard that tracks too many changed grain ranges treats all ranges as changed", () => {
  const windows = new DedupWindows();
  let sequence = 0;
  const change = (branch: number, run: number) => {
    sequence += 1;
    const numbers = { branch, epoch: 1, sequence, lowWater: sequence };
    windows.settle(numbers, [{ grain: run * grainsPerShardRun + 5 }]);
  };
  const changed = (branch: number, run: number) =>
    windows.mayHaveChangedSince(branch, 2, run * grainsPerShardRun);
  for (const branch of [1, 2]) {
    windows.fence(branch, 1, 1);
    change(branch, 0);
    windows.fence(branch, 1, 2);
  }
  for (let run = 1; run < changedRunsMax - 1; run += 1) change(1, run);
  assert.deepEqual(
    [changed(1, 0), changed(1, 1), changed(1, changedRunsMax)],
    [false, true, false],
  );
  change(1, changedRunsMax);
  assert.deepEqual([changed(1, 0), changed(1, changedRunsMax + 1)], [true, true]);
  // The other branch has not changed since its second generation began.
  assert.equal(changed(2, 0), false);
});
