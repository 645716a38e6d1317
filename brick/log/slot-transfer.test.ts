import assert from "node:assert/strict";
import { test } from "node:test";
import { KiB, MiB } from "../sizes.ts";
import { SlotTransfer } from "./slot-transfer.ts";

/** Runs many commits on a disk that needs `diskMs` for their slots, and returns the last wait. */
function waitAfterCommits(transfer: SlotTransfer, bytes: number, diskMs: number): number {
  let waitMs = 0;
  for (let commit = 0; commit < 200; commit += 1) {
    transfer.noteBegun(1000);
    waitMs = transfer.waitMs(1000, bytes);
    transfer.noteDone(1000 + Math.max(waitMs, diskMs), bytes);
  }
  return waitMs;
}

test("a commit stays open for most of the time that a spinning disk needs for its slots", () => {
  const transfer = new SlotTransfer();
  assert.equal(waitAfterCommits(transfer, 4 * MiB, 33), 24);
  assert.equal(transfer.waitMs(1020, 4 * MiB), 4);
  assert.equal(transfer.waitMs(1020, 5 * MiB), 10);
  assert.equal(transfer.waitMs(1000, 64 * KiB), 0);
});

test("the wait does not sustain itself once the disk is fast", () => {
  const transfer = new SlotTransfer();
  waitAfterCommits(transfer, 4 * MiB, 33);
  assert.equal(waitAfterCommits(transfer, 4 * MiB, 2), 0);
});

test("neither a sick disk nor the seeks of single slots stretch the wait", () => {
  assert.ok(waitAfterCommits(new SlotTransfer(), 4 * MiB, 5000) <= 30);
  const transfer = new SlotTransfer();
  waitAfterCommits(transfer, 64 * KiB, 7);
  assert.equal(transfer.waitMs(1000, 4 * MiB), 0);
});
