import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../../brick/sizes.ts";
import {
  findingsText,
  freshnessTexts,
  isAllThere,
  type VolumeFindings,
  volumesText,
} from "./rescue-text.ts";

const whole: VolumeFindings = {
  name: "disk0",
  uuid: "0".repeat(32),
  sizeBytes: 64 * MiB,
  isDeleted: false,
  isEncrypted: false,
  isLost: false,
  snapshots: [],
  dataBytes: 8 * MiB,
  missing: [],
  freshness: { code: "newest" },
};
const unknown = { fromMs: 0, toMs: 0 };
const incomplete = { code: "incomplete", changes: 0, isOutdated: false, absent: [2] } as const;

test("the rescue report says 'Nothing is missing' only if no data can be stale", () => {
  assert.ok(isAllThere(whole));
  assert.match(
    findingsText(whole, unknown),
    /^Nothing is missing\.\nEvery write that was acknowledged/,
  );
  const doubts = [
    [{}, /^The last writes may be missing/],
    [{ changes: 656 }, /^656 changes are missing, which may have written 41MiB: parts are old/],
    [{ isOutdated: true }, /^There may be newer data than these, so any part may be old/],
  ] as const;
  for (const [change, text] of doubts) {
    const volume: VolumeFindings = { ...whole, freshness: { ...incomplete, ...change } };
    assert.ok(!isAllThere(volume));
    assert.match(findingsText(volume, unknown), text);
    assert.match(findingsText(volume, unknown), /Try to add brick 2\./);
    assert.doesNotMatch(findingsText(volume, unknown) + volumesText([volume]), /nothing/i);
  }
});

test("the rescue report does not date outdated data by their brick's last write", () => {
  const textIf = (isOutdated: boolean) =>
    findingsText({ ...whole, freshness: { ...incomplete, isOutdated } }, { fromMs: 1, toMs: 2 });
  assert.match(textIf(false), /wrote last/);
  assert.doesNotMatch(textIf(true), /wrote last/);
});

test("the rescue report points out a volume of which the folders hold nothing", () => {
  const missing = [{ offsetBytes: 0, lengthBytes: 64 * MiB, loss: "unmapped" }] as const;
  const nowhere: VolumeFindings = { ...whole, dataBytes: 0, missing, freshness: incomplete };
  assert.ok(!isAllThere(nowhere));
  const text = "These folders know nothing about disk0. Try to add brick 2.";
  assert.equal(findingsText(nowhere, unknown), text);
  const [first, second] = freshnessTexts([{ ...whole, name: "disk1" }, nowhere], unknown);
  assert.equal(first, text);
  assert.match(second!, /^disk1: Every write that was acknowledged/);
});

test("the rescue report uses the singular when one brick is absent", () => {
  const volume: VolumeFindings = { ...whole, freshness: { code: "may_be_older", absent: [1] } };
  assert.match(
    findingsText(volume, unknown),
    /Brick 1 is not here\. If it ran longer, it has newer data\./,
  );
});

test("a file's modification time is reported only as an upper bound of the last write", () => {
  const volume: VolumeFindings = { ...whole, freshness: { code: "may_be_older", absent: [1] } };
  const hourMs = 3_600_000;
  const cases = [
    [
      { fromMs: hourMs, toMs: 2 * hourMs },
      /last: 1970-01-01 01:00:00Z or later, before 1970-01-01 02:/,
    ],
    [{ fromMs: 0, toMs: hourMs }, /last: before 1970-01-01 01:00:00Z\./],
    [{ fromMs: hourMs, toMs: hourMs }, /last: 1970-01-01 01:00:00Z\./],
  ] as const;
  for (const [written, text] of cases) assert.match(findingsText(volume, written), text);
});

test("the rescue report does not promise every write if data are missing", () => {
  const missing = [{ offsetBytes: 0, lengthBytes: MiB, loss: "chunk" }] as const;
  const volume = { ...whole, missing };
  for (const text of [findingsText(volume, unknown), freshnessTexts([volume], unknown).join()]) {
    assert.doesNotMatch(text, /Every write/);
    assert.match(text, /another brick may have the rest/);
  }
});
