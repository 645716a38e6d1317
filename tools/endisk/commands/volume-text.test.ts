import assert from "node:assert/strict";
import { test } from "node:test";
import { volumeSummary } from "../../../control/api/admin/cluster-status.ts";
import { wellFacts } from "../../../control/health/testing/well-facts.ts";
import { volumesText } from "./status.ts";
import { singleCopyText } from "./volume.ts";
import { homesEndedText } from "./volume-pin.ts";

const { state, stats } = wellFacts();
const disk0 = state.volumes.disk0!;
const mapped = new Map<number, number>();

function summary(change: { home?: number; copies?: number }) {
  return volumeSummary(state, { ...disk0, ...change }, { stats, mapped });
}

test("the list of volumes names their homes if there are any", () => {
  assert.doesNotMatch(volumesText([summary({})]), /home/);
  const [heads, withHome, without] = volumesText([summary({ home: 3 }), summary({})]).split("\n");
  assert.match(heads!, / copies +home +encrypted/);
  assert.match(withHome!, / 2 +brick 3, incomplete +no/);
  assert.match(without!, / 2 +- +no/);
});

test("how much a volume has is not told before it is counted", () => {
  const [, known] = volumesText([summary({})]).split("\n");
  assert.match(known!, /^disk0 +\S+ +0B /);
  for (const change of [{ mappedGuesses: [disk0.branch] }, { mappedShards: 0 }]) {
    const early = new Map([...stats].map(([number, one]) => [number, { ...one, ...change }]));
    const [, unknown] = volumesText([volumeSummary(state, disk0, { stats: early, mapped })]).split(
      "\n",
    );
    assert.match(unknown!, /^disk0 +\S+ +unknown +unknown /);
  }
});

test("a volume with a single copy comes with a warning", () => {
  assert.equal(singleCopyText(summary({ copies: 2 })), "");
  assert.match(singleCopyText(summary({ copies: 1 })), /disk0 has one copy.*loses data for good/);
});

test("who removes a brick learns which volumes had their home there", () => {
  const volumes = [summary({ home: 3 }), summary({ home: 2 }), summary({})];
  assert.equal(homesEndedText(volumes, 1), "");
  assert.equal(homesEndedText(volumes, 3).trim().split("\n").length, 1);
  assert.match(homesEndedText(volumes, 3), /volume disk0 had its home there, and has none now/);
});
