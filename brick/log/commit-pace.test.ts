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

/** A pace whose flushes have long taken 2 ms, and whose gateways have each announced a round. */
function paceInRounds(...gateways: number[]): CommitPace {
  const pace = new CommitPace();
  for (let commit = 0; commit < 100; commit += 1) pace.noteFlush(2, 4096);
  for (const gateway of gateways) pace.endRound(gateway, false);
  pace.countQueued({}, 1);
  return pace;
}

test("a commit waits for the ends of all announced rounds, and the next one does so again", () => {
  const pace = paceInRounds(1, 2);
  pace.endRound(1, false);
  assert.equal(pace.waitMs(0), 4);
  pace.endRound(2, true);
  assert.equal(pace.waitMs(1), 0);
  pace.countQueued({}, -1);
  pace.noteBegun();
  pace.countQueued({}, 1);
  assert.equal(pace.waitMs(10), 4);
  pace.endRound(1, false);
  assert.equal(pace.waitMs(11), 0);
});

test("a gateway that does not end its round delays one commit by two flush times", () => {
  const pace = paceInRounds(1);
  assert.deepEqual([pace.waitMs(10), pace.waitMs(13), pace.waitMs(14)], [4, 1, 0]);
  pace.countQueued({}, -1);
  pace.noteBegun();
  pace.countQueued({}, 1);
  assert.equal(pace.waitMs(20), 0);
});

test("rounds need steadily slow flushes, and a sick disk does not make their waits long", () => {
  const pace = new CommitPace();
  while (!pace.isFlushSlow) pace.noteFlush(500, 4096);
  assert.equal(pace.slowFlushMs, 0);
  for (let commit = 0; commit < 500; commit += 1) pace.noteFlush(500, 4096);
  assert.equal(pace.slowFlushMs, 20);
  pace.noteFlush(0.5, 4096);
  assert.equal(pace.slowFlushMs, 0);
});

test("several writes wait for the disk's reads, but not for long, and a lone one does not", () => {
  const pace = paceInRounds();
  pace.readingBytes = MiB;
  assert.equal(pace.waitMs(0), 0);
  pace.countQueued({}, 1);
  assert.deepEqual([pace.waitMs(10), pace.waitMs(13), pace.waitMs(14)], [4, 1, 0]);
  pace.noteBegun();
  assert.equal(pace.waitMs(20), 4);
  pace.readingBytes = 4 * KiB;
  assert.equal(pace.waitMs(21), 0);
});

test("a round that has ended does not wait for the disk's reads", () => {
  const pace = paceInRounds(1);
  pace.countQueued({}, 1);
  pace.readingBytes = MiB;
  pace.endRound(1, false);
  assert.equal(pace.waitMs(0), 0);
});
