import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrickStats } from "../../node/brick-stats.ts";
import { jobsOf } from "../jobs.ts";
import { healthyInput, stats, withBrick } from "../testing/healthy-input.ts";
import { pinnedCopyOf } from "./pinned-copy.ts";

const well = healthyInput();
const disk0 = { ...well.state.volumes.disk0!, pin: 3 };
const shards = [...disk0.shards];

/** Builds a health input with the given progress reports about disk0's pinned copy. */
function factsWith(...pins: Partial<BrickStats["pins"][number]>[]) {
  const usual = { volume: disk0.uuid, doneBytes: 0, leftBytes: 0, counted: [], complete: [] };
  const told = pins.map((pin, at) => {
    const report = { ...stats, pinBytesPerSecond: 50, pins: [{ ...usual, ...pin }] };
    return [at + 1, report] as const;
  });
  return { ...well, state: { ...well.state, volumes: { disk0 } }, stats: new Map(told) };
}

test("a pinned copy is complete only if the primary of every shard reports it", () => {
  assert.equal(pinnedCopyOf(well, well.state.volumes.disk0!), undefined);
  const all = factsWith({ doneBytes: 900, counted: shards, complete: shards });
  assert.equal(pinnedCopyOf(all, disk0)!.complete, true);
  assert.deepEqual(jobsOf(all), []);
  const some = factsWith({ doneBytes: 900, counted: shards.slice(1), complete: shards.slice(1) });
  const { complete, totalBytes } = pinnedCopyOf(some, disk0)!;
  assert.deepEqual([complete, totalBytes], [false, undefined], "it is not known yet");
});

test("an incomplete pinned copy is a job that reports its progress and what stalls it", () => {
  const facts = factsWith({ doneBytes: 700, leftBytes: 300, counted: shards });
  const [job] = jobsOf(facts);
  assert.equal(job!.kind, "pin");
  assert.equal(job!.what, "updating the pinned copy of volume disk0 on brick 3");
  assert.deepEqual([job!.doneBytes, job!.totalBytes], [700, 1000]);
  assert.equal(job!.leftSeconds, 6);
  assert.equal(job!.waitsFor, undefined);
  const cases = [
    [{ impairment: "slow", isBypassed: true }, /^brick 3 is bypassed/],
    [{ full: true }, /^brick 3 is full: free some space there, or choose another brick/],
    [{ status: "down", reachable: false }, /^brick 3 must be up/],
    [{ status: "failed", reachable: false }, /^brick 3 counts as lost/],
  ] as const;
  for (const [change, text] of cases) {
    assert.match(pinnedCopyOf(withBrick(facts, 3, change), disk0)!.waitsFor!, text);
  }
});
