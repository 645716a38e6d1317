import assert from "node:assert/strict";
import { test } from "node:test";
import { KiB, MiB } from "../sizes.ts";
import { CommitPace } from "./commit-pace.ts";

function commit(pace: CommitPace, count: number, tookMs: number, batchBytes = 4 * KiB): void {
  for (let done = 0; done < count; done += 1) pace.noteFlush(tookMs, batchBytes);
}

test("a disk counts as slow after many slow commits, and as fast after one fast commit", () => {
  const pace = new CommitPace();
  commit(pace, 20, 2);
  assert.equal(pace.isFlushSlow, true);
  commit(pace, 100, 2);
  assert.equal(pace.flushMs, 2);
  commit(pace, 1, 0.3);
  assert.equal(pace.isFlushSlow, false);
});

test("neither a few stalls nor long batches make a fast disk count as slow", () => {
  const pace = new CommitPace();
  commit(pace, 100, 0.3);
  commit(pace, 5, 500);
  commit(pace, 1000, 8, 4 * MiB);
  assert.equal(pace.isFlushSlow, false);
});
