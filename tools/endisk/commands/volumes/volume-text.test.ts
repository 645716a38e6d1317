import assert from "node:assert/strict";
import { test } from "node:test";
import { volumeViews } from "../../../../control/api/admin/views.ts";
import { healthyInput } from "../../../../control/health/testing/healthy-input.ts";
import type { BrickNode } from "../../../../control/node/brick-node.ts";
import { volumesText } from "../status.ts";
import { protectionText } from "./volume.ts";
import { pinsEndedText } from "./volume-pin.ts";

const { state, stats } = healthyInput();
const disk0 = state.volumes.disk0!;
const node = { control: { state: () => state } } as BrickNode;
const activity = { traffic: new Map(), connected: new Map() };

function summary(change: { pin?: number; copies?: number }, reports = stats) {
  return volumeViews({ node, stats: reports, activity }, [{ ...disk0, ...change }])[0]!;
}

test("the volume list shows pinned bricks only if some volume has one", () => {
  assert.doesNotMatch(volumesText([summary({})]), /pinned/);
  const [heads, withPin, without] = volumesText([summary({ pin: 3 }), summary({})]).split("\n");
  assert.match(heads!, / copies +pinned +encrypted/);
  assert.match(withPin!, / 2 +brick 3, incomplete +no/);
  assert.match(without!, / 2 +- +no/);
});

test("a volume's used space is shown as unknown until it has been counted", () => {
  const [, known] = volumesText([summary({})]).split("\n");
  assert.match(known!, /^disk0 +\S+ +3MiB /);
  for (const change of [{ mappedGuesses: [disk0.branch] }, { mappedShards: 0 }]) {
    const early = new Map([...stats].map(([number, one]) => [number, { ...one, ...change }]));
    const [, unknown] = volumesText([summary({}, early)]).split("\n");
    assert.match(unknown!, /^disk0 +\S+ +unknown +unknown /);
  }
});

test("a volume with a single copy comes with a warning", () => {
  assert.doesNotMatch(protectionText(summary({ copies: 2 })), /one copy/);
  assert.match(protectionText(summary({ copies: 1 })), /disk0 has one copy.*loses data for good/);
});

test("removing a brick lists the volumes that had their pinned copy on it", () => {
  const volumes = [summary({ pin: 3 }), summary({ pin: 2 }), summary({})];
  assert.equal(pinsEndedText(volumes, 1), "");
  assert.equal(pinsEndedText(volumes, 3).trim().split("\n").length, 1);
  assert.match(
    pinsEndedText(volumes, 3),
    /volume disk0 had its pinned copy there, and has none now/,
  );
});
